//! Partial network failures.

use crate::builder::Scenario;
use crate::trouble::cut;

/// P3: one direction between two nodes is cut; each still hears the third, and two of three are a quorum. No
/// client notices, whichever node coordinates.
#[test]
fn a_one_way_partition_stops_no_client() {
    Scenario::nodes(3)
        .during(1_000..6_000, cut(&[0], &[1]))
        .run()
        .all_had(&["frame into a cut"])
        .everything_succeeded()
        .nothing_was_lost();
}

/// P2, P7: `LOCAL_QUORUM` uses only the client's datacenter, so both sides stay available while the WAN is cut. They converge
/// afterwards, and concurrent writes become siblings.
#[test]
#[ignore = "slow"]
fn local_quorum_goes_on_without_the_wan() {
    let (here, there) = (&[0, 1, 2], &[3, 4, 5]);
    Scenario::dcs(&[3, 3])
        .levels(&["LOCAL_QUORUM"])
        .during(1_000..6_000, cut(here, there))
        .during(1_000..6_000, cut(there, here))
        .run()
        .all_had(&["frame into a cut", "siblings read"])
        .everything_succeeded()
        .nothing_was_lost();
}

/// P3, P9: all messages from one replica to another are lost. After a short wait, a read queries the third replica and cancels
/// its request to the silent one. Clients are unaffected.
#[test]
#[ignore = "slow"]
fn reads_go_around_a_replica_that_does_not_answer() {
    Scenario::nodes(3)
        .during(1_000..3_000, cut(&[2], &[1]))
        .during(4_000..6_000, cut(&[0], &[1]))
        .run()
        .all_had(&["frame into a cut", "speculative read won", "read cancelled"])
        .everything_succeeded()
        .nothing_was_lost();
}

/// P4: with the WAN cut, a session that switches datacenters is refused rather than given stale data. All replies are monotonic.
#[test]
#[ignore = "slow"]
fn sessions_that_move_go_forward_or_are_refused() {
    let (here, there) = (&[0, 1, 2], &[3, 4, 5]);
    Scenario::dcs(&[3, 3])
        .levels(&["LOCAL_QUORUM"])
        .in_sessions()
        .during(1_000..4_000, cut(here, there))
        .during(1_000..4_000, cut(there, here))
        .run()
        .all_had(&["frame into a cut", "session refused to go back"])
        .everything_succeeded_where(|op| !op.in_session)
        .nothing_was_lost();
}

/// I35 and I23: Redis clients write on both sides of a partition, and their deletions are purged after it.
#[test]
#[ignore = "slow"]
fn redis_databases_survive_a_partition() {
    for serial_clients in [0, 5] {
        Scenario::dcs(&[2, 1])
            .deletes_and_purges()
            .with_redis(serial_clients)
            .during(1_000..5_000, cut(&[0, 1], &[2]))
            .during(1_000..5_000, cut(&[2], &[0, 1]))
            .run()
            .all_had(&["cut", "Redis request decided"]);
    }
}

/// I53: native deletes race with changes of expiry in two datacenters, and are purged.
#[test]
#[ignore = "slow"]
fn a_native_delete_removes_exactly_what_it_saw() {
    Scenario::dcs(&[2, 1])
        .deletes_and_purges()
        .with_redis(0)
        .run()
        .all_had(&["delete beside a change of expiry"]);
}
