//! When a lock has been in the way for too long, and when reads need no locks.

use std::time::Duration;

use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, Lock};

/// The rounds for which an older transaction waits. An uncontended transaction holds its locks for two or three.
const OLDER_ROUNDS: u32 = 4;

/// The time of a round beside its network delay: queues and a sync at each end, on a busy node.
const ROUND_WORK: Duration = Duration::from_millis(10);

/// How much longer all other requests wait. They then assume that the driver is dead. Between regions, its keys are usable within 3 s.
const DEAD_DRIVER: Duration = Duration::from_millis(600);

/// How long a proposer lets `held` stay before it resolves that attempt. `oldest` is the first lock that waits for the key.
///
/// An older transaction waits less, which breaks deadlocks. Resolving too early costs the holder only another attempt.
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
