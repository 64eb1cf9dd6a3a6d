//! Assembles a node from its components, and starts and stops it.
//!
//! ```text
//! Config ─▶ start.rs: claim data directory, begin a life, open the engine, agree on the topology
//!                      │
//!                      ▼
//!            Node: replica, coordinator, service, membership on one Transport
//!                      │ stop
//!                      ▼
//!            hand over, drain, close links, flush, write the clean marker
//! ```
//!
//! [`Node::start`] takes its dependencies as arguments ([`NodeParts`]), most general first, so that the simulator can
//! host it; `start.rs` makes the real ones from a [`Config`](crate::server::config::Config).
//!
//! Invariants
//! - The clean marker is written only after every task that could mint has ended and the engine is closed.
//! - No clean marker is written unless all minted records are on disk. The incarnation is then never resumed.
//! - A node that cannot store stops at once (fail-stop), and its next start is a new incarnation.

mod check;
mod join;
mod gateway;
mod local;
mod start;
mod topology;
mod open_files;
mod reset_secret;
mod maintenance;
mod pace;
mod parts;
mod data;
mod opening;
mod emulation;
mod error;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::report::ConditionKind;
use atoll_protocol::topology::Topology;
use atoll_protocol::units::format_span;
use atoll_storage::{Disk, Engine};

use crate::cluster::membership::{Detection, Membership};
use crate::cluster::net::{LinkServer, Transport, serve_links};
use crate::cluster::state::Impairment;
use crate::control::autoscale::Scaling;
use crate::control::changes::Changes;
use crate::control::handover::hand_over;
use crate::control::monitor::monitor_health;
use crate::control::pki::reload::Certificates;
use crate::control::rebalance::{Adopter, Moves};
use crate::control::topology::Epochs;
use crate::deps::Deps;
use crate::healing::data_dir::{Directory, FOUNDING_WAIT, Founding};
use crate::healing::handoff::{Handoff, HintStore};
use crate::healing::purge::Purge;
use crate::healing::repair::Repair;
use crate::healing::scrub::Scrub;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::changes::KeyChanges;
use crate::request::coordinator::Coordinator;
use crate::request::service::{Service, ServiceParts};
use crate::runtime::tasks::Tasks;
use crate::server::admin::AdminSocket;
use crate::server::config::Durability;
use crate::store::replica::{KeyIndexer, Replica};
use crate::telemetry::counters::Counters;

use maintenance::Maintenance;
use parts::deps;

pub use check::{Checked, check};
pub use data::{Claim, Data, DataDisks};
pub use error::StartError;
pub use gateway::GatewayHost;
pub use join::{declare_new_cluster, join};
pub use local::LocalConnector;
pub use opening::StartState;
pub use pace::Pacing;
pub use parts::NodeParts;
pub use start::{NodeOptions, Purpose, Wan};
pub use topology::{load_topology, stored as stored_topology};

/// How long requests that arrive during shutdown are held before they are rejected. Clients need time to retry at another node.
const REFUSE_AFTER: Duration = Duration::from_millis(200);

/// The longest wait for operations in flight at shutdown: twice the default request timeout.
const DRAIN_MAX: Duration = Duration::from_secs(2);

/// The time allowed for writing the last replies to the socket.
const REPLY_FLUSH_DELAY: Duration = Duration::from_millis(2);

/// The longest time to keep replying to clients that may not have received the shutdown notice. The actual wait is twice the
/// round trip to the farthest client, to allow for lost packets and busy machines.
const NOTICE_MAX: Duration = Duration::from_secs(1);

/// The longest wait for connections to close: a few round trips of 200 ms. Without it, a pending handshake would delay shutdown
/// by QUIC's three seconds.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// How often operations in flight are polled while draining. It is short because clients are waiting.
const DRAIN_POLL: Duration = Duration::from_millis(1);

const REVOKED_FOUNDER: &str = "an existing cluster has revoked this node's certificate, so it founds no cluster. Stop it; \
                               `atoll init --node` writes a new folder with which it can join";

/// A running node.
pub struct Node {
    deps: Deps,
    /// The membership tasks. They are separate because dialling must stop before the links are closed.
    dial_tasks: Tasks,
    transport: Arc<dyn Transport>,
    links: LinkServer,
    service: Service,
    coordinator: Coordinator,
    key_changes: KeyChanges,
    repair: Repair,
    handoff: Handoff,
    scaling: Scaling,
    directory: Directory,
    detection: Detection,
    certificates: Option<Certificates>,
    engine: Arc<Engine>,
    hints: HintStore,
}

impl Node {
    /// The node's event counters.
    pub fn counters(&self) -> &Counters {
        &self.deps.counters
    }

    /// The node's current topology.
    pub fn topology(&self) -> Arc<Topology> {
        self.deps.cluster.view().topology.clone()
    }

    /// Resolves once the node's topology satisfies `condition`.
    pub async fn wait_for_topology(&self, condition: impl Fn(&Topology) -> bool) {
        let mut topology = self.topology();
        while !condition(&topology) {
            self.deps.cluster.later_epoch(topology.epoch()).await;
            topology = self.topology();
        }
    }

    /// The residency rules that the node knows.
    pub fn residency(&self) -> Vec<atoll_protocol::wire::methods::ResidencyReport> {
        let view = self.deps.cluster.view();
        atoll_protocol::wire::methods::ResidencyReport::all(&view.topology, &view.keyspaces)
    }

    /// Whether the node has the definition of this keyspace.
    pub fn knows_keyspace(&self, id: KeyspaceId) -> bool {
        self.deps.cluster.view().keyspaces.by_id(id).is_some()
    }

    /// Whether the topology records this node's data directory, or is an initial one that records none.
    pub fn is_named(&self) -> bool {
        let (topology, own) = (self.topology(), self.directory.own());
        let named = topology.member(self.deps.cluster.own()).directory;
        !topology.has_known_voters() || named == Some(own)
    }

    /// Whether the node knows that it was removed from the cluster.
    pub fn is_removed(&self) -> bool {
        self.deps.cluster.is_removed()
    }

    /// Whether serial keys are in doubt here, and the voters have not recorded that yet.
    pub fn has_unrecorded_doubts(&self) -> bool {
        self.deps.cluster.unrecorded_doubts().is_some()
    }

    /// How many times the data directory was refilled after losing data.
    pub fn refills(&self) -> u64 {
        self.directory.own().generation
    }

    /// Whether the node declines writes with a TTL because it cannot trust its clock.
    pub fn is_clock_disputed(&self) -> bool {
        self.deps.cluster.health.has(Impairment::ClockDisputed) || self.deps.env.is_clock_in_doubt()
    }

    /// The anti-entropy component.
    pub fn repair(&self) -> &Repair {
        &self.repair
    }

    /// The hinted handoff component.
    pub fn handoff(&self) -> &Handoff {
        &self.handoff
    }

    /// The autoscaling component.
    pub fn scaling(&self) -> &Scaling {
        &self.scaling
    }

    /// Its coordinator.
    pub fn coordinator(&self) -> &Coordinator {
        &self.coordinator
    }

    /// Its replica.
    pub fn replica(&self) -> &Replica {
        &self.deps.replica
    }

    /// Checks that the secondary indexes are built, and have exactly the entries of the records. Blocks on disk, and reads all data.
    ///
    /// # Errors
    /// The first difference.
    pub fn check_indexes(&self) -> Result<(), String> {
        self.deps.indexes.verify()
    }

    /// Its failure detector.
    pub fn detection(&self) -> &Detection {
        &self.detection
    }

    /// Starts serving on `parts`. With the data directory `root`, it keeps an audit log there.
    pub fn start(parts: NodeParts, root: Option<Arc<dyn Disk>>) -> Self {
        Self::assemble(parts, root, Founding::Allowed)
    }

    fn assemble(parts: NodeParts, root: Option<Arc<dyn Disk>>, founding: Founding) -> Self {
        let (deps, dial_tasks) = (deps(&parts), Tasks::new(parts.env.clone()));
        let NodeParts { transport, engine, hints, facts, life, .. } = parts;
        let (boot, repair) = (facts.boot, Repair::new(&deps, parts.repair));
        let handoff = Handoff::start(&deps, repair.clone(), hints.clone(), parts.hint_limits);
        handoff.recover(&life.directory, facts.data_dir.as_deref());
        let purge = Purge::start(&deps, repair.clone(), handoff.clone(), parts.purge);
        let directory = Directory::open(&deps, repair.clone(), boot, life.directory, founding);
        let (refills, held) = (Some(directory.clone()), Some(hints.clone()));
        let scrub = Scrub::start(&deps, engine.clone(), repair.clone(), parts.scrub, refills, held);
        let (coordinator, key_changes) = start_coordinator(&deps, handoff.clone(), &purge);
        let (detection, inputs) = Detection::new();
        start_store_workers(&deps);
        let certificates =
            parts.credentials.map(|loaded| Certificates::start(&deps, directory.clone(), loaded));
        let epochs = Epochs::start(&deps, directory.clone());
        let scaling = Scaling::start(&deps, epochs.clone(), handoff.clone(), parts.scaling);
        let service = ServiceParts {
            deps: deps.clone(),
            coordinator: coordinator.clone(),
            key_changes: key_changes.clone(),
            repair: repair.clone(),
            handoff: handoff.clone(),
            purge: purge.clone(),
            directory: directory.clone(),
            moves: Moves::start(&deps, repair.clone(), epochs.clone(), directory.clone()),
            scaling: scaling.clone(),
            changes: Changes::start(&deps, epochs.clone(), directory.clone(), handoff.clone()),
            epochs,
            detection: detection.clone(),
            scrub,
            faults: parts.faults,
            certificates: certificates.clone(),
            facts,
            syncs: parts.syncs,
        };
        let service = start_service(service, root, [&engine, hints.engine()]);
        let links = accept_links(&deps, &service, transport.clone());
        repair.start(&deps);
        directory.start();
        start_maintenance(&deps, engine.clone(), parts.pacing, parts.durability);
        Membership {
            env: deps.env.clone(),
            tasks: dial_tasks.clone(),
            cluster: deps.cluster.clone(),
            peers: deps.peers.clone(),
            links: links.clone(),
            transport: transport.clone(),
            detection: detection.clone(),
            boot,
        }
        .start(&deps.workers, inputs);
        Self {
            deps,
            dial_tasks,
            transport,
            links,
            service,
            coordinator,
            key_changes,
            repair,
            handoff,
            scaling,
            directory,
            detection,
            certificates,
            engine,
            hints,
        }
    }

    /// Resolves once the node knows which cluster it belongs to: at once, unless it is a founder with a new data directory.
    /// A hold without a time limit outlasts this call, so that the process can handle signals.
    async fn founded(&self) {
        if self.directory.is_on_hold() {
            if !self.directory.awaits_cluster() {
                tracing::info!(wait = %format_span(FOUNDING_WAIT), "the data directory is new: waiting for calls from an existing cluster");
            }
            let Deps { env, replica, cluster, conditions, .. } = &self.deps;
            tokio::select! {
                biased;
                () = replica.decided(env.mono().after(FOUNDING_WAIT + DRAIN_MAX)) => {}
                // Take a revoked certificate as proof that the cluster exists, since its members cannot send us their topology.
                () = self.transport.reported_revoked() => {
                    cluster.note_foreign(atoll_protocol::ids::Epoch(2));
                    conditions.raise(ConditionKind::Removed, "", REVOKED_FOUNDER);
                }
            }
        }
    }

    /// Requests a reload of the certificate files.
    pub fn reload(&self) {
        self.certificates.iter().for_each(Certificates::reload);
    }

    /// Starts serving the admin port.
    fn open_admin_port(&self, socket: AdminSocket) {
        let Deps { env, tasks, conditions, .. } = &self.deps;
        if let Some(trouble) = socket.trouble() {
            conditions.raise(ConditionKind::AdminPortTaken, "", trouble);
        }
        tracing::info!(address = %socket.address(), "admin port open");
        socket.serve(env.clone(), tasks, self.service.clone());
    }

    /// Stops the node: drains requests, closes connections, flushes storage, and writes the clean-shutdown marker.
    ///
    /// # Errors
    /// A storage or metadata error. The next start then uses a new incarnation.
    pub async fn stop(self) -> Result<(), StartError> {
        let Deps { env, tasks, storage_tasks, peers, meta, replica, indexes, .. } =
            self.deps.clone();
        tracing::info!(operations = self.coordinator.operations().running(), "stopping: draining");
        if seeded_bug(Mutant::CleanMarkerEarly) {
            let sequence = self.engine.snapshot().sequence();
            meta.end_incarnation(replica.incarnation(), &replica.minted(), sequence)?;
        }
        self.dial_tasks.stop().await;
        self.service.drain();
        let notice = self.service.stop_notice();
        let round_trip =
            notice.map_or(Duration::ZERO, |notice| self.links.send_stop_notice(notice));
        let heard = env.mono().after((round_trip * 2).min(NOTICE_MAX));
        let drained = async {
            self.until_idle(REFUSE_AFTER).await;
            self.service.refuse();
            self.until_idle(DRAIN_MAX).await;
        };
        let handed_over = async {
            if !seeded_bug(Mutant::StopWithoutHandover) {
                hand_over(&self.deps, env.mono().after(DRAIN_MAX)).await;
            }
        };
        futures_util::future::join(handed_over, drained).await;
        env.sleep_until(heard.max(env.mono().after(REPLY_FLUSH_DELAY))).await;
        peers.close_all();
        let close_deadline = env.mono().after(CLOSE_TIMEOUT);
        // Close with a timeout, because peers that are down never acknowledge it.
        let _ = env.until(close_deadline, self.transport.close()).await;
        tasks.stop().await;
        storage_tasks.stop().await;
        let (engine, hints, directory) = (self.engine, self.hints, self.directory);
        let handoff = self.handoff;
        let lag = self.coordinator.lag();
        let replicated = lag.is_lag_in_hints().then(|| lag.replicated_until());
        let closed = env.blocking(move || {
            directory.flush();
            let sequence = engine.snapshot().sequence();
            engine.close()?;
            if !replica.has_unwritten() {
                meta.end_incarnation(replica.incarnation(), &replica.minted(), sequence)?;
            }
            // Close the hints last, so that an error there cannot prevent the records from being flushed.
            replicated.into_iter().for_each(|stamp| handoff.mark_complete(stamp));
            indexes.close();
            hints.close()?;
            Ok::<(), StartError>(())
        });
        closed.await?;
        tracing::info!("stopped cleanly");
        Ok(())
    }

    /// Waits until all started requests have finished, or for at most `limit`.
    async fn until_idle(&self, limit: Duration) {
        let env = &self.deps.env;
        let deadline = env.mono().after(limit);
        let is_busy = || {
            let begun = self.links.client_requests().saturating_sub(self.service.waiting());
            self.coordinator.operations().running() > 0
                || begun > 0
                || self.service.has_messages_in_transit()
        };
        while is_busy() && env.mono() < deadline {
            env.sleep(DRAIN_POLL).await;
        }
    }
}

/// Starts accepting incoming links and serving them with `service`.
fn accept_links(deps: &Deps, service: &Service, transport: Arc<dyn Transport>) -> LinkServer {
    let links = LinkServer::new(deps.tasks.clone(), deps.peers.clone(), Arc::new(service.clone()));
    transport.audit_refusals(service.audit());
    deps.tasks.spawn("accept", serve_links(links.clone(), transport));
    links
}

fn start_maintenance(deps: &Deps, engine: Arc<Engine>, pacing: Pacing, durability: Durability) {
    let writes = deps.replica.writes().clone();
    let pacer = deps.replica.pacer().clone();
    let maintenance = Maintenance { env: deps.env.clone(), engine, writes, pacing, pacer };
    maintenance.start(&deps.workers, &deps.storage_tasks, durability);
}

fn start_store_workers(deps: &Deps) {
    let Deps { env, tasks, workers, replica, conditions, .. } = deps;
    tasks.spawn_until_stopped("health", monitor_health(deps.clone()));
    tasks.spawn_until_stopped(
        "disk-watch",
        replica.clone().watch_disk(env.clone(), conditions.clone()),
    );
    workers.start(tasks, "key-index", KeyIndexer::new(replica.clone()));
}

fn start_coordinator(deps: &Deps, handoff: Handoff, purge: &Purge) -> (Coordinator, KeyChanges) {
    let coordinator = Coordinator::new(deps, handoff);
    let key_changes = KeyChanges::new(deps, &coordinator, purge.get_max());
    purge.set_key_sweeper(Box::new(key_changes.clone()));
    coordinator.probe_datacenters();
    (coordinator, key_changes)
}

/// Starts the service, and the worker that removes data that a residency rule forbids from `engines`.
fn start_service(
    parts: ServiceParts,
    root: Option<Arc<dyn Disk>>,
    engines: [&Arc<Engine>; 2],
) -> Service {
    let coordinator = parts.coordinator.clone();
    Adopter::start(&parts.moves, &parts.handoff, move || coordinator.clear_delta_bases(), engines);
    Service::new(parts, root)
}
