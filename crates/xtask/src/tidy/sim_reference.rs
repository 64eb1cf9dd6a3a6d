//! The simulation reference is what `cargo xtask sim-reference` writes, and describes every invariant.

use super::Problem;
use crate::repository::Repository;
use crate::sim_reference::{PAGE, mistakes, page};

pub(super) fn check(repository: &Repository) -> Vec<Problem> {
    // Repositories of tests have no such page.
    let Some(committed) = repository.text(PAGE) else { return Vec::new() };
    let mistakes = mistakes(repository).into_iter();
    let mut problems: Vec<Problem> =
        mistakes.map(|(path, line, fix)| Problem::new(path, line, fix)).collect();
    match page(repository) {
        Ok(current) if current == committed => {}
        Ok(_) => {
            let fix = "run `cargo xtask sim-reference`: this is not what it writes";
            problems.push(Problem::new(PAGE, 1, fix));
        }
        Err(error) => problems.push(Problem::new(PAGE, 1, error)),
    }
    problems
}
