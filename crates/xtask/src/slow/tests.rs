//! Tests of the selection of programs and parts.

use std::collections::BTreeSet;
use std::path::Path;

use super::part::EXCLUSIVE;
use super::{Part, programs, run_separately};
use crate::repository::Repository;

fn message(source: &str, executable: &str) -> String {
    let message = serde_json::json!({
        "manifest_path": "/Cargo.toml", "target": { "name": "a", "src_path": source },
        "executable": executable, "profile": { "test": true },
    });
    format!("{message}\n")
}

#[test]
fn a_later_build_replaces_only_the_same_target() {
    let built = [("lib.rs", "unit"), ("tests/a.rs", "plain"), ("tests/a.rs", "optimized")];
    let programs = programs::parse(&built.map(|(source, path)| message(source, path)).concat());
    let found = programs.iter().map(|program| program.executable.to_str().unwrap());
    assert_eq!(found.collect::<Vec<_>>(), ["unit", "optimized"]);
}

#[test]
fn a_program_that_fails_or_is_missing_fails_the_run() {
    for (executable, passes) in [("true", true), ("false", false), ("/missing", false)] {
        let program = &programs::parse(&message("lib.rs", executable))[0];
        assert_eq!(run_separately(program, &["a", "b", "c"], 2, &std::env::temp_dir()), passes);
        assert_eq!(program.list(&[]).is_ok(), passes);
    }
}

#[test]
fn only_whole_prefixes_of_black_box_tests_are_exclusive() {
    assert_eq!(Part::of("cluster", "sessions::a"), Part::Exclusive);
    assert_eq!(Part::of("cluster", "gateway::sessions::a"), Part::BlackBox);
    assert_eq!(Part::of("scenarios", "wan::a"), Part::Scenarios);
    assert_eq!(Part::of("new_crate", "wan::a"), Part::Components);
}

#[test]
fn the_modules_that_take_all_seats_are_listed_as_exclusive() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap();
    let repository = Repository::read(root).unwrap();
    let files = repository.files().iter().filter(|file| file.text.contains("Seats::all()"));
    let paths =
        files.filter_map(|file| file.path.strip_prefix("tests/cluster/")?.strip_suffix(".rs"));
    let modules = paths.map(|path| path.trim_end_matches("/mod").replace('/', "::"));
    let listed = EXCLUSIVE.map(|prefix| prefix.rsplit_once("::").unwrap().0.to_owned());
    assert_eq!(BTreeSet::from_iter(modules), BTreeSet::from(listed));
}
