//! Finds the simulator's invariants and their descriptions.
//!
//! An invariant is a string literal such as `"I8/P6 name"` or `"P11 name"` in the code of a
//! checker. Its description is the doc comment of the constant that holds it. An invariant without
//! a constant is described by an item in the header of one file that reports it:
//!
//! ```text
//! //! - `I11 hints are delivered`: No hint is left once all nodes have been up for a while.
//! ```

use std::collections::BTreeMap;

use super::{Entry, SOURCES, doc_above, literals, sources};
use crate::repository::Repository;
use crate::source::Source;

/// The folder that lists invariants without reporting them, below [`SOURCES`].
const EVIDENCE: &str = "batch/evidence/";

/// A place that reports an invariant.
struct Mention<'a> {
    path: &'a str,
    line: usize,
    description: Option<String>,
}

/// All described invariants, ordered by their numbers.
pub(super) fn entries(repository: &Repository) -> Vec<Entry> {
    let mut invariants: Vec<_> = mentions(repository).into_iter().collect();
    invariants.sort_by_key(|(name, _)| (name.starts_with('P'), number(name)));
    let entries = invariants.into_iter().filter_map(|(name, mentions)| {
        mentions.into_iter().find_map(|mention| {
            let name = format!("[{name}](../../{})", mention.path);
            Some(Entry { name, description: mention.description? })
        })
    });
    entries.collect()
}

/// The path, line and fix of each invariant that is not described in exactly one file.
pub(crate) fn mistakes(repository: &Repository) -> Vec<(&str, usize, String)> {
    let mistakes = mentions(repository).into_iter().filter_map(|(name, mentions)| {
        let mut described = mentions.iter().filter(|mention| mention.description.is_some());
        let Some(first) = described.next() else {
            let fix =
                format!("describe `{name}` in the doc comment of its constant, or in the header");
            return mentions.first().map(|mention| (mention.path, mention.line, fix));
        };
        let second = described.find(|mention| mention.path != first.path)?;
        Some((second.path, second.line, format!("`{name}` is already described in {}", first.path)))
    });
    mistakes.collect()
}

fn mentions(repository: &Repository) -> BTreeMap<&str, Vec<Mention<'_>>> {
    let evidence = format!("{SOURCES}{EVIDENCE}");
    let mut mentions: BTreeMap<&str, Vec<Mention<'_>>> = BTreeMap::new();
    for source in sources(repository).filter(|source| !source.path.starts_with(&evidence)) {
        for line in source.production().filter(|line| line.code.contains('"')) {
            for name in literals(line.raw).filter(|literal| number(literal).is_some()) {
                let description =
                    of_constant(source, line.number).or_else(|| in_header(source, name));
                let mention = Mention { path: &source.path, line: line.number, description };
                mentions.entry(name).or_default().push(mention);
            }
        }
    }
    mentions
}

/// The number of the invariant or promise that `name` begins with, if it is an invariant's name.
fn number(name: &str) -> Option<u32> {
    let (id, _) = name.strip_prefix(['I', 'P'])?.split_once(' ')?;
    id.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

/// The doc comment of the constant whose value is in line `number`.
fn of_constant(source: &Source, number: usize) -> Option<String> {
    // rustfmt moves a long value to a line of its own.
    let is_wrapped = source.above(number, 1).any(|line| line.ends_with("&str ="));
    Some(doc_above(source, number - usize::from(is_wrapped))).filter(|doc| !doc.is_empty())
}

fn in_header(source: &Source, name: &str) -> Option<String> {
    let opening = format!(" - `{name}`: ");
    let mut header = source.lines().map_while(|line| line.raw.strip_prefix("//!"));
    let mut lines = vec![header.find_map(|line| line.strip_prefix(&opening))?];
    lines.extend(header.map_while(|line| line.strip_prefix("   ")));
    Some(lines.join(" "))
}
