//! Cursors across rollbacks, crashes and refills (I55).

use atoll_sim::run::Drill;

use crate::builder::Scenario;
use crate::trouble::{restore, wipe};

#[test]
#[ignore = "slow"]
fn cursors_expire_after_a_rollback_of_the_cluster() {
    Scenario::nodes(3).seeds(1..=6).drill(Drill::ClusterRollback);
}

#[test]
#[ignore = "slow"]
fn cursors_expire_after_a_rollback_with_periodic_durability() {
    Scenario::nodes(4).replicas(3).sync_every(100).seeds(1..=4).drill(Drill::ClusterRollback);
}

#[test]
#[ignore = "slow"]
fn cursors_survive_the_refill_of_one_node_at_a_time() {
    Scenario::nodes(3)
        .adjusted(|plan| plan.workload.data.feeds = 2)
        .lasting(12_000)
        .during(1_000..4_000, restore(0))
        .at(9_000, wipe(1))
        .seeds(1..=2)
        .run()
        .all_had(&["older copy restored", "feed pass completed"])
        .none_had("feed cursor expired");
}
