//! The service: decodes and validates requests, and dispatches them to the coordinator or the replica.
//!
//! ```text
//! client frame ─▶ ClientService: limits, authorization, draining ─┬▶ coordinator (gets, scans), PutRouter
//!                                                                 └▶ AdminService: topology, keyspaces, reports
//! peer frame   ─▶ PeerService ─▶ replica, healing, control, PutRouter (forwarded puts)
//! ```
//!
//! 1. Requests that can be served from memory are answered on the task that received the frame. Every other request is owned by
//!    its own task, so a client that disconnects loses only the reply.
//! 2. The remaining time budget in the frame becomes a deadline the moment the frame is read.
//! 3. A request is decoded into one internal form (`client/decode.rs`), and then admitted (`client/admission.rs`).
//!
//! Invariants
//! - Every request gets exactly one reply (`reply.rs`), unless its link is gone or its sender cancelled it.
//! - Each client has a limit on requests in flight, and a lower one on cluster-wide requests. Excess requests fail immediately.
//! - A malformed message is answered with the reason; a malformed frame never gets here.

mod metrics;
mod availability;
mod health;
mod client;
mod peer;
mod admin;
mod put;
mod transaction;
mod reply;
mod values;
mod keyspace_sync;
mod keyspace_digests;
mod audit_gaps;
mod audited;
mod params;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use atoll_protocol::frame::Frame;
use atoll_protocol::identity::Identity;
use atoll_protocol::ids::{DcIndex, Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::topology::{Right, Topology};
use atoll_protocol::wire::Condition;
use atoll_protocol::wire::methods::UpgradeStatus;
use atoll_storage::Disk;
use bytes::Bytes;

use crate::cluster::membership::Input;
use crate::cluster::net::{AdmittedPeer, ClientLink, Handler, Link, LinkChange, PeerLink};
use crate::cluster::state::admit_peer;
use crate::deps::Deps;
use crate::runtime::env::BoxFuture;
use crate::telemetry::audit::AuditLog;
use crate::telemetry::protocols::Protocols;

use super::accounts::Accounts;
use super::grants;
use super::pubsub::PubSub;
use super::reports::{Reports, RoundTrips};
use super::sizes::Sizes;
use admin::AdminService;
use client::ClientService;
use keyspace_sync::KeyspaceSync;
use peer::PeerService;
use put::PutRouter;

pub use super::console_logins::{ConsoleCredential, ConsoleLogin, ConsoleLogins};
pub use super::parts::{ProcessFacts, ServiceParts};
pub use super::pubsub::{Closed, Message};
pub use crate::runtime::read_memory::ReadQueue;
pub use atoll_protocol::pubsub::Topic;
pub use availability::{NodeOverview, Overview};
pub use client::{NodeStatistics, OpenDatabase, RedisService, Subscriber};
pub use metrics::metric_definitions;

/// The service of one node: it dispatches frames, and reports health and metrics. Cheap to clone.
#[derive(Clone)]
pub struct Service {
    parts: Arc<ServiceParts>,
    pub(crate) reports: Arc<Reports>,
    clients: Arc<ClientService>,
    peers: Arc<PeerService>,
    pubsub: Arc<PubSub>,
}

impl Service {
    /// A service on `parts`. With the data directory `disk`, it keeps an audit log there.
    pub(crate) fn new(parts: ServiceParts, disk: Option<Arc<dyn Disk>>) -> Self {
        let Deps { env, cluster, peers, replica, tasks, .. } = parts.deps.clone();
        let ProcessFacts { node, boot, .. } = parts.facts.clone();
        let audit = AuditLog::new(env.clone(), tasks.clone(), node, boot, disk);
        if audit.is_stored() {
            audit_gaps::start_watching(&parts.deps, &parts.directory);
        }
        let parts = Arc::new(parts);
        let reports = Arc::new(Reports {
            env: env.clone(),
            cluster: cluster.clone(),
            peers: peers.clone(),
            replica,
            coordinator: parts.coordinator.clone(),
            parts: parts.clone(),
            clients: AtomicU32::new(0),
            protocols: Protocols::default(),
            accounts: Arc::new(Accounts::new(env.sizing())),
            audit,
            sizes: Sizes::start(&parts),
            console: ConsoleLogins::new(parts.clone()),
            round_trips: RoundTrips::default(),
        });
        let puts = Arc::new(PutRouter { parts: parts.clone(), sizes: reports.sizes.clone() });
        let admin = Arc::new(AdminService {
            env,
            cluster,
            peers,
            tasks,
            epochs: parts.epochs.clone(),
            changes: parts.changes.clone(),
            parts: parts.clone(),
            reports: reports.clone(),
            keyspaces: Arc::new(KeyspaceSync::new(parts.clone())),
        });
        let pubsub = Arc::new(PubSub::new(parts.deps.clone(), boot));
        parts.key_changes.scripts().set_channels(Arc::<PubSub>::downgrade(&pubsub));
        let clients = Arc::new(ClientService::new(admin.clone(), puts.clone(), pubsub.clone()));
        let peers = Arc::new(PeerService::new(&admin, puts, pubsub.clone()));
        Self { parts, reports, clients, peers, pubsub }
    }

    /// The entry for the Redis and memcached gateways.
    pub fn redis(&self) -> RedisService {
        RedisService(self.clients.clone())
    }

    /// Whether stopping now would lose published messages.
    pub(crate) fn has_messages_in_transit(&self) -> bool {
        self.pubsub.is_busy()
    }

    pub(crate) fn upgrade_status(&self, topology: &Topology) -> UpgradeStatus {
        self.parts.epochs.upgrade_status(topology)
    }

    pub(crate) fn may_see(&self, caller: &Identity, keyspace: KeyspaceId) -> bool {
        grants::right_to(&self.parts.deps.cluster.view().topology, keyspace, caller).is_some()
    }

    pub(crate) fn may_write(&self, caller: &Identity, keyspace: KeyspaceId) -> bool {
        grants::right_to(&self.parts.deps.cluster.view().topology, keyspace, caller)
            >= Some(Right::Write)
    }

    pub(crate) fn redact_conditions(&self, caller: &Identity, conditions: &mut Vec<Condition>) {
        if grants::hides_keyspaces(&self.parts.deps.cluster.view().topology, caller) {
            grants::without_names(conditions);
        }
    }

    pub(crate) fn console_logins(&self) -> &ConsoleLogins {
        &self.reports.console
    }

    pub(crate) fn audit(&self) -> &AuditLog {
        &self.reports.audit
    }

    /// The node's traffic counters for each client protocol.
    pub fn protocols(&self) -> &Protocols {
        &self.reports.protocols
    }
}

impl Handler for Service {
    fn on_client_frame(&self, client: &Arc<ClientLink>, frame: Frame) {
        if !client.link().is_in_process() {
            self.protocols().count_quic_request();
        }
        self.clients.serve_client(client, frame);
    }

    fn on_peer_frame(&self, from: &PeerLink, frame: Frame) {
        self.peers.serve_peer(from, frame);
    }

    fn on_later_epoch(&self, peer: NodeIndex, epoch: Epoch) {
        self.parts.epochs.hear_of_later(peer, epoch);
    }

    fn on_peer_datagram(&self, from: &PeerLink, bytes: Bytes) {
        self.parts.detection.tell(Input::Datagram { from: from.peer, bytes });
    }

    fn on_peer_link(&self, to: &PeerLink) {
        self.peers.introduce(to);
        let (directory, to) = (self.parts.directory.clone(), to.clone());
        self.parts.deps.tasks.spawn("introduce", async move { directory.introduce(&to).await });
    }

    fn on_peer_lost(&self, peer: NodeIndex) {
        self.parts.coordinator.operations().on_peer_lost(peer);
    }

    fn on_peer_closed(&self, reason: &str) {
        self.parts.epochs.hear_of_close(reason);
    }

    fn admit_peer(&self, identity: &Identity) -> Result<NodeIndex, String> {
        admit_peer(&self.parts.deps.cluster, identity)
    }

    fn remote_dc(&self, peer: NodeIndex) -> Option<DcIndex> {
        let cluster = &self.parts.deps.cluster;
        Some(cluster.view().topology.node(peer)?.dc).filter(|dc| *dc != cluster.own_dc())
    }

    fn handshake<'a>(&'a self, link: &'a dyn Link) -> BoxFuture<'a, Result<AdmittedPeer, String>> {
        Box::pin(self.parts.epochs.handshake(link))
    }

    fn on_client_link(&self, change: LinkChange) {
        match change {
            LinkChange::Opened => self.reports.clients.fetch_add(1, Ordering::Relaxed),
            LinkChange::Closed => self.reports.clients.fetch_sub(1, Ordering::Relaxed),
        };
    }
}
