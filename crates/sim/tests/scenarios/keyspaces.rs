//! Administrators who create the same names on both sides of a partition (I9).

use crate::builder::Scenario;
use crate::trouble::cut;

/// The `lww` keyspace makes the cluster take its first decision, which needs all voters, before the cut.
fn apart() -> Scenario {
    Scenario::nodes(3)
        .last_write_wins()
        .seeds(1..=4)
        .new_keyspaces(3)
        .during(0..7_000, cut(&[2], &[0, 1]))
        .during(0..7_000, cut(&[0, 1], &[2]))
}

#[test]
fn only_the_side_with_the_voters_creates_a_keyspace() {
    apart().run().all_had(&["keyspace created under faults"]).none_had("keyspace defined twice");
}

#[test]
fn before_finalization_the_later_definition_is_renamed() {
    apart().at_version(7).run().all_had(&["keyspace defined twice"]);
}
