//! Outages that clients must not notice, and incidents that an operator must get out of.

use atoll_sim::plan::{DirectoryPart, FaultKind, Incident};

use crate::builder::Scenario;
use crate::trouble::kill;

#[test]
fn no_quorum_request_to_the_others_fails_when_a_datacenter_dies() {
    let dying = (6..9).fold(Scenario::dcs(&[3, 3, 3]), |scenario, node| {
        scenario.during(2_000..7_000, kill(node))
    });
    dying.seeds(1..=3).run().everything_succeeded_where(|op| op.node.0 < 6);
}

/// It took their directories, which were still in their first start, for emptied ones.
#[test]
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
fn a_lost_datacenter_is_given_up_although_it_had_most_voters() {
    Scenario::dcs(&[1, 3])
        .with(Incident::LostDc)
        .seeds(1..=4)
        .run()
        .all_had(&["voters replaced by force", "lost machines given up"]);
}

#[test]
fn an_emptied_founder_rejoins() {
    Scenario::nodes(1)
        .with(Incident::EmptiedFounder)
        .seeds(1..=4)
        .run()
        .all_had(&["emptied founder rejoined"])
        .nothing_was_lost();
}

/// It has never met that founder, and must learn from the others what it understands.
#[test]
fn a_node_that_joins_while_a_founder_is_down_answers_scans() {
    Scenario::nodes(3)
        .nodes_join()
        .during(0..8_000, kill(2))
        .seeds(4..=4)
        .run()
        .all_had(&["node that joined answered a scan"]);
}
