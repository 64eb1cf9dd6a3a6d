//! The node's interface for gateways: authentication, in-process links and telemetry. All data access checks grants.

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_protocol::directory::ServingState;
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::{Epoch, KeyspaceId, Name, NodeIndex};
use atoll_protocol::redis::ScriptEngine;
use atoll_protocol::report::{
    ClusterAvailability, ConditionKind, IsCut, ReplicaAccess, SummaryAnswer,
};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::topology::{PasswordHash, Topology};
use atoll_protocol::types::Kind;
use atoll_protocol::wire::methods::{ReplicationLink, ResidencyReport, UpgradeStatus};
use atoll_protocol::wire::{Condition, ListenerStatus};
use atoll_quic::PeerVerifier;
use rustls_pki_types::CertificateDer;

use super::{LocalConnector, Node};
use crate::control::pki::reload::Certificates;
use crate::deps::Deps;
use crate::request::service::{ConsoleLogins, RedisService, Service};
use crate::runtime::env::Env;
use crate::telemetry::protocols::GatewayMeter;

/// The subject of conditions about the gateway certificate.
const SUBJECT: &str = "gateway";

/// A node as its gateways see it. Cheap to clone.
#[derive(Clone)]
pub struct GatewayHost {
    deps: Deps,
    service: Service,
    connector: LocalConnector,
    certificates: Option<Certificates>,
}

impl Node {
    /// Installs the Lua engine. Every node needs one, because scripts run at the replicas of their keys.
    pub fn install_script_engine(&self, engine: Arc<dyn ScriptEngine>) {
        self.key_changes.scripts().install(engine);
    }

    /// The handle for this node's gateways.
    pub fn gateway_host(&self) -> GatewayHost {
        GatewayHost {
            deps: self.deps.clone(),
            service: self.service.clone(),
            connector: self.local_connector(),
            certificates: self.certificates.clone(),
        }
    }
}

impl GatewayHost {
    /// The node's clocks and threads.
    pub fn env(&self) -> &Env {
        &self.deps.env
    }

    /// Opens links for authenticated callers.
    pub fn connector(&self) -> &LocalConnector {
        &self.connector
    }

    /// The entry for Redis and memcached requests.
    pub fn redis(&self) -> RedisService {
        self.service.redis()
    }

    /// Resolves with the epoch of the topology once it is later than `known`.
    pub async fn later_epoch(&self, known: Epoch) -> Epoch {
        self.deps.cluster.later_epoch(known).await
    }

    /// The name of the cluster.
    pub fn cluster(&self) -> Name {
        self.deps.cluster.view().topology.cluster().clone()
    }

    /// The current topology, and this node's index in it. It includes grants and passwords, which callers must not see.
    pub fn topology(&self) -> (Arc<Topology>, NodeIndex) {
        (self.deps.cluster.view().topology.clone(), self.deps.cluster.own())
    }

    /// The residency rules that status shows.
    pub fn residency(&self) -> Vec<ResidencyReport> {
        let view = self.deps.cluster.view();
        let rules = ResidencyReport::all(&view.topology, &view.keyspaces);
        rules.into_iter().filter(ResidencyReport::is_current).collect()
    }

    /// The availability of each level, given the `access` that each node has reported. A node that is marked down does not count.
    pub fn availability(
        &self,
        access: &dyn Fn(NodeIndex) -> ReplicaAccess,
        is_cut: IsCut<'_>,
    ) -> ClusterAvailability {
        self.service.availability(access, is_cut)
    }

    /// Asks every node for its summary. [Redact](Self::redact_conditions) the conditions before a caller sees them.
    pub async fn summaries(&self, deadline: MonoTime) -> Vec<(Name, SummaryAnswer)> {
        self.service.reports.summaries(deadline).await
    }

    /// Asks the live nodes about their replication to other datacenters.
    pub async fn replication(&self, deadline: MonoTime) -> BTreeMap<Name, Vec<ReplicationLink>> {
        self.service.reports.replication(deadline).await
    }

    /// Removes keyspace names from `conditions`, unless `caller` may see all keyspaces.
    pub fn redact_conditions(&self, caller: &Role, conditions: &mut Vec<Condition>) {
        let caller = Identity { cluster: self.cluster(), role: caller.clone() };
        self.service.redact_conditions(&caller, conditions);
    }

    /// The cluster version of `topology`, and the version that each member supports.
    pub fn upgrade_status(&self, topology: &Topology) -> UpgradeStatus {
        self.service.upgrade_status(topology)
    }

    /// Counts a request that a gateway has refused because it had waited too long to be read. `right` is what it needed.
    pub fn count_expired(&self, right: atoll_protocol::topology::Right) {
        use crate::telemetry::counters::Counter::{ReadsShed, WritesShed};
        self.deps.replica.counters().increment(if right == atoll_protocol::topology::Right::Read {
            ReadsShed
        } else {
            WritesShed
        });
    }

    /// Counts a connection that its caller has closed before a gateway had CPU time for it.
    pub fn count_abandoned(&self) {
        self.deps.replica.counters().increment(crate::telemetry::counters::Counter::ShedByClients);
    }

    /// Whether `caller` may know that `keyspace` exists.
    pub fn may_see(&self, caller: &Role, keyspace: KeyspaceId) -> bool {
        self.service.may_see(&Identity { cluster: self.cluster(), role: caller.clone() }, keyspace)
    }

    /// The kind of `keyspace`, or `None` if it is unknown or hidden from `caller`.
    pub fn kind(&self, caller: &Role, keyspace: &Name) -> Option<Kind> {
        let view = self.deps.cluster.view();
        let keyspace = view.keyspace(keyspace)?;
        self.may_see(caller, keyspace.id).then(|| view.kind(keyspace))
    }

    /// Whether `caller` has the right to write to `keyspace`.
    pub fn may_write(&self, caller: &Role, keyspace: KeyspaceId) -> bool {
        self.service
            .may_write(&Identity { cluster: self.cluster(), role: caller.clone() }, keyspace)
    }

    /// The console links and sessions of all nodes.
    pub fn console_logins(&self) -> &ConsoleLogins {
        self.service.console_logins()
    }

    /// The client name of the password with this hash, in the current topology.
    pub fn password_owner(&self, hash: &PasswordHash) -> Option<Name> {
        self.deps.cluster.view().topology.password_owner(hash).cloned()
    }

    /// Whether an unknown password may still be correct: a node with a new data directory has none until it hears from the cluster.
    pub fn may_lack_passwords(&self) -> bool {
        self.deps.replica.standing() != ServingState::Serving
            && !self.deps.cluster.view().topology.has_passwords()
    }

    /// The current verifier of client certificates; `None` in the simulator.
    pub fn peer_verifier(&self) -> Option<PeerVerifier> {
        self.certificates.as_ref().map(Certificates::peer_verifier)
    }

    /// Adds a gateway to the metrics and the status.
    pub fn register(&self, protocol: &'static str, listener: ListenerStatus) -> Arc<GatewayMeter> {
        self.service.protocols().register(protocol, listener)
    }

    /// Records the certificate chain that the gateways present, leaf first.
    pub fn report_chain(&self, chain: &[CertificateDer<'_>]) {
        if let Some(certificates) = &self.certificates {
            certificates.set_gateway_chain(chain);
        }
    }

    /// Updates the conditions of the gateway certificate: its expiry, and why changed files could not be loaded.
    pub fn report_certificate(&self, not_after: WallTime, reload_error: Option<&str>) {
        if let Some(certificates) = &self.certificates {
            certificates.set_gateway_not_after(not_after);
            let fix = "renew it with `atoll cert renew`, and replace its files, which are reloaded within seconds";
            certificates.warn_of(SUBJECT, "the gateway certificate", fix, not_after);
        }
        let (conditions, kind) = (&self.deps.conditions, ConditionKind::CertificatesRefused);
        match reload_error {
            None => conditions.clear(kind, SUBJECT),
            Some(error) => {
                let detail = format!("the previous gateway certificate stays in use: {error}");
                conditions.raise(kind, SUBJECT, detail);
            }
        }
    }
}
