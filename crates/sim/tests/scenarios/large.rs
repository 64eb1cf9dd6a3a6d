//! Many nodes, partitions and retired nodes.

use atoll_sim::plan::{FaultKind, Plan};
use atoll_sim::run::{run_large, run_scripted};

use crate::builder::{Runs, Scenario};
use crate::trouble::kill;

#[test]
#[ignore = "slow"]
fn traffic_per_node_grows_linearly_through_a_rack_failure_and_a_scale_out() {
    let [smaller, larger] = [18, 36].map(|nodes| {
        let (report, measurement) = run_large(&Plan::large(1, nodes, 4), &mut |_| {});
        assert_eq!(report.violations, [], "{nodes} nodes");
        Runs { reports: vec![(1, report)] }
            .all_had(&["power loss", "node marked down", "key moved to other owners"])
            .nothing_was_lost();
        measurement
    });
    let growth = smaller.growth_to(&larger);
    assert!(growth.is_within_limit(), "{smaller}\n{larger}\n{growth}");
}

#[test]
#[ignore = "slow"]
fn a_node_suspects_exactly_the_silent_third_of_its_peers() {
    let (report, measurement) = run_scripted(&Plan::large(1, 300, 4), &mut |_| {});
    assert_eq!(report.violations, [], "{measurement}");
}

#[test]
#[ignore = "slow"]
fn data_moves_while_a_node_misses_hundreds_of_retirements() {
    Scenario::nodes(3)
        .nodes_join()
        .adjusted(|plan| plan.shape.partitions = 256)
        .during(4_000..7_500, kill(2))
        .at(5_000, FaultKind::Churn { node: 0, count: 1_200 })
        .seeds(2..=2)
        .run()
        .all_had(&[
            "many nodes retired",
            "placeholders in the topology",
            "topology difference sent",
            "key moved to other owners",
        ])
        .nothing_was_lost();
}
