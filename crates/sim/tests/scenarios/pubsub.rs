//! Publish and subscribe across datacenters.

use atoll_sim::plan::{FaultKind, WanLinks};

use crate::builder::Scenario;
use crate::trouble::{cut, kill};

const DELIVERED: [&str; 2] =
    ["message crossed to another datacenter", "message published after healing"];

const RESENT: &str = "message crossed again";
const STALLED: &str = "message stalled between connected nodes";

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
fn a_node_that_the_relay_cannot_reach_gets_its_messages_directly() {
    two_datacenters()
        .during(1_000..7_500, cut(&[2], &[3]))
        .during(1_000..7_500, cut(&[3], &[2]))
        .run()
        .all_had(&[RESENT])
        .none_had(STALLED);
}

#[test]
#[ignore = "slow"]
fn a_dead_relay_or_recipient_stalls_no_other_node() {
    for dead in [1, 2] {
        Scenario::dcs(&[1, 3])
            .seeds(1..=1)
            .adjusted(|plan| {
                plan.workload.operations = 8;
                plan.workload.data.publish_burst = 12;
            })
            .during(1_000..7_000, kill(dead))
            .run()
            .all_had(&[RESENT])
            .none_had(STALLED);
    }
}

/// I42: a relay knew that two servers were removed, and reported them as missed. The publisher's node did not know it yet, and sent
/// each its own copy. A long round trip makes that likely.
#[test]
#[ignore = "slow"]
fn a_scale_in_repeats_no_message() {
    two_datacenters()
        .lasting(50_000)
        .adjusted(|plan| {
            plan.shape.rtt_ms = 300;
            let workload = &mut plan.workload;
            // The scale-in is requested only while the clients are running.
            (workload.operations, workload.think_ms) = (60, 4_000);
            (workload.elastic, workload.data.publish_burst) = (2, 12);
        })
        .run()
        .all_had(&["relay with a later topology missed a recipient"])
        .none_had(RESENT);
}

#[test]
#[ignore = "slow"]
fn messages_wait_for_a_slow_link_and_cross_once() {
    Scenario::dcs(&[1, 1])
        .seeds(1..=1)
        .lasting(20_000)
        .adjusted(|plan| {
            plan.workload.operations = 8;
            plan.workload.data.publish_burst = 100;
            plan.knobs.wan = Some(WanLinks::new(60_000, 10, 0..20_000));
        })
        .run()
        .all_had(&[STALLED])
        .none_had(RESENT);
}

#[test]
#[ignore = "slow"]
fn messages_arrive_during_a_rolling_upgrade() {
    two_datacenters()
        .old_node(0, None)
        .old_node(2, Some(3_000))
        .run()
        .all_had(&["node upgraded"])
        .all_had(&DELIVERED);
}
