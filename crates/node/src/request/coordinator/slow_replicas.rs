//! The slow replica of a datacenter: the one that answers much later than the others.
//!
//! A very slow machine is not down: it still acknowledges. It receives every write, but is the last choice for reads and as a
//! relay, and is not awaited if other replicas suffice. Once its round-trip times match its neighbours' again, it still counts as
//! slow for [`COOL_DOWN`].
//!
//! Invariant: at most one replica per datacenter is marked slow. If all have the same latency, none is.
//!
//! Source: Huang et al., "Gray Failure: The Achilles' Heel of Cloud-Scale Systems", HotOS 2017: what counts is how peers
//! see a node, compared with others.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_protocol::collections::sort;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::time::MonoTime;

use crate::cluster::state::PerReplica;
use crate::runtime::per_node::PerNode;

/// A replica is slow if its round-trip time exceeds this multiple of the next slowest one's, plus [`HICCUP`].
const TIMES: u32 = 3;

/// The margin added to the threshold for a slow replica, so that scheduling delays do not exceed it.
const HICCUP: Duration = Duration::from_millis(20);

/// How long a replica stays marked slow after its last slow round trips, since a starved machine is occasionally fast.
const COOL_DOWN: Duration = Duration::from_secs(10);

/// The timestamp that is stored for a node that was never found slow.
const NEVER: u64 = 0;

/// When each node was last found slow.
#[derive(Debug)]
pub(super) struct SlowReplicas {
    /// The time for each node, in nanoseconds of the monotonic clock, or `NEVER`.
    found: PerNode<AtomicU64>,
}

impl SlowReplicas {
    /// Creates the state for `nodes` nodes, none of which is slow.
    pub(super) fn new(nodes: usize) -> Self {
        Self { found: PerNode::new(nodes, |_| AtomicU64::new(NEVER)) }
    }

    /// The slow replicas among `nodes` at `now`. Each entry gives a node, its datacenter and, if connected, its smoothed
    /// round-trip time.
    pub(super) fn among(
        &self,
        nodes: &[(NodeIndex, DcIndex, Option<Duration>)],
        now: MonoTime,
    ) -> Vec<NodeIndex> {
        let mut dcs: PerReplica<DcIndex> = nodes.iter().map(|(_, dc, _)| *dc).collect();
        sort::ascending(&mut dcs);
        dcs.dedup();
        let slow = |dc| match slow_replica(nodes, dc) {
            Some(node) => {
                self.note(node, now);
                Some(node)
            }
            None => self.cooling_down(nodes, dc, now),
        };
        dcs.into_iter().filter_map(slow).collect()
    }

    fn note(&self, node: NodeIndex, now: MonoTime) {
        self.found[node].store(now.as_nanos().max(NEVER + 1), Ordering::Relaxed);
    }

    /// The node of `dc` that was last found slow, if that was within `COOL_DOWN`.
    fn cooling_down(
        &self,
        nodes: &[(NodeIndex, DcIndex, Option<Duration>)],
        dc: DcIndex,
        now: MonoTime,
    ) -> Option<NodeIndex> {
        let found = |node: NodeIndex| match self.found[node].load(Ordering::Relaxed) {
            NEVER => None,
            at => Some(MonoTime::from_nanos(at)),
        };
        let here = nodes.iter().filter(|(_, node_dc, _)| *node_dc == dc);
        let (at, node) = here.filter_map(|(node, ..)| Some((found(*node)?, *node))).max()?;
        (now.since(at) < COOL_DOWN).then_some(node)
    }
}

fn slow_replica(
    nodes: &[(NodeIndex, DcIndex, Option<Duration>)],
    dc: DcIndex,
) -> Option<NodeIndex> {
    let here = nodes.iter().filter(|(_, node_dc, _)| *node_dc == dc);
    let mut rtts: PerReplica<(Duration, NodeIndex)> =
        here.filter_map(|(node, _, rtt)| Some(((*rtt)?, *node))).collect();
    sort::ascending(&mut rtts);
    let [.., (next, _), (slowest, node)] = rtts.as_slice() else { return None };
    (*slowest > *next * TIMES + HICCUP).then_some(*node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_of_a_datacenter_lags_behind_its_neighbours() {
        let check = |rtts: &[(u8, u64)], wanted: &[u16]| {
            let node = |(at, &(dc, millis)): (usize, &(u8, u64))| {
                let rtt = (millis > 0).then(|| Duration::from_millis(millis));
                (NodeIndex(u16::try_from(at).unwrap()), DcIndex(dc), rtt)
            };
            let nodes: Vec<_> = rtts.iter().enumerate().map(node).collect();
            let wanted: Vec<_> = wanted.iter().copied().map(NodeIndex).collect();
            let slow_replicas = SlowReplicas::new(nodes.len());
            assert_eq!(slow_replicas.among(&nodes, MonoTime::from_nanos(7)), wanted, "{rtts:?}");
        };
        check(&[(0, 1), (0, 1), (0, 24)], &[2]);
        check(&[(0, 1), (0, 1), (0, 23)], &[]);
        check(&[(0, 400), (0, 80), (0, 82)], &[0]);
        check(&[(0, 200), (0, 80), (0, 82)], &[]);
        // A datacenter that is uniformly distant or slow has no slow replica, nor does one with a single replica.
        check(&[(0, 1), (0, 1), (1, 300), (1, 310)], &[]);
        check(&[(0, 1), (1, 900)], &[]);
        check(&[(0, 1), (0, 500), (1, 80), (1, 600)], &[1, 3]);
        // A node that is not connected has no round-trip time to compare with.
        check(&[(0, 0), (0, 500)], &[]);
        check(&[(0, 2), (0, 0), (0, 500)], &[2]);
    }

    #[test]
    fn a_slow_replica_stays_one_until_it_has_been_quick_for_a_while() {
        let slow_replicas = SlowReplicas::new(3);
        let at = |seconds| MonoTime::from_nanos(0).after(Duration::from_secs(seconds));
        let lags = |millis: [u64; 3], seconds| {
            let node = |(at, millis): (usize, &u64)| {
                let node = NodeIndex(u16::try_from(at).unwrap());
                (node, DcIndex(0), Some(Duration::from_millis(*millis)))
            };
            let nodes: Vec<_> = millis.iter().enumerate().map(node).collect();
            slow_replicas
                .among(&nodes, at(seconds))
                .into_iter()
                .map(|node| node.0)
                .collect::<Vec<_>>()
        };
        assert_eq!(lags([1, 1, 1], 0), [] as [u16; 0]);
        assert_eq!(lags([1, 1, 90], 1), [2]);
        assert_eq!(lags([1, 1, 1], 5), [2]);
        assert_eq!(lags([1, 1, 90], 8), [2], "it was too early");
        assert_eq!(lags([1, 1, 1], 17), [2]);
        assert_eq!(lags([1, 90, 1], 17), [1], "there is one of a datacenter");
        assert_eq!(lags([1, 1, 1], 26), [1]);
        assert_eq!(lags([1, 1, 1], 27), [] as [u16; 0]);
    }
}
