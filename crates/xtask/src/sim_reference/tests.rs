//! The page that small sources give, and the descriptions that are missing or repeated.

use super::{mistakes, page};
use crate::repository::{File, Repository};

const CHECKER: &str = r#"//! A checker.
//!
//! Reports
//! - `I10 inline`: Described
//!   in the header.
//! - `I11 removed`: No longer reported.

/// First
/// paragraph.
///
/// Second.
const WRAPPED: &str =
    "I9/P1 wrapped";

// "I12 in a comment"
fn check() {
    find("I10 inline", "Is no name");
    find("I10 inline", detail);
}

#[cfg(test)]
mod tests {
    const NAME: &str = "I13 in a test";
}
"#;

const LISTS: &str = r#"const PROMISES: [(&str, &str); 1] = [
    (
        "P1",
        "writes are durable",
    ),
];

pub enum FaultKind {
    /// Bits flip.
    ///
    /// Only synced ones.
    BitRot {
        /// The node.
        node: u16,
    },
}

features! {
    /// A node is sick.
    SICK = "sick", 30, [];
    /// Like [`SICK`].
    HUNG = "hung", 15, [SICK];
}
"#;

fn simulator(files: &[(&str, &str)]) -> Repository {
    let file = |(name, text): &(&str, &str)| File {
        path: format!("crates/sim/src/{name}"),
        text: (*text).into(),
    };
    Repository::new(files.iter().map(file).collect())
}

#[test]
fn the_page_lists_what_the_code_declares() {
    let repository = simulator(&[("check.rs", CHECKER), ("lists.rs", LISTS)]);
    let page = page(&repository).unwrap();
    let items: Vec<&str> = page.lines().filter(|line| line.starts_with(['-', ' '])).collect();
    let expected = [
        "- [I9/P1 wrapped](../../crates/sim/src/check.rs): First paragraph.",
        "  Second.",
        "- [I10 inline](../../crates/sim/src/check.rs): Described in the header.",
        "- P1: writes are durable.",
        "- `bit_rot`: Bits flip. Only synced ones.",
        "- `hung`: Like `sick`.",
        "- `sick`: A node is sick.",
    ];
    assert_eq!(items, expected);
    assert_eq!(mistakes(&repository), []);
}

#[test]
fn a_list_that_is_not_found_is_an_error() {
    let error = page(&simulator(&[("check.rs", CHECKER)])).unwrap_err();
    assert_eq!(error, "crates/sim/src/ has no list of promises");
}

#[test]
fn an_invariant_is_described_in_exactly_one_file() {
    let other = r#"const NEW: &str = "I14 new";
/// Again.
const AGAIN: &str = "I10 inline";
const USED: &str = "I9/P1 wrapped";
"#;
    let repository = simulator(&[("check.rs", CHECKER), ("other.rs", other)]);
    let places: Vec<_> =
        mistakes(&repository).into_iter().map(|(path, line, _)| (path, line)).collect();
    assert_eq!(places, [("crates/sim/src/other.rs", 3), ("crates/sim/src/other.rs", 1)]);
}
