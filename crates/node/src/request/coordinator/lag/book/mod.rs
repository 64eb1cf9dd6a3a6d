//! What is known of writes and probes that other datacenters lack. Pure: times are arguments.
//!
//! Invariant: memory is bounded by [`GIVEN_UP_MAX`] and the number of replica sets, not by the number of writes.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use atoll_protocol::ids::{DcIndex, NodeIndex, OperationId};
use atoll_protocol::time::{MonoTime, WallTime};
use parking_lot::Mutex;

/// Time until a miss has become a hint: the writer of hints has a queue.
const HINTED_WITHIN: Duration = Duration::from_secs(1);

/// Probes without an answer that are remembered; of later ones the first is not known exactly.
const UNANSWERED_MAX: usize = 64;

/// Puts that are over and whose acknowledgement is still waited for: a second of them on a busy node, some 100 KiB.
const GIVEN_UP_MAX: usize = 1_024;

/// The book of one node.
#[derive(Debug, Default)]
pub(in crate::request::coordinator) struct LagBook {
    paths: Mutex<BTreeMap<DcIndex, Path>>,
    unstored: Mutex<Unstored>,
}

/// The replicas of some keys in one datacenter.
pub(in crate::request::coordinator) type ReplicaSet = (DcIndex, Vec<NodeIndex>);

/// What probes say of the way to a datacenter and back.
#[derive(Debug, Default)]
struct Path {
    round_trip: Option<Duration>,
    /// When the probes were sent that are younger than the last answered one.
    unanswered: VecDeque<MonoTime>,
}

/// Puts that ended before any replica of a datacenter had acknowledged them.
#[derive(Debug, Default)]
struct Unstored {
    /// One by one, since acknowledgements may be late: a round trip can be longer than the time that a client gives its put.
    late: BTreeMap<(OperationId, DcIndex), (Vec<NodeIndex>, Missed)>,
    /// Those for which there was no room, by replica set.
    summed_up: BTreeMap<ReplicaSet, Missed>,
}

/// Puts that all replicas of a set have missed: one, or several together.
#[derive(Clone, Copy, Debug)]
struct Missed {
    /// When the first of them began.
    first: WallTime,
    /// When it was given up: its hint is of then.
    first_given_up: WallTime,
    /// When the last of them was given up.
    last: WallTime,
}

impl LagBook {
    pub(super) fn probe_sent(&self, dc: DcIndex, now: MonoTime) {
        let mut paths = self.paths.lock();
        let unanswered = &mut paths.entry(dc).or_default().unanswered;
        if unanswered.len() < UNANSWERED_MAX {
            unanswered.push_back(now);
        }
    }

    /// Forgets every datacenter but `dcs`.
    pub(super) fn retain(&self, dcs: &[DcIndex]) {
        self.paths.lock().retain(|dc, _| dcs.contains(dc));
    }

    pub(super) fn probe_answered(&self, dc: DcIndex, sent: MonoTime, now: MonoTime) {
        let mut paths = self.paths.lock();
        let path = paths.entry(dc).or_default();
        path.round_trip = Some(now.since(sent));
        path.unanswered.retain(|other| *other > sent);
    }

    /// The put `id`, which began `age` ago, is over, and none of these replicas is known to store it.
    pub(in crate::request::coordinator) fn give_up(
        &self,
        id: OperationId,
        (dc, replicas): ReplicaSet,
        now: WallTime,
        age: Duration,
    ) {
        let missed = Missed { first: before(now, age), first_given_up: now, last: now };
        let mut unstored = self.unstored.lock();
        if unstored.late.len() < GIVEN_UP_MAX {
            unstored.late.insert((id, dc), (replicas, missed));
            return;
        }
        let entry = unstored.summed_up.entry((dc, replicas)).or_insert(missed);
        entry.last = entry.last.max(now);
    }

    /// The replica `from` stores the put `id` after all.
    pub(in crate::request::coordinator) fn acknowledged(&self, id: OperationId, from: NodeIndex) {
        let late = &mut self.unstored.lock().late;
        let mut of_put = late.range((id, DcIndex(0))..=(id, DcIndex(u8::MAX)));
        let found = of_put.find(|(_, (replicas, _))| replicas.contains(&from));
        if let Some(key) = found.map(|(key, _)| *key) {
            late.remove(&key);
        }
    }

    /// Forgets puts that hints have brought to one of the replicas. `oldest_hint` is of a node.
    pub(super) fn forget_delivered(
        &self,
        now: WallTime,
        oldest_hint: impl Fn(NodeIndex) -> Option<WallTime>,
    ) {
        let is_missing = |replicas: &[NodeIndex], missed: &Missed| {
            let hinted = missed.last.after(HINTED_WITHIN);
            let has_all = |node: &NodeIndex| oldest_hint(*node).is_none_or(|at| at > hinted);
            now < hinted || !replicas.iter().any(has_all)
        };
        let mut unstored = self.unstored.lock();
        unstored.late.retain(|_, (replicas, missed)| is_missing(replicas, missed));
        unstored.summed_up.retain(|(_, replicas), missed| is_missing(replicas, missed));
    }

    /// How far `dc` is behind; `oldest` is the beginning of the oldest put under way that is not stored there. `None` before the
    /// first probe.
    pub(super) fn lag(
        &self,
        dc: DcIndex,
        now: (MonoTime, WallTime),
        oldest: Option<MonoTime>,
        oldest_hint: impl Fn(NodeIndex) -> Option<WallTime>,
    ) -> Option<Duration> {
        let missed = self.oldest_missed(dc, oldest_hint).map(|since| age(since, now.1));
        let paths = self.paths.lock();
        let path = paths.get(&dc)?;
        let unanswered = path.unanswered.front().map(|sent| now.0.since(*sent));
        let under_way = oldest.map(|begun| now.0.since(begun));
        let waited =
            [path.round_trip, unanswered, under_way, missed].into_iter().flatten().max()?;
        Some(waited.saturating_sub(path.round_trip.unwrap_or_default() / 2))
    }

    /// The time of the oldest put that all its replicas in `dc` lack. Hints are delivered in their order: what is older than the
    /// oldest hint of a replica is there.
    fn oldest_missed(
        &self,
        dc: DcIndex,
        oldest_hint: impl Fn(NodeIndex) -> Option<WallTime>,
    ) -> Option<WallTime> {
        let unstored = self.unstored.lock();
        let late = unstored.late.iter().filter(|((_, of), _)| *of == dc);
        let late = late.map(|(_, (_, missed))| missed.first).min();
        let summed_up = unstored.summed_up.iter().filter(|((of, _), _)| *of == dc);
        let since = |((_, replicas), missed): (&ReplicaSet, &Missed)| {
            let furthest = replicas.iter().filter_map(|node| oldest_hint(*node)).max();
            // A hint is written when its put is given up, so that only its distance to the first one counts.
            let delivered =
                furthest.map(|hint| age(missed.first_given_up.after(HINTED_WITHIN), hint));
            missed.first.after(delivered.unwrap_or_default())
        };
        late.into_iter().chain(summed_up.map(since)).min()
    }
}

/// `age` earlier than `now`.
fn before(now: WallTime, age: Duration) -> WallTime {
    let age = u64::try_from(age.as_micros()).unwrap_or(u64::MAX);
    WallTime::from_micros(now.as_micros().saturating_sub(age))
}

fn age(since: WallTime, now: WallTime) -> Duration {
    Duration::from_micros(now.as_micros().saturating_sub(since.as_micros()))
}

#[cfg(test)]
mod tests;
