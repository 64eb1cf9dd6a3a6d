//! Deletions are not purged while an owner is away or a partition moves (I8).

use atoll_sim::plan::Incident;
use atoll_sim::run::Drill;

use crate::builder::Scenario;
use crate::trouble::cut;

/// With the mutant `purge-while-away`, this test violates "every owner has seen what is purged".
#[test]
fn an_isolated_owner_delays_a_purge() {
    Scenario::nodes(3)
        .deletes_and_purges()
        .lasting(20_000)
        .during(1_000..20_000, cut(&[0, 1], &[2]))
        .during(1_000..20_000, cut(&[2], &[0, 1]))
        .seeds(1..=4)
        .run()
        .all_had(&["cut", "deletion purged"]);
}

/// The new node copies over a slow link. With the mutant `purged-while-moving`, this test violates "every owner has seen what is
/// purged".
#[test]
#[ignore = "slow"]
fn a_new_owner_brings_no_purged_value_back() {
    let scenario = Scenario::nodes(3)
        .deletes_and_purges()
        .with(Incident::Regrouping)
        .lasting(30_000)
        .adjusted(|plan| {
            let workload = &mut plan.workload;
            (workload.topology_changes, workload.operations, workload.keys) = (1, 800, 60);
        });
    // A run ends at the first violation, and with the mutant, seed 1 violates only "a new owner brings nothing back".
    for seeds in [6..=6, 1..=5] {
        let runs = scenario.clone().seeds(seeds).run();
        runs.all_had(&["key moved to other owners", "deletion purged"]);
    }
}

/// With the mutant `new-leader-skips-count`, this test violates I59.
#[test]
#[ignore = "slow"]
fn a_new_leader_purges_what_expired_under_its_predecessor() {
    Scenario::nodes(3)
        .adjusted(|plan| plan.knobs.purge_after_ms = Some(20_000))
        .seeds(1..=2)
        .drill(Drill::NewPurgeLeaders);
}

#[test]
#[ignore = "slow"]
fn scattered_keys_need_no_round_trip_each() {
    Scenario::dcs(&[1, 1, 1])
        .adjusted(|plan| (plan.shape.rtt_ms, plan.knobs.purge_after_ms) = (300, Some(20_000)))
        .seeds(1..=2)
        .drill(Drill::PurgeBetweenRegions);
}
