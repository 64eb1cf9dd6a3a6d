//! Judges the samples, and formats them as a Markdown table.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use tokio::time::Instant;

use crate::clients::Interface;
use crate::lab::Fault;
use crate::load::Sample;

/// Requests that start within this time after the fault may fail.
const GRACE: Duration = Duration::from_secs(2);

/// Distinct errors that are shown for a cell.
const ERRORS_MAX: usize = 2;

pub(crate) struct Cell {
    failed: usize,
    total: usize,
    /// When the last failed request started, in seconds after the fault; negative if before.
    last_failure: Option<f64>,
    /// The latest distinct errors.
    errors: Vec<String>,
}

pub(crate) struct Row {
    pub(crate) fault: Fault,
    pub(crate) cells: Vec<Cell>,
    pub(crate) leases: usize,
    pub(crate) leases_lost: usize,
}

impl Cell {
    pub(crate) fn new(mut samples: Vec<Sample>, fault: Instant) -> Self {
        samples.sort_by_key(|sample| sample.started);
        let judged = samples.iter().filter(|sample| sample.started > fault + GRACE);
        let last = samples.iter().rfind(|sample| sample.error.is_some());
        let mut seen = BTreeSet::new();
        let errors = samples.iter().rev().filter_map(|sample| sample.error.as_ref());
        Self {
            failed: judged.clone().filter(|sample| sample.error.is_some()).count(),
            total: judged.count(),
            // One of the two differences saturates at zero.
            last_failure: last.map(|last| {
                (last.started - fault).as_secs_f64() - (fault - last.started).as_secs_f64()
            }),
            errors: errors.filter(|error| seen.insert(*error)).take(ERRORS_MAX).cloned().collect(),
        }
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.failed, self.total)?;
        self.last_failure.map_or(Ok(()), |seconds| write!(f, " ({seconds:+.1} s)"))
    }
}

impl Row {
    pub(crate) fn header() -> String {
        format!(
            "| fault | {} | leases lost |\n|{}",
            Interface::NAMES.join(" | "),
            "---|".repeat(Interface::NAMES.len() + 2)
        )
    }

    pub(crate) fn passes(&self) -> bool {
        self.leases_lost == 0 && self.cells.iter().all(|cell| cell.failed == 0 && cell.total > 0)
    }

    pub(crate) fn errors(&self) -> impl Iterator<Item = String> {
        self.cells.iter().zip(Interface::NAMES).flat_map(move |(cell, name)| {
            cell.errors
                .iter()
                .map(move |error| format!("- {}, {name}: {error}", self.fault.label()))
        })
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cells = Vec::from_iter(self.cells.iter().map(Cell::to_string)).join(" | ");
        write!(f, "| {} | {cells} | {}/{} |", self.fault.label(), self.leases_lost, self.leases)
    }
}
