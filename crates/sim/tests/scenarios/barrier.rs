//! `atoll repair sync` while replicas lag behind, are refilled or move (I45).

use crate::builder::Scenario;
use crate::trouble::{cut, wipe};

const CHECKED: &[&str] = &["sync completed", "write checked after a sync"];

fn syncing(nodes: &[u8]) -> Scenario {
    Scenario::dcs(nodes)
        .levels(&["LOCAL_QUORUM"])
        .seeds(1..=1)
        .lasting(16_000)
        .adjusted(|plan| plan.workload.data.feeds = 1)
}

fn apart(scenario: Scenario, here: &[u16], there: &[u16]) -> Scenario {
    scenario.during(0..16_000, cut(here, there)).during(0..16_000, cut(there, here))
}

#[test]
#[ignore = "slow"]
fn a_minority_of_the_source_is_not_enough() {
    apart(syncing(&[3, 1]), &[0, 3], &[1, 2]).run().all_had(CHECKED).all_had(&["sync blocked"]);
}

#[test]
#[ignore = "slow"]
fn a_minority_of_the_target_is_not_enough() {
    apart(syncing(&[1, 3]), &[0, 1], &[2, 3]).run().all_had(CHECKED).all_had(&["sync blocked"]);
}

#[test]
#[ignore = "slow"]
fn a_sync_completes_through_a_refill() {
    apart(syncing(&[3, 1]), &[0, 3], &[1, 2]).at(12_000, wipe(1)).run().all_had(CHECKED);
}

#[test]
#[ignore = "slow"]
fn a_sync_completes_through_moves() {
    syncing(&[2, 2]).nodes_join().run().all_had(CHECKED);
}
