//! The text of a baseline: the union of the listings of all releases, with a mark for the releases that had each line.
//!
//! ```text
//! atoll get
//!   --keyspace: takes a value
//!   --level default: ONE @1,3
//!   --level default: QUORUM @2,4-
//! atoll upgrade @3-
//!   status: command
//! ```
//!
//! Releases are numbered from 1. Without a mark, a subject is in all releases, and a fact in those of its subject. A range that
//! includes the last release is open, so a new release changes only the lines that it adds or removes.

use std::collections::BTreeMap;

use crate::listing::Listing;

const MARK: &str = " @";

/// The releases that have a subject, and those that have each of its facts, in ascending order.
#[derive(Default)]
struct Subject<'a> {
    releases: Vec<usize>,
    facts: BTreeMap<&'a str, Vec<usize>>,
}

/// The baseline of `listings`, which has one for each release, oldest first.
pub(super) fn merge(listings: &[Listing]) -> String {
    let mut subjects = BTreeMap::<&str, Subject<'_>>::new();
    for (listing, number) in listings.iter().zip(1..) {
        for (name, facts) in listing.subjects() {
            let subject = subjects.entry(name).or_default();
            subject.releases.push(number);
            facts.iter().for_each(|fact| subject.facts.entry(fact).or_default().push(number));
        }
    }
    let all: Vec<_> = (1..=listings.len()).collect();
    let mut text = String::new();
    let mut push = |indent: &str, line: &str, releases: &[usize], implied: &[usize]| {
        text.extend([indent, line]);
        // Only the last mark of a line counts, so an explicit one protects text that looks like a mark.
        if releases != implied || split_mark(line).is_some() {
            text.extend([MARK, &ranges(releases, listings.len())]);
        }
        text.push('\n');
    };
    for (name, subject) in &subjects {
        push("", name, &subject.releases, &all);
        for (fact, releases) in &subject.facts {
            push("  ", fact, releases, &subject.releases);
        }
    }
    text
}

/// The listing of the release `number`.
pub(super) fn extract(baseline: &str, number: usize) -> Listing {
    let mut listing = Listing::default();
    let mut subject = None;
    for line in baseline.lines() {
        let (line, ranges) = split_mark(line).unwrap_or((line, "1-"));
        let is_included = ranges.split(',').any(|range| includes(range, number));
        let fact = line.strip_prefix("  ");
        if fact.is_none() {
            subject = is_included.then_some(line);
        }
        if let Some(subject) = subject.filter(|_| is_included) {
            listing.add(subject, fact.map(str::to_owned));
        }
    }
    listing
}

/// The text and the ranges of a line that has a mark.
fn split_mark(line: &str) -> Option<(&str, &str)> {
    let is_of_range = |byte: u8| matches!(byte, b'0'..=b'9' | b'-' | b',');
    line.rsplit_once(MARK).filter(|(_, ranges)| ranges.bytes().all(is_of_range))
}

fn ranges(releases: &[usize], last: usize) -> String {
    let runs = releases.chunk_by(|earlier, later| earlier + 1 == *later);
    let ranges = runs.filter_map(|run| {
        Some(match (run.first()?, run.last()?) {
            (start, end) if *end == last => format!("{start}-"),
            (start, end) if start == end => start.to_string(),
            (start, end) => format!("{start}-{end}"),
        })
    });
    ranges.collect::<Vec<_>>().join(",")
}

fn includes(range: &str, number: usize) -> bool {
    let (start, end) = range.split_once('-').unwrap_or((range, range));
    start.parse().is_ok_and(|start: usize| start <= number)
        && (end.is_empty() || end.parse().is_ok_and(|end: usize| number <= end))
}
