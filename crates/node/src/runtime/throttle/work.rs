//! Work time accounting: the duration of a background step with a peer, excluding network waits and throttle pauses.
//!
//! 1. When a step begins, it records this node's total wait time for that peer.
//! 2. Each request adds its network round trip to the total, and each pause adds its duration.
//! 3. The elapsed time minus the growth of the total is the step's work time, on this node and on the peer.
//!
//! Concurrent steps with the same peer also subtract each other's waits, so they underestimate their work and pause less.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;

use crate::runtime::per_node::PerNode;

/// How long this node has waited, by peer.
pub struct WorkTimes {
    waited_nanos: PerNode<AtomicU64>,
}

/// A step in progress.
#[derive(Clone, Copy, Debug)]
pub struct StepTime {
    peer: NodeIndex,
    began: MonoTime,
    waited: Duration,
}

impl WorkTimes {
    /// Creates zeroed totals for `nodes` nodes.
    pub fn new(nodes: usize) -> Self {
        Self { waited_nanos: PerNode::of_defaults(nodes) }
    }

    /// Starts timing a step with `peer`.
    pub fn begin(&self, peer: NodeIndex, now: MonoTime) -> StepTime {
        StepTime { peer, began: now, waited: self.waited(peer) }
    }

    /// Records time spent waiting for `peer`, or paused during a step with it.
    pub fn add_wait(&self, peer: NodeIndex, waited: Duration) {
        let waited = u64::try_from(waited.as_nanos()).unwrap_or(u64::MAX);
        self.waited_nanos[peer].fetch_add(waited, Ordering::Relaxed);
    }

    /// How long `step` has worked by `now`.
    pub fn worked(&self, step: StepTime, now: MonoTime) -> Duration {
        let waited = self.waited(step.peer).saturating_sub(step.waited);
        now.since(step.began).saturating_sub(waited)
    }

    fn waited(&self, peer: NodeIndex) -> Duration {
        Duration::from_nanos(self.waited_nanos[peer].load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_round_trip_nor_a_rest_is_work() {
        let (times, peer) = (WorkTimes::new(3), NodeIndex(2));
        let millis = Duration::from_millis;
        times.add_wait(peer, Duration::from_secs(7));
        let began = MonoTime::ZERO.after(Duration::from_secs(1));
        let step = times.begin(peer, began);
        let later = began.after(millis(100));
        assert_eq!(times.worked(step, later), millis(100));
        times.add_wait(peer, millis(80));
        times.add_wait(NodeIndex(1), millis(15));
        assert_eq!(times.worked(step, later), millis(20));
        times.add_wait(peer, Duration::from_secs(1));
        assert_eq!(times.worked(step, later), Duration::ZERO, "another step waited");
    }
}
