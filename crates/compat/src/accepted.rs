//! Intended differences from the baselines. Each needs a reason, and must match a reported difference exactly.
//! New mutants need no entry: only the simulator uses their enums.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use crate::Result;
use crate::interface::Interface;

pub(crate) const FILE: &str = "tests/compat/accepted.toml";

#[derive(Debug, Default)]
pub(crate) struct Accepted(BTreeSet<(Interface, String)>);

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    reason: String,
    /// One per line, as the check prints them.
    differences: String,
}

impl Accepted {
    pub(crate) fn read() -> Result<Self> {
        let text =
            fs::read_to_string(FILE).map_err(|error| format!("cannot read {FILE}: {error}"))?;
        Self::parse(&text).map_err(|error| format!("{FILE}: {error}").into())
    }

    pub(crate) fn contains(&self, interface: Interface, difference: &str) -> bool {
        self.0.contains(&(interface, difference.to_owned()))
            || (interface == Interface::Rust && is_new_mutant(difference))
    }

    /// The differences that are not accepted, and the stale entries. `found` has the differences from all releases.
    pub(crate) fn problems(&self, interface: Interface, found: &BTreeSet<String>) -> Vec<String> {
        let rejected = found.iter().filter(|line| !self.contains(interface, line)).cloned();
        let stale =
            self.0.iter().filter(|(section, line)| *section == interface && !found.contains(line));
        rejected
            .chain(stale.map(|(_, line)| format!("stale, remove from {FILE}: {line}")))
            .collect()
    }

    fn parse(text: &str) -> Result<Self> {
        let mut accepted = BTreeSet::new();
        for (interface, entries) in toml::from_str::<BTreeMap<Interface, Vec<Entry>>>(text)? {
            for Entry { reason, differences } in entries {
                if differences.trim().is_empty() {
                    return Err(format!("the entry {reason:?} lists no differences").into());
                }
                for line in differences.lines().map(str::trim).filter(|line| !line.is_empty()) {
                    if reason.trim().is_empty() {
                        return Err(format!("{line:?} needs a reason").into());
                    }
                    if !accepted.insert((interface, line.to_owned())) {
                        return Err(format!("{line:?} is listed twice").into());
                    }
                }
            }
        }
        Ok(Self(accepted))
    }
}

fn is_new_mutant(difference: &str) -> bool {
    difference
        .split_once("::")
        .is_some_and(|(_, rest)| rest.starts_with("mutants::Mutant: new variant `"))
}

#[cfg(test)]
mod tests {
    use super::{Accepted, FILE, Interface};

    const ENTRY: &str = "[[rust]]\nreason = 'unused'\ndifferences = '''\n  a is missing\n'''";

    #[test]
    fn unlisted_differences_and_stale_entries_fail() {
        let accepted = Accepted::parse(ENTRY).unwrap();
        let problems = |interface, line: &str| accepted.problems(interface, &[line.into()].into());
        assert_eq!(problems(Interface::Rust, "a is missing"), [""; 0]);
        assert_eq!(problems(Interface::Flags, "a is missing"), ["a is missing"]);
        assert_eq!(
            problems(Interface::Rust, "aa is missing"),
            ["aa is missing", &format!("stale, remove from {FILE}: a is missing")]
        );
    }

    #[test]
    fn only_new_mutants_need_no_entry() {
        let accepted = Accepted::parse("").unwrap();
        let added = "atoll_node::mutants::Mutant: new variant `A`";
        assert_eq!(accepted.problems(Interface::Rust, &[added.into()].into()), [""; 0]);
        assert!(!accepted.contains(Interface::Flags, added));
        for other in [
            "atoll_node::mutants::Mutant: `A` is missing",
            "atoll_node::store::mutants::Mutant: new variant `A`",
            "atoll_protocol::wire::Feature: new variant `A`",
        ] {
            assert!(!accepted.contains(Interface::Rust, other), "{other}");
        }
    }

    #[test]
    fn invalid_entries_are_rejected() {
        for (from, to, expected) in [
            ("unused", " ", "needs a reason"),
            ("reason = 'unused'", "", "missing field `reason`"),
            ("rust", "rest", "unknown variant `rest`"),
            ("a is missing", "", "lists no differences"),
            ("a is missing", "a\na", "listed twice"),
        ] {
            let error = Accepted::parse(&ENTRY.replace(from, to)).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
