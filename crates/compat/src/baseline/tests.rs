//! The cumulative format, recording, and the checksums.

use std::fs;

use clap::ValueEnum;
use tempfile::TempDir;

use super::{Baselines, Interface, Listing, RELEASES, cumulative};

impl Baselines {
    /// Temporary baselines of flags, with one release for each of `listings`. The commits are `r1`, `r2` and so on.
    pub(crate) fn with_flags(listings: &[&str]) -> (TempDir, Self) {
        let directory = tempfile::tempdir().unwrap();
        let baselines = Self { directory: directory.path().to_owned() };
        baselines.write(RELEASES, "").unwrap();
        for (listing, number) in listings.iter().zip(1..) {
            record(&baselines, &format!("r{number}"), &[(Interface::Flags, listing)]);
        }
        (directory, baselines)
    }
}

fn record(baselines: &Baselines, commit: &str, listings: &[(Interface, &str)]) {
    let listings = listings.iter().map(|(interface, text)| (*interface, Listing::parse(text)));
    baselines.record(commit, listings.collect()).unwrap();
}

/// Each commit that has `interface`, followed by its listing.
fn released(baselines: &Baselines, interface: Interface) -> Vec<String> {
    let released = baselines.released(interface).unwrap();
    released.iter().map(|old| format!("{} {}", old.commit, old.listing)).collect()
}

fn merge(listings: &[&str]) -> String {
    let listings: Vec<_> = listings.iter().map(|text| Listing::parse(text)).collect();
    let baseline = cumulative::merge(&listings);
    for (listing, number) in listings.iter().zip(1..) {
        assert_eq!(cumulative::extract(&baseline, number), *listing, "{number} of\n{baseline}");
    }
    baseline
}

#[test]
fn marks_name_the_releases_that_differ_from_the_subject() {
    let baseline = merge(&["a\n  x\n  y\nb\n  x", "a\n  x\nb\n  x\nc", "a\n  x\n  y\nc\n  z"]);
    assert_eq!(baseline, "a\n  x\n  y @1,3-\nb @1-2\n  x\nc @2-\n  z @3-\n");
}

#[test]
fn every_history_of_a_subject_and_its_fact_is_rebuilt() {
    let states = ["", "a", "a\n  x"];
    for history in 0..3_usize.pow(5) {
        merge(&[0, 1, 2, 3, 4].map(|release| states[history / 3_usize.pow(release) % 3]));
    }
    let many: Vec<_> = (0..12).map(|release| states[release % 3]).collect();
    assert_eq!(merge(&many), "a @2-3,5-6,8-9,11-\n  x @3,6,9,12-\n");
}

#[test]
fn text_that_looks_like_a_mark_is_kept() {
    let listing = "a @2\n  x @\n  y: @property def";
    assert_eq!(merge(&[listing, listing]), "a @2 @1-\n  x @ @1-\n  y: @property def\n");
}

#[test]
fn a_new_release_changes_only_the_lines_that_it_adds_or_removes() {
    let (first, second) = ("a\n  x", "a\n  x\n  y\nb\n  x\n  y");
    let before = merge(&[first, second]);
    assert_eq!(before, "a\n  x\n  y @2-\nb @2-\n  x\n  y\n");
    assert_eq!(merge(&[first, second, second]), before);
    let after = merge(&[first, second, "a\n  x\n  y\nc\n  x"]);
    assert_eq!(after, before.replace("b @2-", "b @2") + "c @3-\n  x\n");
}

#[test]
fn recording_keeps_the_other_releases_and_their_order() {
    let (_directory, baselines) = Baselines::with_flags(&["a\n  x", "a\n  y"]);
    record(&baselines, "r3", &[(Interface::Flags, "b"), (Interface::Go, "c")]);
    assert_eq!(released(&baselines, Interface::Flags), ["r1 a\n  x\n", "r2 a\n  y\n", "r3 b\n"]);
    assert_eq!(released(&baselines, Interface::Go), ["r3 c\n"]);
    assert_eq!(released(&baselines, Interface::Rust), [""; 0]);

    record(&baselines, "r1", &[(Interface::Flags, "a\n  z"), (Interface::Go, "d")]);
    assert_eq!(released(&baselines, Interface::Flags), ["r1 a\n  z\n", "r2 a\n  y\n", "r3 b\n"]);
    assert_eq!(released(&baselines, Interface::Go), ["r1 d\n", "r3 c\n"]);
}

#[test]
fn an_edited_replaced_or_deleted_baseline_is_rejected() {
    let (directory, baselines) = Baselines::with_flags(&["a\n  x: 1\n  y"]);
    let path = directory.path().join("flags.txt");
    let outdated = fs::read_to_string(&path).unwrap();
    record(&baselines, "r2", &[(Interface::Flags, "a\n  x: 1"), (Interface::Go, "a")]);
    let text = fs::read_to_string(&path).unwrap();
    let releases = baselines.read(RELEASES).unwrap();
    let is_rejected = |expected: &str| {
        let recorded = baselines.record("r3", [(Interface::Flags, Listing::default())].into());
        for error in [baselines.released(Interface::Flags).err(), recorded.err()] {
            let error = error.unwrap().to_string();
            assert!(error.contains(expected), "{error}");
        }
        assert_eq!(baselines.read(RELEASES).unwrap(), releases);
    };
    for edited in [
        text.replace("x: 1", "x: 2"),
        text.replace("  y @1\n", ""),
        text.replace("@1", "@2"),
        baselines.read("flags.txt").unwrap(),
        String::new(),
        fs::read_to_string(directory.path().join("go.txt")).unwrap(),
    ] {
        fs::write(&path, edited).unwrap();
        is_rejected("flags.txt was edited");
    }

    // These files have a valid first line.
    fs::write(&path, outdated).unwrap();
    is_rejected("flags.txt does not match r2");
    baselines.write("flags.txt", "a\n  x: 1\n").unwrap();
    is_rejected("flags.txt does not match r1");

    fs::remove_file(path).unwrap();
    is_rejected("cannot read");
}

#[test]
fn a_release_cannot_be_removed_from_the_list() {
    let (directory, baselines) = Baselines::with_flags(&["a", "b"]);
    let path = directory.path().join(RELEASES);
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, text.split_once("2 r2").unwrap().0).unwrap();
    let error = baselines.released(Interface::Flags).err().unwrap().to_string();
    assert!(error.contains("releases.txt was edited"), "{error}");
}

#[test]
fn the_committed_baselines_match_their_checksums() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/compat/released");
    let baselines = Baselines { directory: directory.into() };
    let last = baselines.releases().unwrap().pop().unwrap().commit;
    for &interface in Interface::value_variants() {
        assert_eq!(baselines.released(interface).unwrap().last().unwrap().commit, last);
    }
}
