//! Lists the seeded bugs (mutants) of all crates, and enables one in this process.

pub use atoll_seeded_bug::{Finder, Row as Candidate};

pub(super) use atoll_seeded_bug::reached;

/// The mutants of the protocol, the node, the storage engine and backups.
pub(super) fn all() -> Vec<Candidate> {
    [
        atoll_protocol::mutants::ROWS,
        atoll_node::mutants::ROWS,
        atoll_storage::mutants::ROWS,
        atoll_backup::mutants::ROWS,
    ]
    .concat()
}

/// Every mutant that is compiled in.
///
/// # Errors
/// If the build has no mutants. The message explains how to include them.
pub fn candidates() -> Result<Vec<Candidate>, String> {
    if atoll_seeded_bug::ENABLED {
        Ok(all())
    } else {
        Err("no mutant is compiled in: use `cargo xtask sim mutants`".to_owned())
    }
}

/// Enables the mutant called `name` in this process.
///
/// # Errors
/// No mutant has this name.
pub fn arm(name: &str) -> Result<(), String> {
    let names: Vec<&str> = candidates()?.iter().map(|candidate| candidate.name).collect();
    if !names.contains(&name) {
        return Err(format!("there is no mutant `{name}`; there are {}", names.join(", ")));
    }
    atoll_seeded_bug::arm(Some(name));
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn every_mutant_is_described_and_has_its_own_id() {
        let mut ids = BTreeSet::from([0]);
        for row in super::all() {
            assert!(ids.insert(atoll_seeded_bug::id_of(row.name)), "{} twice", row.name);
            assert!(row.source.contains(' '), "{}: catalogue id and report", row.name);
            assert!(row.breaks.starts_with('P'), "{}: a promise", row.name);
            let line = row.description;
            assert!(!line.is_empty() && line.len() <= 100 && !line.ends_with('.'), "{line}");
        }
    }
}
