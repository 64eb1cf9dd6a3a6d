//! Publish and subscribe across datacenters.

use atoll_sim::plan::{FaultKind, Release};

use crate::builder::Scenario;
use crate::trouble::{cut, kill};

const DELIVERED: [&str; 2] =
    ["message crossed to another datacenter", "message published after healing"];

fn two_datacenters() -> Scenario {
    Scenario::dcs(&[2, 2]).seeds(1..=2).adjusted(|plan| {
        plan.workload.operations = 8;
        plan.workload.data.publish_burst = 6;
    })
}

#[test]
fn messages_keep_their_order_through_duplicates_a_relay_crash_and_a_partition() {
    let unreliable = FaultKind::Degrade {
        from: vec![0, 1, 2, 3],
        to: vec![0, 1, 2, 3],
        loss_per_mille: 10,
        duplicate_per_mille: 200,
        jitter_ms: 30,
        bytes_per_second: 0,
    };
    two_datacenters()
        .during(0..3_000, unreliable)
        .during(2_000..2_500, kill(2))
        .during(4_000..7_500, cut(&[0, 1], &[2, 3]))
        .run()
        .all_had(&["frame twice", "kill"])
        .all_had(&DELIVERED);
}

#[test]
#[ignore = "slow"]
fn an_older_node_is_left_out_until_it_is_upgraded() {
    two_datacenters()
        .old_node(0, Release::Fifth, None)
        .old_node(2, Release::Fifth, Some(3_000))
        .run()
        .all_had(&["node upgraded"])
        .all_had(&DELIVERED);
}

#[test]
#[ignore = "slow"]
fn a_node_that_cannot_relay_subscriptions_gets_them_directly() {
    two_datacenters().old_node(2, Release::Sixth, None).run().all_had(&DELIVERED);
}
