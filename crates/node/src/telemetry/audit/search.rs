//! Finds the newest records that match a query.
//!
//! Clocks can step back, so every segment is read. Lines outside the wanted period are skipped without parsing them.
//!
//! Invariant: an action appears once. Lines are visited last to first, so its outcome hides its start.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;

use atoll_protocol::wire::methods::{AuditFilter, AuditPage, AuditRecord, GetAudit};
use atoll_storage::Disk;

use super::STARTED;
use super::files::{self, Stream};

/// The most unreadable files that one page names.
const PROBLEMS_MAX: usize = 4;

pub(super) struct Search {
    query: GetAudit,
    bytes_max: usize,
    bytes: usize,
    /// The newest matching records and their lengths in bytes, keyed by time and ID.
    found: BTreeMap<(String, String), (AuditRecord, usize)>,
    /// The time and ID of the newest match that did not fit in the page. Older records are skipped.
    cutoff: Option<(String, String)>,
    /// The IDs of finished actions, if the query is for unfinished ones.
    finished: BTreeSet<String>,
    problems: Vec<String>,
}

/// Searches the audit files in the data directory `disk`. Blocks on disk.
pub fn search(disk: &dyn Disk, query: GetAudit) -> AuditPage {
    Search::new(query, usize::MAX).run(disk)
}

impl Search {
    pub(super) fn new(query: GetAudit, bytes_max: usize) -> Self {
        Self {
            query,
            bytes_max,
            bytes: 0,
            found: BTreeMap::new(),
            cutoff: None,
            finished: BTreeSet::new(),
            problems: Vec::new(),
        }
    }

    pub(super) fn run(mut self, disk: &dyn Disk) -> AuditPage {
        for stream in Stream::ALL {
            match stream.segments(disk) {
                Ok(numbers) => numbers
                    .into_iter()
                    .for_each(|number| self.visit_file(disk, &stream.path(number))),
                Err(error) => self.problems.push(format!("cannot list the audit files: {error}")),
            }
        }
        self.problems.truncate(PROBLEMS_MAX);
        let mut page = AuditPage::default();
        page.records = self.found.into_values().rev().map(|(record, _)| record).collect();
        page.more = self.cutoff.is_some();
        page.problems = self.problems;
        page
    }

    fn visit_file(&mut self, disk: &dyn Disk, path: &str) {
        match files::read(disk, path).map(|bytes| self.visit(&bytes)) {
            Ok(0) => {}
            Ok(damaged) => self.problems.push(format!("damaged lines in {path}: {damaged}")),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => self.problems.push(format!("cannot read {path}: {error}")),
        }
    }

    /// Searches `lines` from last to first, and returns the number of damaged ones. An incomplete last line is ignored, because
    /// its write was never acknowledged.
    pub(super) fn visit(&mut self, lines: &[u8]) -> usize {
        let mut damaged: usize = 0;
        for line in String::from_utf8_lossy(lines).rsplit('\n').skip(1) {
            if !self.can_skip(line) {
                match serde_json::from_str(line) {
                    Ok(record) => self.add(record, line.len()),
                    Err(_) => damaged += 1,
                }
            }
        }
        damaged
    }

    fn can_skip(&self, line: &str) -> bool {
        let Some((time, rest)) =
            line.strip_prefix(r#"{"time":""#).and_then(|rest| rest.split_once('"'))
        else {
            return false;
        };
        let AuditFilter { caller, action, object, .. } = &self.query.filter;
        !self.query.covers(time)
            || self.cutoff.as_ref().is_some_and(|(cutoff, _)| time < cutoff.as_str())
            || [caller, action, object].into_iter().flatten().any(|text| !rest.contains(text))
    }

    fn add(&mut self, record: AuditRecord, length: usize) {
        if self.query.filter.outcome.as_deref() == Some(STARTED) && record.outcome != STARTED {
            self.finished.insert(record.id);
            return;
        }
        let position: (String, String) = record.position();
        if !self.query.matches(&record)
            || self.finished.contains(&record.id)
            || self.found.contains_key(&position)
            || Some(&position) <= self.cutoff.as_ref()
        {
            return;
        }
        self.bytes += length;
        self.found.insert(position, (record, length));
        while self.found.len() > 1
            && (self.found.len() > self.query.limit || self.bytes > self.bytes_max)
            && let Some((oldest, (_, length))) = self.found.pop_first()
        {
            self.bytes -= length;
            self.cutoff = Some(oldest);
        }
    }
}
