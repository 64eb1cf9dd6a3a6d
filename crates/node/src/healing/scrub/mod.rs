//! The scrub: continuously verifies all live files, and repairs damaged ones from other replicas.
//!
//! ```text
//! scrub, reads ─▶ damaged files ─▶ survey: which keys? ─▶ gather from all other replicas ─▶ new incarnation ─▶ salvage
//!                      ▲                                        │ not all answered                               │
//!                      └────────────── later ◀──────────────────┴───────── more was lost than was gathered ◀─────┘
//! ```
//!
//! 1. Files are checked one at a time, with pauses that enforce `bytes_per_second_max`. A cycle takes at least ten minutes. It
//!    follows the files that were written since its start for at most that long, so it ends under any load (`cycle.rs`).
//! 2. Files that a read or tree hashing found damaged (`replica::Suspects`) are examined immediately.
//! 3. A damaged file is repaired (`repair.rs`): its lost keys are fetched from all other replicas in every datacenter, and the
//!    engine then rewrites the affected tables without it.
//! 4. A failed repair is retried. Meanwhile reads of the damaged data keep failing, so coordinators use other replicas,
//!    and the node reports the condition `files-damaged`.
//! 5. After finalization, a table that blocks compaction or waits only for `accept-loss` is quarantined: the engine rewrites it, and
//!    records its unreadable ranges. These are then repaired by keyspace.
//!
//! Invariants
//! - No data is discarded until every other replica that is not declared lost has replied, and its records are durable locally.
//! - A read that fails with an I/O error is damage only once it is confirmed as a bad sector (`sectors.rs`).
//! - At most [`DAMAGED_FILES_MAX`] damaged files are tracked. Further ones are found again later.
//!
//! Source: Bairavasundaram et al., "An Analysis of Latent Sector Errors in Disk Drives", SIGMETRICS 2007.

mod repair;
mod sectors;
mod cycle;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::ScrubStatus;
use atoll_storage::{Engine, ScrubPosition, ScrubStep};
use parking_lot::Mutex;

use crate::cluster::state::View;
use crate::deps::Deps;
use crate::healing::data_dir::Directory;
use crate::healing::handoff::HintStore;
use crate::healing::repair::{Repair, Uncovering};
use crate::runtime::throttle::RateLimit;
use crate::runtime::workers::{Next, Report, Worker};
use cycle::Cycle;

/// The maximum number of tracked damaged files. A disk with more should be replaced.
const DAMAGED_FILES_MAX: usize = 1_024;

/// The maximum number of keyspaces that the condition names.
const NAMED_MAX: usize = 5;

/// The worker's maximum sleep time.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A cycle up to this long starts at the first file after a restart, because nodes rarely restart that often.
const SHORT_CYCLE_MAX: Duration = Duration::from_secs(3_600);

/// The scrub's dependencies.
struct Inner {
    deps: Deps,
    engine: Arc<Engine>,
    /// Fetches lost records from other replicas.
    repair: Repair,
    hints: Option<HintStore>,
    /// Knows which peers are being refilled.
    directory: Option<Directory>,
    /// The read rate limit. Zero disables scrubbing, but damage found by reads is still repaired.
    limit: RateLimit,
}

/// The scrub of one node. Cheap to clone.
#[derive(Clone)]
pub struct Scrub {
    inner: Arc<Inner>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    damaged: VecMap<String, DamagedFile>,
    status: ScrubStatus,
}

/// A damaged file that is in use or in quarantine.
struct DamagedFile {
    evidence: Evidence,
    /// When it was first reported.
    found_at: MonoTime,
    /// When the next repair attempt is due.
    due: MonoTime,
    /// The number of repair attempts so far.
    attempts: u32,
    /// The keyspaces that may have lost keys without another replica.
    alone: BTreeSet<KeyspaceId>,
    /// The keyspaces whose loss an operator has accepted.
    accepted: BTreeSet<KeyspaceId>,
    /// The bytes that the engine had written when the file first made a compaction fail.
    blocked_at: Option<u64>,
    /// Whether that compaction is urgent.
    is_blocking: bool,
    uncovering: Uncovering,
    /// The latest reason why its repair had to wait.
    obstacle: Option<String>,
}

/// The evidence that a file is damaged, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    /// A read failed. The file may have been repaired since.
    Read,
    /// A full check or a search for the file's unreadable keys confirmed the damage.
    Checked,
    /// The damage was confirmed, and is repaired as far as other replicas allow.
    Repaired,
}

impl Scrub {
    /// Starts scrubbing the files of `engine`. With a `directory`, peers that are being refilled do not count as intact replicas.
    /// Failed reads of `hints` are rechecked too.
    pub(crate) fn start(
        deps: &Deps,
        engine: Arc<Engine>,
        repair: Repair,
        limit: RateLimit,
        directory: Option<Directory>,
        hints: Option<HintStore>,
    ) -> Self {
        let now = deps.env.mono();
        let position = first_position(&engine, limit.bytes_per_second_max, deps.env.machine_wall());
        let inner = Inner { deps: deps.clone(), engine, repair, hints, directory, limit };
        let scrub = Self { inner: Arc::new(inner), state: Arc::default() };
        let cycle = Cycle::new(position, now);
        deps.workers.start(
            &deps.tasks,
            "scrub",
            Scrubber { scrub: scrub.clone(), cycle, recheck: None },
        );
        scrub
    }

    /// The scrub's progress and damage counts.
    pub fn status(&self) -> ScrubStatus {
        let state = self.state.lock();
        let certain = state.damaged.values().filter(|file| file.evidence >= Evidence::Checked);
        let alone = certain.clone().filter(|file| !file.alone.is_empty()).count();
        ScrubStatus { damaged: certain.count() as u64, unmendable: alone as u64, ..state.status }
    }

    /// Gives up the damaged data that is currently reported as having no other replica. Returns its keyspaces.
    pub(crate) fn accept_loss(&self) -> BTreeSet<Name> {
        let deps = &self.inner.deps;
        let mut state = self.state.lock();
        for (file, damaged) in
            state.damaged.iter_mut().filter(|(_, damaged)| !damaged.alone.is_empty())
        {
            tracing::warn!(file, "an operator has accepted the loss of damaged data");
            damaged.accepted.extend(&damaged.alone);
            (damaged.due, damaged.attempts) = (deps.env.mono(), 0);
        }
        state.alone_keyspaces(&deps.cluster.view())
    }

    /// Whether the manifest may record unreadable ranges, which older releases cannot read.
    fn may_quarantine(&self) -> bool {
        self.inner.deps.cluster.view().topology.cluster_version() >= ClusterVersion::V6
    }

    /// Reads or changes the state of `file`, if it is tracked.
    fn with_file<T>(&self, file: &str, access: impl FnOnce(&mut DamagedFile) -> T) -> Option<T> {
        self.state.lock().damaged.get_mut(file).map(access)
    }

    /// Records the damage that the engine knows: quarantines, and a file that blocks compaction.
    fn note_known_damage(&self) {
        let (engine, env) = (&self.inner.engine, &self.inner.deps.env);
        for file in engine.quarantines().iter().map(|known| known.file()) {
            if self.with_file(&file, |_| ()).is_none() {
                self.note(&file, Evidence::Checked, env.mono());
            }
        }
        if let Some(file) = engine.take_blocking_file() {
            self.note(&file, Evidence::Read, env.mono());
            let written = engine.statistics().written_bytes;
            self.with_file(&file, |damaged| _ = damaged.blocked_at.get_or_insert(written));
        }
        self.note_urgent_compaction();
    }

    /// Marks the files whose compaction is urgent. A quarantine makes more keys unreadable, so an idle node avoids it.
    fn note_urgent_compaction(&self) {
        let Inner { engine, deps, .. } = &*self.inner;
        let waits = |file: &DamagedFile| file.blocked_at.filter(|_| !file.is_blocking);
        if self.state.lock().damaged.values().all(|file| waits(file).is_none()) {
            return;
        }
        let (statistics, options) = (engine.statistics(), engine.options());
        let is_due =
            statistics.tables_l0 >= options.tables_l0_trigger as u64 || deps.replica.is_refusing();
        let has_grown = |since: u64| {
            statistics.written_bytes.saturating_sub(since) >= options.memtable_bytes_max
        };
        for file in self.state.lock().damaged.values_mut() {
            if waits(file).is_some_and(|since| is_due || has_grown(since)) {
                (file.is_blocking, file.due) = (true, deps.env.mono());
            }
        }
    }

    /// Checks the next file. Returns false if the engine has failed or is closed.
    async fn check_next(&self, cycle: &mut Cycle) -> bool {
        let (engine, position) = (self.inner.engine.clone(), cycle.position);
        cycle.end.get_or_insert_with(|| engine.scrub_end());
        let step =
            self.inner.deps.env.background(move || engine.scrub(position, &mut |_| {})).await;
        // The write path detects a failed engine itself, and stops the node.
        let Ok(ScrubStep { file, bytes, damages, next }) = step else { return false };
        let env = &self.inner.deps.env;
        let now = env.mono();
        cycle.next_step = now.after(self.inner.limit.pause(bytes, Duration::ZERO));
        let has_checked_all = cycle.advance(next, now, env.thresholds().scrub_cycle_min);
        {
            let status = &mut self.state.lock().status;
            status.files += u64::from(file.is_some());
            status.bytes += bytes;
            status.cycles += u64::from(has_checked_all);
        }
        let failing = self.inner.engine.failing_files();
        for damage in &damages {
            if failing.contains(&damage.file) {
                tracing::warn!(%damage, "the scrub cannot read a file");
                self.note(&damage.file, Evidence::Read, now);
            } else {
                tracing::error!(%damage, "the scrub found damage");
                self.note(&damage.file, Evidence::Checked, now);
            }
        }
        true
    }

    /// Records that `file` is damaged.
    fn note(&self, file: &str, evidence: Evidence, due: MonoTime) {
        let mut state = self.state.lock();
        if !state.damaged.contains_key(file) && state.damaged.len() >= DAMAGED_FILES_MAX {
            return;
        }
        let new = DamagedFile {
            evidence: Evidence::Read,
            found_at: self.inner.deps.env.mono(),
            due,
            attempts: 0,
            alone: BTreeSet::new(),
            accepted: BTreeSet::new(),
            blocked_at: None,
            is_blocking: false,
            uncovering: Uncovering::default(),
            obstacle: None,
        };
        let damaged = state.damaged.entry(file.to_owned()).or_insert(new);
        if evidence > damaged.evidence {
            damaged.evidence = evidence;
            state.status.found += 1;
        }
        drop(state);
        self.update_condition();
    }

    /// Raises or clears `files-damaged`.
    fn update_condition(&self) {
        let Deps { conditions, cluster, .. } = &self.inner.deps;
        let view = cluster.view();
        let detail: Option<String> =
            self.state.lock().describe_damage(&view, &view.label(cluster.own()));
        match detail {
            Some(detail) => conditions.raise(ConditionKind::FilesDamaged, "", detail),
            None => conditions.clear(ConditionKind::FilesDamaged, ""),
        }
    }

    /// The damaged file that has waited longest for its turn.
    fn next_due(&self) -> Option<(String, Evidence)> {
        let (state, now) = (self.state.lock(), self.inner.deps.env.mono());
        let due = state.damaged.iter().filter(|(_, file)| file.due <= now);
        let (name, file) = due.min_by_key(|(_, file)| file.due)?;
        Some((name.clone(), file.evidence))
    }
}

impl State {
    fn alone_keyspaces(&self, view: &View) -> BTreeSet<Name> {
        let ids = self.damaged.values().flat_map(|file| &file.alone);
        ids.filter_map(|id| Some(view.keyspaces.by_id(*id)?.name.clone())).collect()
    }

    /// The number of files with confirmed damage, and the state of the worst one.
    fn describe_damage(&self, view: &View, node: &str) -> Option<String> {
        let certain = self.damaged.iter().filter(|(_, file)| file.evidence >= Evidence::Checked);
        let count = certain.clone().count();
        let (name, file) =
            certain.max_by_key(|(_, file)| (file.obstacle.is_some(), !file.alone.is_empty()))?;
        let progress = match &file.obstacle {
            Some(reason) => format!("cannot be repaired yet: {reason}"),
            None if file.alone.is_empty() => "is being repaired from other replicas".to_owned(),
            None => "may have had keys without another replica".to_owned(),
        };
        let summary = format!("{count} damaged file(s); {name} {progress}");
        let alone: BTreeSet<Name> = self.alone_keyspaces(view);
        if alone.is_empty() {
            return Some(summary);
        }
        let mut names: Vec<_> =
            alone.iter().take(NAMED_MAX).map(|name| format!("`{name}`")).collect();
        names
            .extend((alone.len() > NAMED_MAX).then(|| format!("{} more", alone.len() - NAMED_MAX)));
        Some(format!(
            "{summary}. Run `atoll repair accept-loss {node}`, then restore these partly unreadable keyspaces from a backup: {}",
            names.join(", ")
        ))
    }
}

/// The worker that cycles through the files and repairs damaged ones.
struct Scrubber {
    scrub: Scrub,
    cycle: Cycle,
    /// When failed reads are rechecked next.
    recheck: Option<MonoTime>,
}

impl Worker for Scrubber {
    async fn step(&mut self, report: &Report) -> Next {
        let (scrub, cycle) = (&self.scrub, &mut self.cycle);
        let env = &scrub.inner.deps.env;
        for file in scrub.inner.deps.replica.suspects().take() {
            scrub.note(&file, Evidence::Read, env.mono());
        }
        scrub.recheck_reads(&mut self.recheck).await;
        scrub.note_known_damage();
        report.pending(scrub.state.lock().damaged.len() as u64);
        if let Some((file, evidence)) = scrub.next_due() {
            scrub.recheck_during(scrub.repair(&file, evidence, report), &mut self.recheck).await;
            scrub.update_condition();
            return Next::Step;
        }
        if scrub.inner.limit.bytes_per_second_max == 0 {
            return Next::Wait(POLL_INTERVAL);
        }
        let wait = cycle.next_step.since(env.mono());
        if !wait.is_zero() {
            return Next::Wait(wait.min(POLL_INTERVAL));
        }
        if scrub.check_next(cycle).await { Next::Step } else { Next::End }
    }

    async fn woken(&mut self) -> Duration {
        self.scrub.inner.deps.replica.suspects().noted().await;
        Duration::ZERO
    }
}

/// Where the scrub starts. A long cycle starts where a scrub that had always run would be at `now`, so that restarts do not keep
/// skipping the same files.
fn first_position(engine: &Engine, bytes_per_second: u64, now: WallTime) -> ScrubPosition {
    let seconds = Duration::from_micros(now.as_micros()).as_secs();
    let (position, cycle_bytes) =
        engine.scrub_position_after(u128::from(seconds) * u128::from(bytes_per_second));
    let is_short = cycle_bytes <= bytes_per_second.saturating_mul(SHORT_CYCLE_MAX.as_secs());
    if is_short { ScrubPosition::default() } else { position }
}
