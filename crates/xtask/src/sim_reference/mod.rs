//! `cargo xtask sim-reference`: generates the page that lists the simulator's invariants, promises,
//! faults and features.
//!
//! The sources of `crates/sim` are read as text, so the simulator need not be built.
//! `invariants.rs` finds the invariants, and `lists.rs` the other three lists.
//!
//! Invariants
//! - `cargo xtask tidy` fails if the page is stale, or if an invariant lacks its description.

mod invariants;
mod lists;

#[cfg(test)]
mod tests;

use std::fs;
use std::io;
use std::path::Path;
use std::process::ExitCode;

use crate::repository::Repository;
use crate::say;
use crate::source::Source;

pub(crate) use invariants::mistakes;

/// The generated page.
pub(crate) const PAGE: &str = "docs/internals/simulation-reference.md";

/// The folder of the simulator's sources.
const SOURCES: &str = "crates/sim/src/";

const INTRODUCTION: &str = "\
# Simulation reference

`cargo xtask sim-reference` generates this page from the sources of the [simulator](simulation.md). To change it, edit their doc comments.
";

/// One item of a list.
#[derive(Debug, PartialEq, Eq)]
struct Entry {
    name: String,
    /// Markdown, with one line for each paragraph.
    description: String,
}

/// The command: writes the page.
pub(crate) fn run(root: &Path) -> ExitCode {
    match write(root) {
        Ok(()) => {
            say(&format!("wrote {PAGE}"));
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("sim-reference: cannot write {PAGE}: {error}");
            ExitCode::FAILURE
        }
    }
}

fn write(root: &Path) -> io::Result<()> {
    let page = page(&Repository::read(root)?).map_err(io::Error::other)?;
    fs::write(root.join(PAGE), page)
}

/// The text of the page.
///
/// # Errors
/// When a list is empty, because its declaration has moved.
pub(crate) fn page(repository: &Repository) -> Result<String, String> {
    let sections = [
        (
            "Invariants",
            "A violation is reported under one of these names. Each links to the file that defines it.",
            invariants::entries(repository),
        ),
        (
            "Promises",
            "Invariants and seeded bugs name the [promises of the manual](../develop/consistency.md#what-is-promised) by these IDs.",
            lists::promises(repository),
        ),
        (
            "Faults",
            "These are the kinds of faults in a plan file. Each fault also has a time and a duration.",
            lists::faults(repository),
        ),
        (
            "Features",
            "`--with` takes these names. [Simulation plans](simulation-plans.md) explains how features are combined.",
            lists::features(repository),
        ),
    ];
    let mut page = INTRODUCTION.to_owned();
    for (title, introduction, entries) in sections {
        if entries.is_empty() {
            return Err(format!("{SOURCES} has no list of {}", title.to_lowercase()));
        }
        page += &format!("\n## {title}\n\n{introduction}\n\n");
        for Entry { name, description } in entries {
            page += &format!("- {name}: {}\n", description.replace('\n', "\n\n  "));
        }
    }
    Ok(page)
}

fn sources(repository: &Repository) -> impl Iterator<Item = &Source> {
    repository.sources().iter().filter(|source| source.path.starts_with(SOURCES))
}

/// The doc comment directly above line `number`, with one line for each paragraph.
fn doc_above(source: &Source, number: usize) -> String {
    let above = source.above(number, usize::MAX).map(str::trim);
    let mut lines: Vec<&str> =
        above.map_while(|line| line.strip_prefix("///")).map(str::trim).collect();
    lines.reverse();
    let paragraphs: Vec<String> =
        lines.split(|line| line.is_empty()).map(|lines| lines.join(" ")).collect();
    paragraphs.join("\n")
}

/// The string literals of a line without escaped quotes.
fn literals(line: &str) -> impl Iterator<Item = &str> {
    line.split('"').skip(1).step_by(2)
}
