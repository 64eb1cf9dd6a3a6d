//! The catalog for a backup: keyspaces, grants and password hashes.
//!
//! Invariants
//! - A node that is cut off or behind refuses, because it could omit a keyspace or report a revoked grant.
//! - A connection first receives a password hash only after that read is in the audit log.

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_protocol::collections::VecSet;
use atoll_protocol::identity::Identity;
use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Right;
use atoll_protocol::wire::{Catalog, Failure, Invalid, Reply};

use super::alterations::report;
use super::{AdminService, late};
use crate::cluster::net::{CatalogRead, ClientLink};
use crate::request::grants::right_to;
use crate::request::service::audited::{caller_of, outcome_of};
use crate::request::service::reply::ReplyTo;
use crate::telemetry::audit::{Action, Caller};

/// The audit log's name for a read of the whole catalog.
pub(super) const CATALOG_ACTION: &str = "backup.catalog";

impl AdminService {
    pub(super) fn send_catalog(
        self: &Arc<Self>,
        keyspace: Option<Name>,
        level: Level,
        deadline: MonoTime,
        reply_to: ReplyTo,
    ) {
        let (service, connection) = (self.clone(), reply_to.connection().clone());
        let is_audited = keyspace.is_none() && self.reports.audit.is_stored();
        let ask = async move {
            let synchronized = service.synchronize(level, deadline).await;
            let reply: Reply = synchronized
                .and_then(|()| service.catalog(keyspace, connection.link().identity()))
                .map_or_else(Reply::Failed, Reply::Catalog);
            if is_audited {
                service.audit_catalog(&connection, &reply).await;
            }
            reply
        };
        reply_to.ask_all(ask, deadline, late());
    }

    /// Exchanges definitions with all live peers, and checks that they are a majority.
    pub(super) async fn synchronize(
        &self,
        level: Level,
        deadline: MonoTime,
    ) -> Result<(), Failure> {
        let (now, own) = (self.env.mono(), self.cluster.own());
        let mut heard = self.keyspaces.exchange_with_all(now.after(deadline.since(now) / 2)).await;
        heard.push(own);
        let topology = self.cluster.view().topology.clone();
        let dc_of = |node| topology.node(node).map(|node| node.dc);
        let counts = |node: &_| {
            !topology.is_lost(*node) && (!level.is_local() || dc_of(*node) == dc_of(own))
        };
        let counted: Vec<_> = topology.holders().filter(counts).collect();
        let (answered, nodes) =
            (counted.iter().filter(|node| heard.contains(node)).count(), counted.len());
        if 2 * answered <= nodes {
            return Err(self.parts.not_serving(&format!(
                "it reaches only {answered} of {nodes} nodes, and may not know all keyspaces"
            )));
        }
        if self.peers.is_outdated(topology.epoch()) {
            return Err(self.parts.not_serving("it is fetching a newer topology"));
        }
        Ok(())
    }

    /// Records a read, unless it repeats the connection's last one. A follower polls on one connection, and each backup opens its own.
    async fn audit_catalog(&self, connection: &ClientLink, reply: &Reply) {
        let read: CatalogRead = match reply {
            Reply::Catalog(catalog) => {
                CatalogRead::Revealed(catalog.passwords.iter().map(|stored| stored.hash).collect())
            }
            _ => CatalogRead::Failed,
        };
        if connection.audited_catalog.lock().as_ref() == Some(&read) {
            return;
        }
        let caller: Caller = caller_of(&**connection.link());
        self.reports.audit.record(&caller, Action::new(CATALOG_ACTION), outcome_of(reply)).await;
        *connection.audited_catalog.lock() = Some(read);
    }

    fn catalog(&self, only: Option<Name>, client: &Identity) -> Result<Catalog, Failure> {
        let view = self.cluster.view();
        let topology = &view.topology;
        let nodes = |dc| u16::try_from(topology.candidates(dc).len()).unwrap_or(u16::MAX);
        let datacenters = topology
            .dc_indices()
            .zip(topology.dcs())
            .map(|(index, dc)| (dc.name.clone(), nodes(index)));
        let mut catalog = Catalog {
            cluster: topology.cluster().clone(),
            now: self.env.wall(),
            datacenters: datacenters.collect(),
            keyspaces: Vec::new(),
            hides_grants: false,
            passwords: Vec::new(),
        };
        let describe = |keyspace: &Arc<Keyspace>| report(Keyspace::clone(keyspace), topology);
        let Some(name) = only else {
            // Deduplicate by ID: after conflicting definitions of one name, a keyspace can be listed under two names.
            let mut seen = VecSet::new();
            let keyspaces = view
                .in_use
                .iter()
                .filter(|keyspace| seen.insert(keyspace.id))
                .map(describe)
                .collect();
            return Ok(Catalog { keyspaces, passwords: topology.stored_passwords(), ..catalog });
        };
        let found = view.keyspace(&name).and_then(|keyspace| {
            Some((describe(keyspace), right_to(topology, keyspace.id, client)?))
        });
        let (mut keyspace, right) = found.ok_or(Invalid::UnknownKeyspace { name })?;
        if right < Right::Administer && keyspace.grants.is_some() {
            (keyspace.grants, catalog.hides_grants) = (Some(BTreeMap::new()), true);
        }
        catalog.keyspaces.push(keyspace);
        Ok(catalog)
    }
}
