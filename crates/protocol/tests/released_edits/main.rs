//! Before finalization, topology edits give byte for byte the documents of release 0.1.1 (`40105c18`).
//!
//! Ballots carry edits, not results, so any difference would split a cluster of mixed releases. If this test fails, make the
//! changed rule depend on the cluster version.
//!
//! Never record `digests.txt` from the current code. After changing `history.rs`, copy this directory into a checkout of the
//! release and run it there: the failure prints the file's new contents.

#![cfg(test)]

mod history;

/// The number of random histories to test. Each seed generates all topology edits of one cluster.
const SEEDS: u64 = 8;

#[test]
fn edits_give_the_documents_of_the_release() {
    let actual: String = (0..SEEDS).map(history::digests).collect();
    let recorded = include_str!("digests.txt");
    let first = actual.lines().zip(recorded.lines()).find(|(actual, recorded)| actual != recorded);
    assert!(actual == recorded, "first difference: {first:?}\n{actual}");
}
