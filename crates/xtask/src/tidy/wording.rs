//! One word for each thing: old names that have a standard term are not used again.
//!
//! Decision records keep the words of their time. The needles are joined from halves so that searches for them do not end here.

use super::Problem;
use crate::repository::Repository;

/// The beginning of an old word, in lower case, and the term that took its place.
const OLD: [(&str, &str); 12] = [
    (concat!("absol", "ve"), "reset"),
    (concat!("convi", "ct"), "mark down"),
    (concat!("err", "and"), "transfer"),
    (concat!("lagg", "ard"), "slow replica"),
    (concat!("prob", "ation"), "cool-down"),
    (concat!("rehe", "ars"), "dry run"),
    (concat!("surro", "undings"), "dependencies, or environment"),
    (concat!("testi", "mon"), "report"),
    (concat!("amn", "esty"), "grace period"),
    (concat!("me", "nd"), "repair, or fix"),
    (concat!("nob", "ody"), "no node, no replica, no client"),
    (concat!("who", "ever"), "the node, replica or client that"),
];

/// Names that released clients and scripts know: they stay.
const RELEASED: [&str; 7] = [
    concat!("SuspicionState::Convi", "cted"),
    concat!("`convi", "cted`"),
    concat!("`me", "nded`"),
    concat!("scrub.me", "nded"),
    concat!("status.me", "nded"),
    concat!("\"me", "nded\""),
    concat!("\"nob", "ody\""),
];

/// Where released names are defined or compared.
const RELEASED_LINES: [&str; 5] = [
    concat!("\"convi", "cted\""),
    concat!("Convi", "cted,"),
    concat!("me", "nded: u64"),
    concat!("me", "nded: next()"),
    concat!("found, me", "nded, gathered"),
];

pub(super) fn check(repository: &Repository) -> Vec<Problem> {
    let files = repository.files().iter().filter(|file| is_checked(&file.path));
    let lines = files.flat_map(|file| {
        file.text.lines().zip(1..).map(|(line, number)| (file.path.as_str(), number, line))
    });
    lines.flat_map(|(path, number, line)| check_line(path, number, line)).collect()
}

fn is_checked(path: &str) -> bool {
    let is_text = [".rs", ".md"].iter().any(|ending| path.ends_with(ending));
    is_text && !path.starts_with("docs/internals/decisions/")
}

fn check_line(path: &str, number: usize, line: &str) -> Vec<Problem> {
    if RELEASED_LINES.iter().any(|released| line.contains(released)) {
        return Vec::new();
    }
    let line = RELEASED.iter().fold(line.to_owned(), |line, released| line.replace(released, ""));
    let line = line.to_lowercase();
    let begins = |old: &str| {
        line.match_indices(old).any(|(at, _)| {
            line.get(..at).is_none_or(|before| !before.ends_with(char::is_alphabetic))
        })
    };
    let found = OLD.iter().filter(|(old, _)| begins(old));
    found
        .map(|(old, new)| Problem::new(path, number, format!("`{old}…` is called \"{new}\" here")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_words_are_found_and_released_names_are_not() {
        let count = |line: &str| check_line("src/a.rs", 1, line).len();
        assert_eq!(count(concat!("/// The Lagg", "ards among them.")), 1);
        assert_eq!(count(concat!("a ", "convi", "ction by testi", "mony")), 2);
        assert_eq!(count(concat!("if state == SuspicionState::Convi", "cted {")), 0);
        assert_eq!(count(concat!("\"state\": \"convi", "cted\"")), 0);
        assert_eq!(count("the verrand of a slow replica"), 0);
        assert_eq!(count(concat!("Who", "ever is_me", "nded: nob", "ody")), 3);
        assert_eq!(count(concat!("| `found`, `me", "nded` | recommended |")), 0);
    }
}
