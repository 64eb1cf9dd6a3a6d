//! Links lead somewhere: from page to page, and from sources to pages.
//!
//! 1. In every Markdown file each relative link names a file or folder of the repository, and its anchor a heading of that page.
//!    Code blocks and code spans are not read.
//! 2. In the manual (`docs/`, but for decisions), code spans such as `src/a.rs`, `src/b` or the end of a path, `b/c.rs`, name what is there.
//! 3. Comments and messages in Rust files name pages as `docs/PAGE.md` or `docs/PAGE.md#anchor`; `docs/internals/decisions/0012` will do.

use std::collections::{BTreeMap, BTreeSet};

use pulldown_cmark::{Event, LinkType, Tag};

use super::Problem;
use super::markdown::{anchors, events, line_at, pages, parser};
use crate::repository::{File, Repository};

/// Where the pages are that sources name.
const PAGES: &str = "docs/";

/// Records of decisions name the files of their time.
const DECISIONS: &str = "docs/internals/decisions/";

/// How paths of the repository begin in code spans.
const FOLDERS: [&str; 5] = ["src/", "crates/", "benches/", "loadgen/", "tests/"];

/// How Rust files end.
const SOURCE: &str = ".rs";

/// The checks' own tests name pages that do not exist.
const SELF: &str = "crates/xtask/";

pub(super) fn check(repository: &Repository) -> Vec<Problem> {
    let targets = Targets::of(repository);
    let mut problems: Vec<Problem> =
        pages(repository).flat_map(|page| check_page(page, &targets)).collect();
    let sources = repository.files().iter().filter(|file| file.path.ends_with(SOURCE));
    for source in sources.filter(|file| !file.path.starts_with(SELF)) {
        problems.extend(check_source(source, &targets));
    }
    problems
}

/// What a link may lead to.
struct Targets<'a> {
    files: BTreeSet<&'a str>,
    anchors: BTreeMap<&'a str, BTreeSet<String>>,
}

impl<'a> Targets<'a> {
    fn of(repository: &'a Repository) -> Self {
        Self {
            files: repository.files().iter().map(|file| file.path.as_str()).collect(),
            anchors: pages(repository)
                .map(|page| (page.path.as_str(), anchors(&page.text)))
                .collect(),
        }
    }

    /// Whether a file begins with `path`.
    fn has_prefix(&self, path: &str) -> bool {
        self.files.range(path..).next().is_some_and(|file| file.starts_with(path))
    }

    fn has(&self, path: &str) -> bool {
        path.is_empty() || self.files.contains(path) || self.has_prefix(&format!("{path}/"))
    }

    /// Whether `path` is there, or the end of the path of a source.
    fn has_end(&self, path: &str) -> bool {
        let is_end = |file: &&str| file.strip_suffix(path).is_some_and(|rest| rest.ends_with('/'));
        self.has(path.trim_end_matches('/'))
            || (path.ends_with(SOURCE) && self.files.iter().any(is_end))
    }

    /// Whether `anchor` is a heading of the page `path`. Lines of sources (`#L10`) are not looked at.
    fn has_anchor(&self, path: &str, anchor: &str) -> bool {
        self.anchors.get(path).is_none_or(|anchors| anchors.contains(anchor))
    }
}

fn check_page(page: &File, targets: &Targets<'_>) -> Vec<Problem> {
    let is_manual = page.path.starts_with(PAGES) && !page.path.starts_with(DECISIONS);
    let check_link = |target: &str| {
        let what = what_is_missing(&page.path, target, targets)?;
        Some(format!("the link `{target}` leads to no {what}: correct or remove it"))
    };
    let check_event = |event| match event {
        Event::Code(path) if is_manual && is_path(&path) && !targets.has_end(&path) => {
            Some(format!("there is no `{path}`: correct or remove it"))
        }
        Event::Start(
            Tag::Link { link_type: LinkType::Inline, dest_url, .. }
            | Tag::Image { link_type: LinkType::Inline, dest_url, .. },
        ) => check_link(&dest_url),
        _ => None,
    };
    let parser = parser(&page.text);
    let definitions = parser.reference_definitions().iter();
    let found: BTreeSet<(usize, String)> = definitions
        .filter_map(|(_, link)| Some((link.span.start, check_link(&link.dest)?)))
        .chain(events(&page.text).filter_map(|(offset, event)| Some((offset, check_event(event)?))))
        .collect();
    let problem = |(offset, text)| Problem::new(&page.path, line_at(&page.text, offset), text);
    found.into_iter().map(problem).collect()
}

fn what_is_missing(page: &str, target: &str, targets: &Targets<'_>) -> Option<&'static str> {
    if target.contains("://") || target.starts_with("mailto:") {
        return None;
    }
    let (path, anchor) = target.split_once('#').map_or((target, None), |(p, a)| (p, Some(a)));
    let path = if path.is_empty() { page.to_owned() } else { resolve(page, path) };
    if !targets.has(&path) {
        Some("file")
    } else if anchor.is_some_and(|anchor| !targets.has_anchor(&path, anchor)) {
        Some("heading")
    } else {
        None
    }
}

fn check_source(source: &File, targets: &Targets<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (line, number) in source.text.lines().zip(1..) {
        for (at, _) in line.match_indices(PAGES) {
            let (before, rest) = line.split_at(at);
            let is_whole = !before.ends_with(|c: char| c.is_alphanumeric() || "/._-".contains(c));
            let belongs = |c: char| c.is_ascii_alphanumeric() || "/._-#".contains(c);
            let end = rest.find(|c| !belongs(c)).unwrap_or(rest.len());
            let named = rest.get(..end).unwrap_or_default().trim_end_matches(['.', '-']);
            let (path, anchor) = named.split_once('#').unwrap_or((named, ""));
            let leads =
                targets.has_prefix(path) && (anchor.is_empty() || targets.has_anchor(path, anchor));
            if is_whole && !leads {
                let text = format!("`{named}` is no page or heading: correct or remove it");
                problems.push(Problem::new(&source.path, number, text));
            }
        }
    }
    problems
}

/// Whether a code span is the path of one file or folder.
fn is_path(span: &str) -> bool {
    let begins = FOLDERS.iter().any(|folder| span.starts_with(folder));
    (begins || span.ends_with(SOURCE)) && !span.contains([' ', '*', '{'])
}

/// The path that the relative `path` names from `page`.
fn resolve(page: &str, path: &str) -> String {
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
        if part == ".." {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    parts.join("/")
}
