//! The plans in `plans/open`, which reproduce bugs that are not fixed yet.

use atoll_sim::plan::FailureFile;
use atoll_sim::run::{Trace, run};

#[test]
#[ignore = "slow"]
fn each_open_bug_still_fails_as_recorded() {
    for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/plans/open")).unwrap() {
        let path = entry.unwrap().path();
        let file = FailureFile::load(&path).unwrap();
        let found = run(&file.plan, Trace::Hash).violations;
        assert!(
            found.iter().any(|violation| file.violations[0].starts_with(violation.invariant)),
            "{} does not violate {:?}. If the bug is fixed, make the plan a regression and remove its exclusion: {found:#?}",
            path.display(),
            file.violations,
        );
    }
}
