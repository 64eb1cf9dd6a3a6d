//! Who waits for a lock and for how long, what a driver tells gets, and when reads need no locks.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, Holder, Lock, RoundId};

/// The rounds for which an older transaction waits. An uncontended transaction holds its locks for two or three.
const OLDER_ROUNDS: u32 = 4;

/// The time of a round beside its network delay: queues and a sync at each end, on a busy node.
const ROUND_WORK: Duration = Duration::from_millis(10);

/// How much longer all other requests wait. They then assume that the driver is dead. Between regions, its keys are usable within 3 s.
const DEAD_DRIVER: Duration = Duration::from_millis(600);

/// When a linearizable get of a locked key takes effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ReadAt {
    /// After the transaction, unless that cannot write the key. Scans and feeds need this, because they may not look at the key again.
    #[default]
    Outcome,
    /// Before the transaction, unless its decision is already on its way.
    Once,
}

/// What a driver knows about a key that shows its lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum KeyStatus {
    /// The attempt has committed this cell.
    Written(Cell),
    /// This round has taken the lock, and the attempt has not replaced the cell under it.
    Kept(RoundId),
    /// It will know soon.
    Working,
    /// It cannot tell.
    Unknown,
}

impl Holder {
    /// Whether this attempt's lock waits in the queue of a key that `held` has locked. Otherwise it fails at once.
    ///
    /// No cycle can form: the earlier groups of one driver have stopped locking, and of two that wait, only the older one does.
    pub fn waits_for(self, held: Self) -> bool {
        let is_older = self.lock < held.lock || seeded_bug(Mutant::WaitingGroupsDeadlock);
        self.driver.is_none()
            || self.driver == held.driver
            || self.waits && (!held.waits || is_older)
    }
}

/// How long a node lets `held` stay before it resolves that attempt, if its driver is silent or the lock names none. `oldest` is the
/// first lock that waits for the key.
///
/// An older transaction waits less, which breaks deadlocks before cluster version 8. Resolving too early costs the holder only another attempt.
pub fn patience(held: Lock, oldest: Option<Lock>, round_trip: Duration) -> Duration {
    let is_older = oldest.is_some_and(|oldest| oldest.id < held.id);
    (round_trip + ROUND_WORK) * OLDER_ROUNDS + if is_older { Duration::ZERO } else { DEAD_DRIVER }
}

/// Whether two linearizable reads of the same keys show a state that existed between them. `second` must have begun after all of
/// `first` had ended, and no purge may fit between them. A missing record is `None`.
///
/// Whole cells are compared: an expiry keeps the version, and a tombstone shows that a key was created and deleted meanwhile.
pub fn is_snapshot(first: &[Option<Cell>], second: &[Option<Cell>]) -> bool {
    let is_same = |(first, second): (&Option<Cell>, &Option<Cell>)| {
        let timestamps = [first, second].map(|cell| cell.as_ref().map(|cell| cell.timestamp));
        let are_missing = [first, second].into_iter().flatten().all(|cell| cell.body.is_deletion());
        first == second
            || are_missing && seeded_bug(Mutant::CollectIgnoresDeletions)
            || timestamps[0] == timestamps[1] && seeded_bug(Mutant::CollectIgnoresExpiry)
    };
    first.iter().zip(second).all(is_same) || seeded_bug(Mutant::OneCollect)
}
