//! Finds the tests that ran in neither tier, from the output of both.

/// The tests that `quick` reports as ignored and `slow` did not run. Two targets can have tests of the same name, so each run
/// counts once.
pub(super) fn not_run<'a>(quick: &'a str, slow: &str) -> Vec<&'a str> {
    let mut missing: Vec<&str> =
        results(quick).filter_map(|(name, ran)| (!ran).then_some(name)).collect();
    for (name, _) in results(slow).filter(|(_, ran)| *ran) {
        if let Some(index) = missing.iter().position(|other| *other == name) {
            missing.remove(index);
        }
    }
    missing
}

/// The name of each test in `output`, and whether it ran.
pub(super) fn results(output: &str) -> impl Iterator<Item = (&str, bool)> {
    output.lines().filter_map(|line| {
        let (name, result) = line.split_once("test ")?.1.split_once(" ... ")?;
        Some((name.trim_end_matches(" - should panic"), !result.starts_with("ignored")))
    })
}
