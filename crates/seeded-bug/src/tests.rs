use crate::{ENABLED, Finder, arm, reached, seeded_bug};

#[expect(unreachable_pub, reason = "the macro is written for public modules")]
mod sample {
    crate::mutants! {
        /// The first.
        First = "first", "a report", "P1", Cluster, "one";
        /// The second.
        Second = "second", "a report", "P2", Tests("target", "filter"), "two";
    }
}

use sample::{Mutant, ROWS};

#[test]
fn one_mutant_at_a_time_is_armed_and_its_line_counted() {
    let armed = || [seeded_bug(Mutant::First), seeded_bug(Mutant::Second)];
    arm(Some("second"));
    assert_eq!((armed(), reached()), ([false, ENABLED], u64::from(ENABLED)));
    arm(None);
    assert_eq!((armed(), reached()), ([false, false], 0));
}

#[test]
fn each_mutant_has_a_row() {
    let rows: Vec<_> = ROWS.iter().map(|row| (row.name, row.finder)).collect();
    assert_eq!(rows, [("first", Finder::Cluster), ("second", Finder::Tests("target", "filter"))]);
}
