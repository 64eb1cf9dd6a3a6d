//! Outages that clients must not notice, and incidents that an operator must get out of.

use atoll_sim::plan::{DirectoryPart, FaultKind, Incident};

use crate::builder::Scenario;
use crate::trouble::kill;

/// Kills each datacenter in turn, because a quorum request tries the nearest remote datacenter first. The availability checker
/// covers the scan pages.
#[test]
#[ignore = "slow"]
fn no_quorum_request_to_the_others_fails_when_a_datacenter_dies() {
    for dead in [0..3, 3..6, 6..9] {
        let cluster = Scenario::dcs(&[3, 3, 3]).with_scans();
        let dying =
            dead.clone().fold(cluster, |scenario, node| scenario.during(1_000..8_000, kill(node)));
        dying.seeds(1..=1).run().everything_succeeded_where(|op| !dead.contains(&op.node.0));
    }
}

#[test]
#[ignore = "slow"]
fn forwarded_puts_go_around_a_replica_that_has_just_died() {
    Scenario::nodes(5)
        .replicas(3)
        .during(1_000..8_000, kill(0))
        .run()
        .all_had(&["put forwarded to a replica"])
        .nothing_was_lost();
}

/// The peers have never restarted. A node that lost its metadata must not conclude from this that their disks were emptied.
#[test]
#[ignore = "slow"]
fn a_node_that_lost_its_metadata_does_not_make_the_others_refill() {
    Scenario::nodes(3)
        .during(3_000..3_100, FaultKind::LosePart { node: 0, part: DirectoryPart::Metadata })
        .run()
        .everything_succeeded_where(|op| op.node.0 > 0);
}

#[test]
fn a_lost_node_is_given_up_without_a_spare() {
    Scenario::nodes(3)
        .with(Incident::LostNode)
        .seeds(1..=4)
        .run()
        .all_had(&["lost machines given up"])
        .nothing_was_lost();
}

#[test]
#[ignore = "slow"]
fn a_lost_datacenter_is_given_up_although_it_had_most_voters() {
    Scenario::dcs(&[1, 3])
        .with(Incident::LostDc)
        .seeds(1..=4)
        .run()
        .all_had(&["voters replaced by force", "lost machines given up"]);
}

#[test]
#[ignore = "slow"]
fn an_emptied_founder_rejoins() {
    Scenario::nodes(1)
        .with(Incident::EmptiedFounder)
        .seeds(1..=4)
        .run()
        .all_had(&["emptied founder rejoined"])
        .nothing_was_lost();
}

/// The new node has never connected to the initial node that is down.
#[test]
#[ignore = "slow"]
fn a_node_that_joins_while_a_founder_is_down_answers_scans() {
    Scenario::nodes(3)
        .at_version(1)
        .a_node_joins_late()
        .during(12_000..30_000, kill(2))
        .seeds(1..=2)
        .run()
        .all_had(&["node that joined answered a scan"]);
}
