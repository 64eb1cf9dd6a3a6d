//! Table-driven tests of which node the SDK chooses for a request.

use std::time::Duration;

use crate::ids::NodeIndex;
use crate::quorum::Level;

use crate::dispatch::Condition;
use crate::dispatch::routing::Reach::{AllDcs, OwnDc};
use crate::dispatch::routing::{Candidate, Holds, Location, Reach, choose};

const NEAR: Location = Location::Other(Duration::from_millis(20), Holds::Replica);
const FAR: Location = Location::Other(Duration::from_millis(80), Holds::Replica);
const REPLICA: Location = Location::Own(Holds::Replica);
const NEIGHBOUR: Location = Location::Own(Holds::Nothing);

/// A test case: the candidate nodes, and the indices of those that may be chosen.
type Row<'a> = (&'a [(Location, Condition)], &'a [u16]);

const IDLE: Condition = Condition::Idle;
const SUSPECT: Condition = Condition::Suspect;
const AWAY: Condition = Condition::Away;
const DOWN: Condition = Condition::Down;

const fn up(millis: u64, inflight: usize) -> Condition {
    Condition::Up { rtt: Duration::from_millis(millis), inflight, burst: 0 }
}

/// A node with `inflight` requests, of which `burst` are those of an open burst.
const fn open(inflight: usize, burst: usize) -> Condition {
    Condition::Up { rtt: Duration::from_millis(1), inflight, burst }
}

/// The nodes that are chosen for at least one value of the random input.
fn choices(candidates: &[(Location, Condition)]) -> Vec<u16> {
    let candidate = |(node, &(location, condition)): (u16, &(Location, Condition))| Candidate {
        node: NodeIndex(node),
        location,
        condition,
    };
    let candidates: Vec<Candidate> = (0..).zip(candidates).map(candidate).collect();
    let numbers = (0..8u64).flat_map(|high| (0..8u64).map(move |low| high << 32 | low));
    let mut chosen: Vec<u16> =
        numbers.filter_map(|random| choose(&candidates, random)).map(|node| node.0).collect();
    chosen.sort_unstable();
    chosen.dedup();
    chosen
}

#[test]
fn better_classes_come_first() {
    let table: [Row<'_>; 12] = [
        (&[], &[]),
        (&[(NEIGHBOUR, up(1, 0)), (REPLICA, up(1, 0)), (NEAR, up(1, 0))], &[1]),
        (&[(REPLICA, up(1, 0)), (REPLICA, IDLE)], &[0]),
        (&[(REPLICA, Condition::Dialing), (REPLICA, IDLE)], &[0]),
        (&[(REPLICA, IDLE), (NEIGHBOUR, up(1, 0))], &[0]),
        (&[(REPLICA, SUSPECT), (NEIGHBOUR, up(1, 0))], &[1]),
        // A connected non-replica beats disconnected replicas, which may all have been removed from the cluster.
        (&[(REPLICA, AWAY), (REPLICA, AWAY), (NEIGHBOUR, up(1, 0))], &[2]),
        (&[(REPLICA, AWAY), (NEIGHBOUR, AWAY)], &[0]),
        (&[(REPLICA, SUSPECT), (REPLICA, DOWN)], &[0]),
        (&[(REPLICA, SUSPECT), (NEIGHBOUR, DOWN), (FAR, IDLE)], &[2]),
        (&[(FAR, up(80, 0)), (NEAR, up(20, 0)), (NEAR, DOWN)], &[1]),
        (&[(REPLICA, DOWN), (NEIGHBOUR, DOWN)], &[0]),
    ];
    for (candidates, expected) in table {
        assert_eq!(choices(candidates), expected, "{candidates:?}");
    }
}

#[test]
fn of_two_the_less_busy_wins_and_of_three_never_the_busiest() {
    assert_eq!(choices(&[(REPLICA, up(1, 5)), (REPLICA, up(1, 2))]), [1]);
    assert_eq!(choices(&[(REPLICA, up(3, 0)), (REPLICA, up(1, 1))]), [1]);
    let three = [(REPLICA, up(1, 9)), (REPLICA, up(1, 2)), (REPLICA, up(1, 3))];
    assert_eq!(choices(&three), [1, 2]);
}

#[test]
fn a_burst_stays_together_unless_its_node_is_the_busiest_without_it() {
    let table: [Row<'_>; 7] = [
        (&[(REPLICA, up(1, 0)), (REPLICA, open(15, 15)), (REPLICA, up(1, 0))], &[1]),
        (&[(REPLICA, up(1, 0)), (REPLICA, open(9, 4)), (REPLICA, up(1, 6))], &[1]),
        (&[(REPLICA, up(1, 2)), (REPLICA, open(9, 4)), (REPLICA, up(1, 2))], &[0, 2]),
        (&[(REPLICA, open(9, 4)), (REPLICA, open(9, 8)), (REPLICA, up(1, 6))], &[1]),
        // A burst stays open even if all its requests have already been answered.
        (&[(REPLICA, open(0, 3)), (REPLICA, up(1, 0))], &[0]),
        (&[(NEIGHBOUR, open(1, 1)), (REPLICA, up(1, 9))], &[1]),
        (&[(REPLICA, open(9, 4))], &[0]),
    ];
    for (candidates, expected) in table {
        assert_eq!(choices(candidates), expected, "{candidates:?}");
    }
}

#[test]
fn equals_share() {
    assert_eq!(choices(&[(REPLICA, up(1, 0)); 3]), [0, 1, 2]);
    assert_eq!(choices(&[(REPLICA, Condition::Idle); 2]), [0, 1]);
}

#[test]
fn local_levels_stay_in_their_datacenter() {
    for level in [Level::LocalOne, Level::LocalQuorum, Level::LocalQuorumPlus(1)] {
        assert_eq!(Reach::of(level), OwnDc, "{level}");
    }
    for level in [Level::One, Level::Quorum, Level::EachQuorum, Level::All] {
        assert_eq!(Reach::of(level), AllDcs, "{level}");
    }
}

#[test]
fn an_avoided_replica_is_the_last_connected_one() {
    let avoided = (REPLICA, Condition::Avoided);
    assert_eq!(choices(&[avoided, (REPLICA, up(9, 99))]), [1]);
    assert_eq!(choices(&[avoided, (REPLICA, SUSPECT), (REPLICA, IDLE), (NEAR, up(1, 0))]), [0]);
}
