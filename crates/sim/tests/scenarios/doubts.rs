//! Serial keys wait for an operator after the loss of too many replicas (I85).

use atoll_sim::plan::FaultKind;
use atoll_sim::run::Drill;

use crate::builder::Scenario;

#[test]
#[ignore = "slow"]
fn two_emptied_disks_stop_a_counter_until_the_loss_is_acknowledged() {
    Scenario::nodes(3).seeds(1..=4).drill(Drill::TwoEmptiedDisks);
}

#[test]
#[ignore = "slow"]
fn a_restart_clears_no_doubt() {
    Scenario::nodes(3).seeds(1..=4).drill(Drill::RestartInDoubt);
}

#[test]
#[ignore = "slow"]
fn a_replica_in_doubt_is_not_intact() {
    Scenario::nodes(3).seeds(1..=4).drill(Drill::RefillFromReplicaInDoubt);
}

#[test]
#[ignore = "slow"]
fn a_forgotten_keyspace_is_created_again_only_with_consent() {
    Scenario::nodes(3).seeds(1..=4).drill(Drill::ForgottenKeyspace);
}

fn serial_clients(scenario: Scenario) -> Scenario {
    scenario.seeds(1..=2).adjusted(|plan| {
        (plan.workload.data.serial_clients, plan.workload.data.transaction_clients) = (3, 2)
    })
}

#[test]
#[ignore = "slow"]
fn two_of_five_disks_are_emptied_under_load() {
    serial_clients(Scenario::nodes(5).replicas(3))
        .during(2_000..3_000, FaultKind::Wipe { node: 0 })
        .during(2_000..3_000, FaultKind::Wipe { node: 1 })
        .run()
        .all_had(&["loss of serial writes acknowledged"]);
}

#[test]
#[ignore = "slow"]
fn disks_that_are_emptied_in_turn_need_no_consent() {
    serial_clients(Scenario::nodes(3))
        .lasting(20_000)
        .during(2_000..3_000, FaultKind::Wipe { node: 0 })
        .during(14_000..15_000, FaultKind::Wipe { node: 1 })
        .run()
        .none_had("loss of serial writes acknowledged");
}
