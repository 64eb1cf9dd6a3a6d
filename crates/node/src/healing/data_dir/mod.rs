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

mod clock;
mod features;
mod fill;
mod founding;
mod introduce;
mod memory;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::clocks::{ClockAnchor, base};
use atoll_protocol::directory::{Opinion, Origin, Progress, ServingState, Verdict, standing};
use atoll_protocol::feed::Position;
use atoll_protocol::ids::{Incarnation, Name, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::wire::Introduction;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::cluster::clocks::Clocks;
use crate::cluster::net::PeerLink;
use crate::deps::Deps;
use crate::healing::repair::Repair;
use crate::runtime::workers::{Next, Report, Worker};
use crate::store::meta::{KnownNode, OwnDirectory};
use crate::telemetry::conditions::ConditionKind;

pub use founding::FOUNDING_WAIT;
use founding::Hold;
use memory::Others;

/// Longest wait for a verdict: it is stored first, by a disk that may be busy.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Pause between two looks while the node waits for verdicts, and afterwards.
const LOOK_UNDECIDED: Duration = Duration::from_millis(50);
const LOOK_SETTLED: Duration = Duration::from_secs(5);

/// Pause between two introductions to all nodes: clocks are compared so often.
const INTRODUCE_EVERY: Duration = Duration::from_secs(30);

/// Silence after which no other process claims this node's name any more.
const CLAIM_MAX: Duration = Duration::from_secs(15);

/// A data directory as its node has found it.
#[derive(Clone, Debug)]
pub struct Opened {
    /// What is stored of it, with this start counted.
    pub directory: OwnDirectory,
    /// Whether reads are answered until the others have spoken.
    pub standing: ServingState,
    /// Where it comes from.
    pub origin: Origin,
    /// The incarnation of the last clean stop, with what was minted under it: it goes on once the directory is confirmed.
    pub resumable: Option<(Incarnation, BTreeMap<Partition, u64>)>,
    /// What was found missing, for people.
    pub lost: Option<&'static str>,
    /// What is remembered of the other nodes.
    pub known_nodes: BTreeMap<Name, KnownNode>,
}

/// The data directory of one node. Cheap to clone.
#[derive(Clone)]
pub struct Directory {
    inner: Arc<Inner>,
}

struct Inner {
    deps: Deps,
    /// Catches up with other replicas.
    repair: Repair,
    /// Random number of this process.
    boot: u64,
    started: MonoTime,
    /// Whether reads are withheld whatever the others say (`founding.rs`).
    hold: Mutex<Hold>,
    own: Mutex<Own>,
    others: Others,
    /// Held while the cluster's features are computed and published, so that an older result never replaces a newer one.
    publishing: Mutex<()>,
    clocks: Clocks,
    anchor: Mutex<ClockAnchor>,
    /// Told when a verdict has come, or another node has changed.
    changed: Notify,
}

struct Own {
    directory: OwnDirectory,
    /// `Blank` only until every other node has judged the directory. A node that loses its metadata later would take a blank
    /// directory for an emptied one, and have all nodes that were never restarted refill at once.
    origin: Origin,
    resumable: Option<(Incarnation, BTreeMap<Partition, u64>)>,
    /// When a node said last that another process claims to be this node.
    claimed: Option<MonoTime>,
}

/// Goes by what the others say of the directory, fills it if it has to be, and tells them of changes.
struct Watcher {
    directory: Directory,
    /// What the others were told last.
    told: Option<(ServingState, u64)>,

    /// When what is known of the others was last stored.
    flushed_at: MonoTime,
}

impl Worker for Watcher {
    async fn step(&mut self, _report: &Report) -> Next {
        let directory = &self.directory;
        let deps = &directory.inner.deps;
        directory.look();
        directory.store_confirmed().await;
        directory.resume().await;
        if deps.replica.standing() == ServingState::Filling {
            directory.fill().await;
        }
        let now = (deps.replica.standing(), directory.inner.own.lock().directory.generation);
        if self.told != Some(now) {
            // A node that is being filled waits for those that are complete.
            directory.introduce_again().await;
            self.told = Some(now);
        }
        directory.report_clocks();
        if deps.replica.standing() == ServingState::Undecided {
            return Next::Wait(LOOK_UNDECIDED);
        }
        if deps.env.mono().since(self.flushed_at) >= LOOK_SETTLED {
            let directory = directory.clone();
            deps.env.blocking(move || directory.flush()).await;
            self.flushed_at = deps.env.mono();
        }
        Next::Wait(LOOK_SETTLED)
    }

    async fn woken(&mut self) -> Duration {
        self.directory.inner.changed.notified().await;
        Duration::ZERO
    }
}

impl Directory {
    /// The directory that was `opened`. A new one of a lone founder waits for calls from an existing cluster.
    pub fn new(deps: &Deps, repair: Repair, boot: u64, opened: Opened) -> Self {
        if opened.origin == Origin::Blank {
            repair.note_empty_start();
        }
        let deps = deps.clone();
        let Opened { directory, standing, origin, resumable, lost, known_nodes } = opened;
        let others = Others::new(&deps.cluster, known_nodes);
        let own = Mutex::new(Own { directory, origin, resumable, claimed: None });
        let (started, changed) = (deps.env.mono(), Notify::new());
        let clocks = Clocks::default();
        let anchor = Mutex::new(ClockAnchor::new(base(deps.env.machine_wall(), started)));
        let hold = Mutex::new(Hold::at_start(&deps, directory.standing));
        let inner = Inner {
            deps,
            repair,
            boot,
            started,
            hold,
            own,
            others,
            publishing: Mutex::new(()),
            clocks,
            anchor,
            changed,
        };
        let this = Self { inner: Arc::new(inner) };
        this.inner.deps.replica.set_standing(standing);
        this.note_features();
        if let Some(lost) = lost {
            tracing::error!(
                "ALARM: {lost} of this data directory was lost or replaced; it is filled from other replicas"
            );
        }
        this.look();
        this
    }

    /// Starts the worker that goes by the others' verdicts.
    pub fn start(&self) {
        let Deps { env, workers, tasks, .. } = &self.inner.deps;
        let now = env.mono();
        let watcher = Watcher { directory: self.clone(), told: None, flushed_at: now };
        workers.start(tasks, "data-directory", watcher);
        self.update_clock();
        tasks.spawn_until_stopped("clock", self.clone().watch_clock());
        tasks.spawn_until_stopped("features", self.clone().watch_features());
    }

    /// What this node makes of another one's data directory, once that is stored. The other process is the only one that is
    /// connected as that node.
    pub async fn judge(&self, from: &PeerLink, theirs: Introduction) -> Verdict {
        let verdict = self.inner.others.judge(&self.inner.deps, self.memory(), from, theirs).await;
        if let Verdict::Outdated { .. } = verdict {
            let view = self.inner.deps.cluster.view();
            tracing::warn!(
                node = %view.label(from.peer), directory = %theirs.directory.progress.directory,
                "the node has another data directory than before, or an older copy of it: it catches up before it is read"
            );
        }
        self.note_features();
        self.inner.changed.notify_one();
        verdict
    }

    /// How far this machine's clock is from that of most nodes, in seconds; `None` while that cannot be told.
    pub fn clock_difference(&self) -> Option<f64> {
        self.inner.clocks.difference(&self.inner.deps.env)
    }

    /// Notes that another process is connected as this node.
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

    /// Stores what is known of the others by now. Blocks on disk.
    pub fn flush(&self) {
        self.inner.others.flush(&self.inner.deps);
    }

    /// Goes by what the others have said so far.
    fn look(&self) {
        let deps = &self.inner.deps;
        self.forget_claims();
        // Locked until the standing is set, so that a hold that begins now is not overwritten.
        let hold = self.inner.hold.lock();
        if hold.is_active(deps.env.mono()) {
            return;
        }
        let now = deps.replica.standing();
        let stored = self.inner.own.lock().directory.standing;
        let opinions = self.opinions();
        let is_accepted = |opinion: &Opinion| {
            matches!(opinion, Opinion::Said(Verdict::Confirmed | Verdict::Unknown))
        };
        if !opinions.is_empty() && opinions.iter().all(is_accepted) {
            self.inner.own.lock().origin = Origin::Used;
        }
        let next = standing(now, stored, &opinions);
        if next == now {
            return;
        }
        match next {
            ServingState::Filling => {
                self.tell_filling();
                tracing::warn!(
                    "other nodes know more of this node than its data directory holds: it is filled from them"
                );
            }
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
        // What is being filled is stored as such before it is filled (`fill.rs`); a crash until then is judged again.
        deps.replica.set_standing(next);
    }

    /// The verdicts of all others; a node that cannot be reached has none.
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

    /// Stores that the others know of no earlier directory: later starts need not reach another node.
    async fn store_confirmed(&self) {
        let mut directory = self.inner.own.lock().directory;
        let is_serving = self.inner.deps.replica.standing() == ServingState::Serving;
        if !is_serving || directory.standing != ServingState::Unconfirmed {
            return;
        }
        directory.standing = ServingState::Serving;
        // A full disk passes, and the next look tries again.
        if self.has_stored(move |meta| meta.store_directory(&directory)).await {
            self.inner.own.lock().directory = directory;
        }
    }

    /// Goes on under the incarnation of the last clean stop, if all nodes have confirmed that nothing came after it.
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
            // The new one does as well.
            Err(error) => tracing::warn!(%error, "the last incarnation does not go on"),
        }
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
