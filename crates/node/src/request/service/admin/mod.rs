//! Requests of clients that are about the cluster and its keyspaces, not about the values of keys.

mod actions;
mod action_details;
mod methods;
mod indexes;
mod clients;
mod network;
mod sync;
mod upgrade;
mod calls;
mod catalog;
mod cluster_view;
mod create;
mod creation;
mod topology;
mod alterations;

use std::sync::Arc;

use atoll_protocol::change::Change;
use atoll_protocol::ids::{Epoch, Name};
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::PasswordHash;
use atoll_protocol::wire::methods::CreateKeyspace;
use atoll_protocol::wire::{DatabaseReport, Failure, FaultCommand, Invalid, Reply};
use bytes::Bytes;

use super::ServiceParts;
use super::audited::caller_of;
use super::keyspace_sync::KeyspaceSync;
use super::reply::ReplyTo;
use crate::cluster::net::Peers;
use crate::cluster::state::Cluster;
use crate::control::changes::Changes;
use crate::control::topology::Epochs;
use crate::request::console_links::LINK_LIFETIME;
use crate::request::grants::{hides_keyspaces, right_to, without_names};
use crate::request::reports::{Report, Reports};
use crate::runtime::env::Env;
use crate::runtime::tasks::Tasks;
use calls::ClientCall;

pub(super) use calls::{PeerCall, call_params, decode_call};
pub(super) use topology::Form;

/// An administrative request. A new one is a method (`methods.rs`), not a variant.
pub(super) enum AdminRequest {
    Call(Box<dyn ClientCall>),
    Features,
    Cluster,
    Topology,
    Change { change: Change, expected: Option<Epoch>, form: Form },
    ReplaceVoters { lost: Vec<Name> },
    Report(Report),
    Create(CreateKeyspace),
    Keyspaces,
    Passwords,
    Databases,
    Catalog { keyspace: Option<Name>, level: Level },
    Explain { keyspace: Name, key: Bytes },
    ConsoleLink(PasswordHash),
    Fault(FaultCommand),
}

/// Serves administrative requests.
pub(super) struct AdminService {
    pub(super) env: Env,
    pub(super) cluster: Arc<Cluster>,
    pub(super) peers: Arc<Peers>,
    pub(super) tasks: Tasks,
    pub(super) epochs: Epochs,
    pub(super) changes: Changes,
    pub(super) parts: Arc<ServiceParts>,
    pub(super) reports: Arc<Reports>,
    pub(super) keyspaces: Arc<KeyspaceSync>,
}

impl AdminService {
    /// Executes a request that has been admitted. Every administrative action enters the audit log here, except that `catalog.rs`
    /// records reads of the catalog by their result.
    pub(super) fn execute(
        self: &Arc<Self>,
        request: AdminRequest,
        deadline: MonoTime,
        mut to: ReplyTo,
    ) {
        let view = self.cluster.view();
        let action = request
            .action(&view)
            .filter(|_| self.reports.audit.is_stored() && !request.is_poll(&view))
            .filter(|_| !matches!(request, AdminRequest::Catalog { .. }));
        let Some(action) = action else { return self.dispatch(request, deadline, to) };
        let service: Arc<Self> = self.clone();
        self.tasks.spawn("audit-start", async move {
            to.audit = Some(service.reports.audit.begin(&caller_of(&**to.link()), action).await);
            service.dispatch(request, deadline, to);
        });
    }

    fn dispatch(self: &Arc<Self>, request: AdminRequest, deadline: MonoTime, to: ReplyTo) {
        match request {
            AdminRequest::Call(call) => self.call(call, deadline, to),
            AdminRequest::Features => to.greet(),
            AdminRequest::Cluster => self.send_cluster(to),
            AdminRequest::Topology => self.send_topology(to),
            AdminRequest::Change { change, expected, form } => {
                self.change(change, expected, form, deadline, to)
            }
            AdminRequest::ReplaceVoters { lost } => self.replace_voters(lost, deadline, to),
            AdminRequest::Report(report) => self.report(report, deadline, to),
            AdminRequest::Passwords => self.send_passwords(to),
            AdminRequest::Catalog { keyspace, level } => {
                self.send_catalog(keyspace, level, deadline, to)
            }
            AdminRequest::ConsoleLink(token) => self.add_console_link(token, to),
            AdminRequest::Databases => self.send_databases(to),
            AdminRequest::Keyspaces => self.send_keyspace_reports(to),
            AdminRequest::Explain { keyspace, key } => self.explain(keyspace, key, deadline, to),
            AdminRequest::Create(request) => self.create(request, deadline, to),
            AdminRequest::Fault(command) => self.fault(&command, to),
        }
    }

    fn add_console_link(&self, token: PasswordHash, reply_to: ReplyTo) {
        self.reports.console.links.add(token, reply_to.link().peer_chain(), self.env.mono());
        reply_to.send(&Reply::ConsoleLink(LINK_LIFETIME), Bytes::new());
    }

    fn send_passwords(&self, reply_to: ReplyTo) {
        let passwords = self.cluster.view().topology.passwords();
        reply_to.send(&Reply::Passwords(passwords), Bytes::new());
    }

    fn send_databases(&self, reply_to: ReplyTo) {
        let view = self.cluster.view();
        let reports = view
            .topology
            .databases()
            .filter_map(|database| {
                right_to(&view.topology, database.keyspace, reply_to.client())?;
                Some(DatabaseReport {
                    database,
                    keyspace: view.in_use.by_id(database.keyspace)?.as_ref().clone(),
                })
            })
            .collect();
        reply_to.send_list(Reply::Databases(reports));
    }

    fn send_keyspace_reports(&self, reply_to: ReplyTo) {
        let reply = self.keyspaces_for(reply_to.client());
        reply_to.send_list(reply);
    }

    /// Asks all nodes for the report that `request` names.
    fn report(self: &Arc<Self>, request: Report, deadline: MonoTime, reply_to: ReplyTo) {
        let hides_names = hides_keyspaces(&self.cluster.view().topology, reply_to.client());
        let service = self.clone();
        let ask = async move {
            let mut reply = service.reports.gather(request, deadline).await;
            if hides_names && let Reply::Conditions(reports) = &mut reply {
                reports.iter_mut().flat_map(|report| &mut report.told).for_each(without_names);
            }
            reply
        };
        reply_to.ask_all(ask, deadline, late());
    }

    fn explain(
        self: &Arc<Self>,
        keyspace: Name,
        key: Bytes,
        deadline: MonoTime,
        reply_to: ReplyTo,
    ) {
        let service = self.clone();
        let ask = async move {
            let explained = service.reports.explain(&keyspace, key, deadline).await;
            explained.unwrap_or_else(|failure| (Reply::Failed(failure), Bytes::new()))
        };
        reply_to.ask_all_with_payload(ask, deadline, late());
    }

    fn create(self: &Arc<Self>, request: CreateKeyspace, deadline: MonoTime, reply_to: ReplyTo) {
        let service = self.clone();
        let ask = async move {
            let created = service.create_keyspace(request, deadline).await;
            match created {
                Ok(known_by) => Reply::KeyspaceCreated { known_by },
                Err(error) => Reply::Failed(error.into()),
            }
        };
        reply_to.ask_all(ask, deadline, unknown());
    }

    fn fault(&self, command: &FaultCommand, reply_to: ReplyTo) {
        let reply = match self.parts.faults.command(command) {
            Ok(lines) => Reply::Faults(lines),
            Err(detail) => Reply::Failed(Invalid::Fault { detail }.into()),
        };
        reply_to.send(&reply, Bytes::new());
    }
}

/// The timeout failure of a cluster-wide query.
fn late() -> Failure {
    Failure::Deadline { level: Level::One, dc: None, needed: 1, answered: 0 }
}

/// The timeout failure of a cluster-wide change, whose outcome is unknown.
fn unknown() -> Failure {
    Failure::nothing_acked(Level::One)
}
