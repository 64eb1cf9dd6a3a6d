//! Data loss detection: checks with the peers that this node's data directory still has every write that the node acknowledged
//! (`protocol::directory`). A replaced disk or a restored older copy fails the check, and is refilled from other replicas.
//!
//! ```text
//! new connection ─▶ introduce ──Introduce──▶ peer: compare with the known state, store, discount old acknowledgements
//!                       ▲                      │
//!                       └────── verdict ◀──────┘
//! all verdicts ─▶ serve reads, or catch up first (fill.rs) and introduce again
//! ```
//!
//! 1. After startup the node mints under a new incarnation, and serves no reads until every reachable peer has sent its verdict.
//!    If all peers confirm the directory, the node resumes the incarnation of its last clean shutdown.
//! 2. If any peer finds the directory outdated, the node deletes its purge frontiers and catches up (`fill.rs`). Meanwhile it
//!    accepts writes but serves no reads.
//! 3. The node persists the state of its peers' directories, to check them in the same way (`memory.rs`).
//!
//! Invariants
//! - The start and the end of a refill are persisted before the node acts on them.
//! - The state of a peer's directory is persisted before the verdict is sent, unless the disk is full.

mod fill;
mod doubts;
mod founding;
mod introduce;
mod memory;
mod group_commit;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::clocks::base;
use atoll_protocol::directory::{Opinion, Origin, Progress, ServingState, Verdict, standing};
use atoll_protocol::feed::{Position, StartHistory};
use atoll_protocol::ids::{Epoch, Incarnation, Name, NodeIndex};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::Partition;
use atoll_protocol::wire::Introduction;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::cluster::clocks::{ClockComparison, Clocks};
use crate::cluster::net::PeerLink;
use crate::deps::Deps;
use crate::healing::repair::Repair;
use crate::runtime::workers::{Next, Report, Worker};
use crate::store::meta::{FirstStart, KnownNode, OwnDirectory, RefusedPeers};

use founding::Hold;
pub use founding::{FOUNDING_WAIT, Founding};
use memory::Others;

/// The timeout for a peer's reply to a handshake message. The peer must first persist this node's state on a possibly busy disk.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// The poll intervals while the node waits for its peers to check its data directory, and afterwards.
const POLL_UNDECIDED: Duration = Duration::from_millis(50);
const POLL_SETTLED: Duration = Duration::from_secs(5);

/// How long the duplicate-node condition stays raised after the last report.
const CLAIM_MAX: Duration = Duration::from_secs(15);

/// The state of a data directory at startup.
#[derive(Clone, Debug)]
pub struct Opened {
    /// The stored state, with the start count already incremented.
    pub directory: OwnDirectory,
    /// The serving state until the peers have checked this node's data directory.
    pub standing: ServingState,
    /// Whether the directory is new or was used before.
    pub origin: Origin,
    /// The incarnation and counters of the last clean shutdown. They are resumed once the directory is confirmed.
    pub resumable: Option<(Incarnation, BTreeMap<Partition, u64>)>,
    /// The part of the directory that was found missing, for the log.
    pub lost: Option<&'static str>,
    /// The stored state of the peers.
    pub known_nodes: BTreeMap<Name, KnownNode>,
}

/// The data directory of one node. Cheap to clone.
#[derive(Clone)]
pub struct Directory {
    inner: Arc<Inner>,
}

struct Inner {
    deps: Deps,
    /// Used to copy data from other replicas during a refill.
    repair: Repair,
    /// This process's boot ID.
    boot: u64,
    started: MonoTime,
    history: StartHistory,
    /// While this hold is active, the node serves no reads, even if its peers have confirmed its directory (`founding.rs`).
    hold: Mutex<Hold>,
    /// The peers that were refused as too old, and for which this node waits.
    too_old: Mutex<RefusedPeers>,
    first_start: Mutex<Option<FirstStart>>,
    first_use: Mutex<Option<WallTime>>,
    own: Mutex<Own>,
    /// Held while the stored serving state is brought in line with the unrecorded doubts.
    storing: tokio::sync::Mutex<()>,
    others: Others,
    clock: ClockComparison,
    /// Notified when a peer's verdict on this node's data directory arrives, or a peer's state changes.
    changed: Notify,
}

struct Own {
    directory: OwnDirectory,
    /// Whether the directory is announced as new (`Blank`). That ends once every peer has accepted it. If it did not, a peer that
    /// later loses its metadata would take such directories for wiped ones, and all nodes that were never restarted would refill.
    origin: Origin,
    resumable: Option<(Incarnation, BTreeMap<Partition, u64>)>,
    /// When a peer last reported that another process claims to be this node.
    claimed: Option<MonoTime>,
    /// The nodes that the current refill treats as lost, although the voters have not declared them lost.
    abandoned: Vec<NodeIndex>,
}

/// The worker that acts on the peers' verdicts on the data directory, refills it if needed, and announces state changes.
struct Watcher {
    directory: Directory,
    /// The serving state and generation last announced to the peers.
    announced: Option<(ServingState, u64)>,

    /// When the peers' state was last persisted.
    flushed_at: MonoTime,
}

impl Worker for Watcher {
    async fn step(&mut self, _report: &Report) -> Next {
        let directory = &self.directory;
        let deps = &directory.inner.deps;
        directory.apply_verdicts();
        directory.store_confirmed().await;
        directory.resume().await;
        if deps.replica.standing() == ServingState::Filling {
            directory.fill().await;
        }
        directory.store_released().await;
        let now = (deps.standing_for_peers(), directory.inner.own.lock().directory.generation);
        if self.announced != Some(now) {
            // Announce the new serving state, because peers that are refilling need to know which nodes have complete data.
            directory.introduce_again().await;
            self.announced = Some(now);
        }
        directory.inner.clock.report();
        if deps.replica.standing() == ServingState::Undecided {
            return Next::Wait(POLL_UNDECIDED);
        }
        if deps.env.mono().since(self.flushed_at) >= POLL_SETTLED {
            let directory = directory.clone();
            deps.env.blocking(move || directory.flush()).await;
            self.flushed_at = deps.env.mono();
        }
        Next::Wait(POLL_SETTLED)
    }

    async fn woken(&mut self) -> Duration {
        self.directory.inner.changed.notified().await;
        self.directory.batching_pause()
    }
}

impl Directory {
    /// Creates the state for the `opened` directory. A founder with a new one first waits for connections from an existing
    /// cluster; `founding` decides whether that wait has a time limit.
    pub(crate) fn open(
        deps: &Deps,
        repair: Repair,
        boot: u64,
        opened: Opened,
        founding: Founding,
    ) -> Self {
        if opened.origin == Origin::Blank {
            repair.note_empty_start();
        }
        let deps = deps.clone();
        let Opened { directory, standing, origin, resumable, lost, known_nodes } = opened;
        let others = Others::new(&deps.cluster, known_nodes);
        let own =
            Mutex::new(Own { directory, origin, resumable, claimed: None, abandoned: Vec::new() });
        let (started, changed) = (deps.env.mono(), Notify::new());
        let clocks = Clocks::new(base(deps.env.machine_wall(), started));
        let Deps { env, cluster, peers, conditions, .. } = deps.clone();
        let clock = ClockComparison { env, cluster, peers, conditions, clocks };
        let first_start =
            deps.meta.first_start().unwrap_or_else(|error| deps.env.exit(&error.to_string()));
        let history =
            deps.meta.start_history().unwrap_or_else(|error| deps.env.exit(&error.to_string()));
        let too_old =
            deps.meta.refused_peers().unwrap_or_else(|error| deps.env.exit(&error.to_string()));
        let hold = Mutex::new(Hold::at_start(&deps, directory.standing, first_start, founding));
        let inner = Inner {
            deps,
            repair,
            boot,
            started,
            history,
            hold,
            first_start: Mutex::new(first_start),
            first_use: Mutex::default(),
            too_old: Mutex::new(too_old),
            own,
            storing: tokio::sync::Mutex::default(),
            others,
            clock,
            changed,
        };
        let this = Self { inner: Arc::new(inner) };
        this.begin(standing, founding);
        if let Some(lost) = lost {
            tracing::error!(
                "ALARM: {lost} of this data directory was lost or replaced; it is filled from other replicas"
            );
        }
        this.apply_verdicts();
        // Update the clock first, so that no worker erases data based on an unverified clock.
        this.inner.clock.update();
        this
    }

    /// Starts the worker that acts on the peers' checks of the data directory, and the clock watcher.
    pub fn start(&self) {
        let Deps { env, workers, tasks, .. } = &self.inner.deps;
        let now = env.mono();
        let watcher = Watcher { directory: self.clone(), announced: None, flushed_at: now };
        workers.start(tasks, "data-directory", watcher);
        let this = self.clone();
        tasks.spawn_until_stopped("clock", async move {
            this.inner.clock.watch(|peer| this.introduce_again_to(peer)).await;
        });
    }

    /// Checks a peer's data directory, persists the result and returns the verdict. The caller must have ruled out a duplicate
    /// process for that node.
    pub async fn judge(&self, from: &PeerLink, theirs: Introduction) -> Verdict {
        self.inner.clock.note_request(from.peer, theirs.wall);
        let verdict = self.inner.others.judge(&self.inner.deps, self.memory(), from, theirs).await;
        if let Verdict::Outdated { .. } = verdict {
            let view = self.inner.deps.cluster.view();
            tracing::warn!(
                node = %view.label(from.peer), directory = %theirs.directory.progress.directory,
                "the node has another data directory than before, or an older copy of it: it catches up before it is read"
            );
        }
        self.inner.changed.notify_one();
        verdict
    }

    /// The offset of this machine's clock from the majority's, in seconds; `None` without a majority.
    pub fn clock_difference(&self) -> Option<f64> {
        self.inner.clock.clocks.difference(&self.inner.deps.env)
    }

    /// Records that another process is connected as this node.
    pub fn claimed_twice(&self, by: &str) {
        let deps = &self.inner.deps;
        self.inner.own.lock().claimed = Some(deps.env.mono());
        let detail = format!(
            "another process, at {by}, runs as this node; it was turned away. Stop it, or give it a name, a certificate and \
             an empty data directory of its own"
        );
        deps.conditions.raise(ConditionKind::ClaimedTwice, "", detail);
    }

    /// The feed position at which this process started, with the directory's current generation.
    pub(crate) fn start_position(&self) -> Position {
        let OwnDirectory { id, generation, starts, sequence, .. } = self.inner.own.lock().directory;
        Position {
            generation,
            progress: Progress { directory: id, starts, boot: self.inner.boot, sequence },
        }
    }

    /// The recent starts, including that of this process.
    pub(crate) fn history(&self) -> &StartHistory {
        &self.inner.history
    }

    /// Persists the peers' current state. Blocks on disk.
    pub fn flush(&self) {
        self.inner.others.flush(&self.inner.deps);
    }

    /// Updates the serving state from the peers' verdicts so far on whether this node's data directory is outdated.
    fn apply_verdicts(&self) {
        let deps = &self.inner.deps;
        self.forget_claims();
        // Keep the lock until the serving state is set, so that this cannot override a concurrent decision to suspend serving.
        let mut hold = self.inner.hold.lock();
        self.end_awaiting(&mut hold);
        self.end_meeting(&mut hold);
        let now = deps.replica.standing();
        let opinions = self.opinions();
        let next = self.next_standing(now, &opinions);
        let cluster_exists = deps.peers.epoch() > Epoch(1) || next == ServingState::Filling;
        let has_ended = match *hold {
            Hold::Founding(_) => cluster_exists,
            Hold::Contacted => cluster_exists || deps.cluster.is_removed(),
            Hold::None
            | Hold::Meeting(_)
            | Hold::Awaiting(_)
            | Hold::PeerTooOld
            | Hold::Rejoining => false,
        };
        if has_ended {
            *hold = Hold::None;
        }
        if hold.is_active(deps.env.mono()) {
            return;
        }
        let is_accepted = |opinion: &Opinion| {
            matches!(opinion, Opinion::Said(Verdict::Confirmed | Verdict::Unknown))
        };
        if !opinions.is_empty() && opinions.iter().all(is_accepted) {
            self.inner.own.lock().origin = Origin::Used;
        }
        if next == now {
            return;
        }
        if self.is_large() {
            // The node must not serve before it has applied the clock readings that came with the peers' handshake replies.
            self.inner.clock.update();
        }
        match next {
            ServingState::Filling => {
                self.report_filling();
                tracing::warn!(
                    "other nodes know more of this node than its data directory holds: it is filled from them"
                );
            }
            ServingState::Unconfirmed if deps.cluster.is_removed() => {}
            ServingState::Unconfirmed => {
                let detail = "the data directory is new, and no other node can be reached that could tell whether this node had \
                              another one before. It takes writes, and answers reads once it is connected to another node. In a \
                              new cluster, start a second node";
                deps.conditions.raise(ConditionKind::Filling, "", detail);
            }
            ServingState::Undecided | ServingState::Serving => {
                deps.conditions.clear(ConditionKind::Filling, "")
            }
        }
        // This sets the state only in memory; `fill.rs` persists it before a refill. A crash before that just repeats the check.
        deps.replica.set_standing(next);
    }

    /// The serving state that follows `now`, given the peers' `opinions` and the topology.
    fn next_standing(&self, now: ServingState, opinions: &[Opinion]) -> ServingState {
        if self.inner.deps.cluster.is_removed() && self.is_unused() {
            // A removed node must not start serving from an unused directory, so that it can still join if it is added again.
            return ServingState::Unconfirmed;
        }
        let stored = self.inner.own.lock().directory.standing;
        let next = standing(now, stored, opinions);
        if next == ServingState::Serving && next != now && self.is_unconfirmed_replacement() {
            ServingState::Filling
        } else {
            next
        }
    }

    /// Each peer's verdict on this node's data directory, or `Unreachable` if it has sent none and cannot be reached.
    fn opinions(&self) -> Vec<Opinion> {
        let deps = &self.inner.deps;
        let opinion = |(node, opinion): (NodeIndex, Opinion)| match opinion {
            Opinion::Expected if deps.peers.was_tried(node) && !deps.peers.is_connected(node) => {
                Opinion::Unreachable
            }
            opinion => opinion,
        };
        self.inner.others.opinions().into_iter().map(opinion).collect()
    }

    /// Persists that the peers know of no earlier directory, so that later starts do not need to reach a peer.
    async fn store_confirmed(&self) {
        let mut directory = self.inner.own.lock().directory;
        let is_serving = self.inner.deps.replica.standing() == ServingState::Serving;
        if !is_serving || directory.standing != ServingState::Unconfirmed {
            return;
        }
        directory.standing = ServingState::Serving;
        // On a full disk, the next step retries.
        if self.has_stored(move |meta| meta.store_directory(&directory)).await {
            self.inner.own.lock().directory = directory;
        }
    }

    /// Resumes the incarnation of the last clean shutdown, once all peers have confirmed that they know no later state.
    async fn resume(&self) {
        let deps = &self.inner.deps;
        let opinions = self.opinions();
        let is_confirmed = !opinions.is_empty()
            && opinions.iter().all(|opinion| *opinion == Opinion::Said(Verdict::Confirmed))
            && deps.replica.standing() == ServingState::Serving;
        if !is_confirmed {
            return;
        }
        let Some((incarnation, minted)) = self.inner.own.lock().resumable.take() else { return };
        let meta = deps.meta.clone();
        match deps.env.blocking(move || meta.replace_incarnation(incarnation)).await {
            Ok(()) => {
                tracing::info!(%incarnation, "confirmed by all nodes: going on as before the stop");
                deps.replica.resume_incarnation(incarnation, minted);
            }
            // This failure is harmless, because the node simply keeps its new incarnation.
            Err(error) => tracing::warn!(%error, "the last incarnation does not go on"),
        }
    }

    fn is_large(&self) -> bool {
        let deps = &self.inner.deps;
        deps.env.thresholds().is_large(&deps.cluster.view().topology)
    }

    /// How long to collect further handshake messages before acting on one.
    fn batching_pause(&self) -> Duration {
        let deps = &self.inner.deps;
        deps.env.thresholds().batching_pause(deps.cluster.view().topology.node_indices().count())
    }

    fn memory(&self) -> atoll_protocol::directory::Memory {
        self.inner.own.lock().directory.memory
    }

    fn forget_claims(&self) {
        let deps = &self.inner.deps;
        let mut own = self.inner.own.lock();
        if own.claimed.is_some_and(|at| deps.env.mono().since(at) > CLAIM_MAX) {
            own.claimed = None;
            deps.conditions.clear(ConditionKind::ClaimedTwice, "");
        }
    }
}
