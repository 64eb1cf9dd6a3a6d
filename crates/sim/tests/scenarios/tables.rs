//! Keyspaces with more than three replicas, around moves and finalization (I50).

use atoll_sim::run::Drill;

use crate::builder::Scenario;

fn cluster() -> Scenario {
    Scenario::nodes(5).replicas(3).seeds(1..=2)
}

#[test]
#[ignore = "slow"]
fn a_new_factor_needs_the_voters() {
    for cluster in [cluster(), cluster().at_version(7)] {
        cluster.drill(Drill::KeyspaceWithoutVoters).none_had("keyspace created without the voters");
    }
}

#[test]
#[ignore = "slow"]
fn finalization_keeps_the_table_of_a_keyspace_that_only_an_isolated_node_knows() {
    cluster()
        .at_version(2)
        .drill(Drill::KeyspaceDuringFinalization)
        .all_had(&["keyspace created without the voters"]);
}
