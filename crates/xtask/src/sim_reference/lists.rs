//! Reads the simulator's promises, faults and features, each from the item that declares them all.

use super::{Entry, doc_above, literals, sources};
use crate::repository::Repository;
use crate::source::{Line, Source, identifier};

/// The pairs of ID and text in `PROMISES`.
pub(super) fn promises(repository: &Repository) -> Vec<Entry> {
    let lines = body(repository, "const PROMISES:");
    let texts: Vec<&str> = lines.flat_map(|(_, line)| literals(line.raw)).collect();
    let (pairs, _) = texts.as_chunks();
    let entry =
        |[id, text]: &[&str; 2]| Entry { name: (*id).to_owned(), description: format!("{text}.") };
    pairs.iter().map(entry).collect()
}

/// The variants of `FaultKind`, under their names in plan files.
pub(super) fn faults(repository: &Repository) -> Vec<Entry> {
    let variants = body(repository, "pub enum FaultKind ").filter_map(|(source, line)| {
        let variant = identifier(line.code.strip_prefix("    ")?);
        (!variant.is_empty()).then(|| Entry {
            name: format!("`{}`", snake_case(variant)),
            description: doc_above(source, line.number).replace('\n', " "),
        })
    });
    variants.collect()
}

/// The rows of `features!`, in alphabetical order.
pub(super) fn features(repository: &Repository) -> Vec<Entry> {
    let rows: Vec<_> = body(repository, "features! {")
        .filter(|(_, line)| line.code.contains('='))
        .filter_map(|(source, line)| {
            let name = format!("`{}`", literals(line.raw).next()?);
            Some((identifier(line.code.trim_start()), name, doc_above(source, line.number)))
        })
        .collect();
    let mut entries = Vec::new();
    for (_, name, doc) in &rows {
        // The doc comments link to the constants of other features.
        let mut description = doc.clone();
        for (constant, name, _) in &rows {
            description = description.replace(&format!("[`{constant}`]"), name);
        }
        entries.push(Entry { name: name.clone(), description });
    }
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    entries
}

/// The indented lines below the unindented one that begins with `opening`.
fn body<'a>(
    repository: &'a Repository,
    opening: &'a str,
) -> impl Iterator<Item = (&'a Source, Line<'a>)> {
    sources(repository).flat_map(move |source| {
        let below = source.lines().skip_while(move |line| !line.raw.starts_with(opening)).skip(1);
        let inside = below.take_while(|line| line.raw.is_empty() || line.raw.starts_with(' '));
        inside.map(move |line| (source, line))
    })
}

fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}
