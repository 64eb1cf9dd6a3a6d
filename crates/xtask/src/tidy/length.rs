//! Length budgets: files and functions of production code.

use super::Problem;
use crate::repository::Repository;
use crate::source::{Kind, Source, find_word, is_identifier, item_end};

/// Production lines of a file, comments included.
const FILE_LINES_MAX: usize = 700;

/// Lines of a function, from `fn` to its closing brace.
const FUNCTION_LINES_MAX: usize = 70;

pub(super) fn check(repository: &Repository) -> Vec<Problem> {
    let production = repository.sources().iter().filter(|source| source.kind == Kind::Production);
    production
        .flat_map(|source| check_file(source).into_iter().chain(check_functions(source)))
        .collect()
}

fn check_file(source: &Source) -> Option<Problem> {
    let count = source.production().count().saturating_sub(mutant_list_lines(source));
    (count > FILE_LINES_MAX).then(|| {
        let text = format!(
            "{count} production lines, and the limit is {FILE_LINES_MAX}: split the file by job"
        );
        Problem::new(&source.path, 1, text)
    })
}

/// The length of the file's list of mutants. It declares one enum, so it cannot be split by job.
fn mutant_list_lines(source: &Source) -> usize {
    let Some(start) = source.code.find("atoll_seeded_bug::mutants! {") else { return 0 };
    source.line_at(item_end(&source.code, start)) - source.line_at(start) + 1
}

fn check_functions(source: &Source) -> Vec<Problem> {
    let mut problems = Vec::new();
    for start in find_word(&source.code, "fn ") {
        let rest = source.code.get(start + "fn ".len()..).unwrap_or_default();
        let first = source.line_at(start);
        if !rest.starts_with(is_identifier) || source.kind_at(first) == Kind::Test {
            continue;
        }
        let count = source.line_at(item_end(&source.code, start)) - first + 1;
        if count > FUNCTION_LINES_MAX {
            let name = crate::source::identifier(rest);
            let text = format!(
                "function `{name}` has {count} lines, and the limit is {FUNCTION_LINES_MAX}: keep the switch here and \
                 move straight-line work into functions named after it"
            );
            problems.push(Problem::new(&source.path, first, text));
        }
    }
    problems
}
