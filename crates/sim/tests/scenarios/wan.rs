//! Links between datacenters that are slow, full or cut. Every run also checks I37 and I38.

use std::ops::Range;

use atoll_sim::plan::{FaultKind, Healers, Mix, WanLinks};
use atoll_sim::run::Drill;

use crate::builder::Scenario;
use crate::trouble::{cut, kill, pause, stop};

const EU: &[u16] = &[0, 1, 2];
const US: &[u16] = &[3, 4, 5];

fn loaded(nodes: &[u8], slow_ms: Range<u64>) -> Scenario {
    Scenario::dcs(nodes).levels(&["LOCAL_QUORUM"]).seeds(1..=2).lasting(20_000).adjusted(|plan| {
        plan.knobs.wan = Some(WanLinks::new(150_000, 60, slow_ms));
        plan.workload.keys = 100;
    })
}

fn apart(scenario: Scenario, ms: Range<u64>, here: &[u16], there: &[u16]) -> Scenario {
    scenario.during(ms.clone(), cut(here, there)).during(ms, cut(there, here))
}

#[test]
#[ignore = "slow"]
fn each_write_crosses_once_after_a_slow_period_or_an_outage() {
    for scenario in
        [loaded(&[3, 3], 2_000..12_000), apart(loaded(&[3, 3], 0..0), 1_000..12_000, EU, US)]
    {
        let runs = scenario.run();
        runs.all_had(&["hint delivered", "lag compared with a missing write"])
            .everything_succeeded();
        for (seed, report) in &runs.reports {
            let per_write =
                report.faults["bytes on a shared link"] / report.situations["load written"];
            assert!(per_write < 8_000 * 14 / 10, "seed {seed}: {per_write} bytes");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_full_link_drains_over_quic() {
    loaded(&[2, 2], 2_000..8_000).over_quic().seeds(1..=1).run().all_had(&["load written"]);
}

#[test]
#[ignore = "slow"]
fn quorum_requests_succeed_during_a_catch_up() {
    let scenario =
        loaded(&[3, 3], 0..0).levels(&["QUORUM"]).adjusted(|plan| plan.workload.think_ms = 1_000);
    let runs = apart(scenario, 0..10_000, EU, US).run();
    let start = runs.reports[0].1.history.ops[0].start;
    runs.everything_succeeded_where(|op| op.start.since(start).as_secs() >= 15);
}

#[test]
#[ignore = "slow"]
fn one_paused_remote_node_fails_no_quorum_write() {
    Scenario::dcs(&[3, 3])
        .adjusted(|plan| {
            plan.workload.mix = Mix { get: 0, modify: 0, follow: 1, blind: 0, delete: 0 }
        })
        .during(1_000..7_000, pause(4))
        .run()
        .everything_succeeded_where(|op| op.node.0 != 4);
}

#[test]
#[ignore = "slow"]
fn the_lag_survives_restarts_and_expired_hints() {
    let scenario = || Scenario::dcs(&[1, 1]).levels(&["LOCAL_ONE"]).seeds(1..=2).lasting(16_000);
    // Restart the node while its writes are only in flight (before the connection times out), once they have become hints, or not
    // at all. Hints expire after six seconds.
    for restart in [scenario().at(3_000, kill(0)), scenario().at(6_000, stop(0)), scenario()] {
        apart(restart, 1_000..15_000, &[0], &[1])
            .run()
            .all_had(&["lag compared with a missing write"]);
    }
}

/// No clock can correct the other. After the restart, the node's clock is just past its last write.
#[test]
#[ignore = "slow"]
fn the_lag_includes_a_clock_that_was_set_back_before_a_restart() {
    for restart in [kill(0), stop(0)] {
        let scenario = Scenario::dcs(&[1, 1]).levels(&["LOCAL_ONE"]).seeds(1..=2).lasting(20_000);
        let scenario = scenario.clocks_off_by(&[0, 60_000]).adjusted(|plan| {
            plan.workload.operations = 20;
            plan.workload.think_ms = 50;
        });
        apart(scenario, 0..20_000, &[0], &[1])
            .at(13_000, FaultKind::ClockJump { node: 0, by_ms: -13_000 })
            .during(16_000..16_200, restart)
            .run()
            .all_had(&["write unreplicated for 12 s"]);
    }
}

#[test]
#[ignore = "slow"]
fn writes_take_a_detour_around_a_cut_link() {
    let scenario =
        Scenario::dcs(&[2, 2, 1]).levels(&["LOCAL_ONE"]).seeds(1..=2).lasting(20_000).adjusted(
            |plan| {
                plan.knobs.healers = Healers::Hints;
                plan.workload.operations = 100;
            },
        );
    apart(scenario, 0..20_000, &[0, 1], &[2, 3])
        .run()
        .all_had(&["hint delivered"])
        .none_had("write unreplicated for 12 s");
}

#[test]
#[ignore = "slow"]
fn large_records_travel_as_deltas_and_fall_back_to_whole_records() {
    Scenario::dcs(&[2, 2])
        .levels(&["LOCAL_QUORUM", "QUORUM"])
        .seeds(1..=2)
        .adjusted(|plan| {
            plan.workload.value_bytes = 9_000;
            plan.workload.keys = 1;
            plan.workload.think_ms = 50;
        })
        .run()
        .all_had(&["delta sent", "delta rejected"])
        .everything_succeeded();
}

/// The drill's limit on bytes per edit includes the cost of recovering from the first deltas, which are rejected. Anti-entropy is
/// off, because it sends whole records.
/// With the mutant `senders-share-delta-base`, this test violates I70.
#[test]
#[ignore = "slow"]
fn concurrent_edits_of_a_large_hash_travel_as_deltas() {
    Scenario::dcs(&[2, 2, 2])
        .seeds(1..=1)
        .adjusted(|plan| {
            plan.shape.rtt_ms = 100;
            plan.knobs.healers = Healers::Hints;
        })
        .drill(Drill::ContendedHash)
        .all_had(&["delta sent", "delta rejected"]);
}
