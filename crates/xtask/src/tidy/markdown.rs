//! Markdown pages: one title each, and how their text is read.
//!
//! [`events`] parses a page, and [`anchors`] gives the names under which a page's headings can be linked.

use std::collections::BTreeSet;

use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag, TagEnd};

use super::Problem;
use crate::repository::{File, Repository};

pub(super) fn check(repository: &Repository) -> Vec<Problem> {
    pages(repository).filter_map(check_title).collect()
}

/// The Markdown files of `repository`.
pub(super) fn pages(repository: &Repository) -> impl Iterator<Item = &File> {
    repository.files().iter().filter(|file| file.path.ends_with(".md"))
}

fn check_title(page: &File) -> Option<Problem> {
    let titles: Vec<usize> = events(&page.text)
        .filter(|(_, event)| {
            matches!(event, Event::Start(Tag::Heading { level: HeadingLevel::H1, .. }))
        })
        // The parts of `SUMMARY.md` are underlined instead.
        .filter(|(offset, _)| page.text.as_bytes().get(*offset) == Some(&b'#'))
        .map(|(offset, _)| line_at(&page.text, offset))
        .collect();
    match titles.as_slice() {
        [_] => None,
        [] => Some(Problem::new(&page.path, 1, "give the page a `# ` title")),
        [_, second, ..] => Some(Problem::new(
            &page.path,
            *second,
            "a page has one `# ` title: make this a `## ` section",
        )),
    }
}

/// Parses CommonMark with tables.
pub(super) fn parser(text: &str) -> Parser<'_> {
    Parser::new_ext(text, Options::ENABLE_TABLES)
}

/// The elements of a page, with their offsets.
pub(super) fn events(text: &str) -> impl Iterator<Item = (usize, Event<'_>)> {
    parser(text).into_offset_iter().map(|(event, range)| (range.start, event))
}

/// The line of the byte at `offset`, counted from 1.
pub(super) fn line_at(text: &str, offset: usize) -> usize {
    text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1
}

/// The anchors of a page's headings, as GitHub makes them: `## What is wrong now` is `what-is-wrong-now`.
///
/// A heading that repeats an earlier one gets a number behind it, from 1.
pub(super) fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    let mut events = parser(text);
    while events.any(|event| matches!(event, Event::Start(Tag::Heading { .. }))) {
        let heading =
            events.by_ref().take_while(|event| !matches!(event, Event::End(TagEnd::Heading(_))));
        let anchor: String = heading
            .filter_map(|event| match event {
                Event::Text(text) | Event::Code(text) => Some(slug(&text)),
                _ => None,
            })
            .collect();
        let numbered = (1..).map(|number| format!("{anchor}-{number}"));
        let free = std::iter::once(anchor.clone()).chain(numbered).find(|a| !anchors.contains(a));
        anchors.extend(free);
    }
    anchors
}

/// Lower case, a hyphen for each space, and no punctuation.
fn slug(text: &str) -> String {
    let kept = text.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.flat_map(char::to_lowercase).map(|c| if c == ' ' { '-' } else { c }).collect()
}
