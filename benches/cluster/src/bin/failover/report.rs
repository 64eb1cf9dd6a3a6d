//! Judges the reports of a row, and formats them as a Markdown table.

use std::fmt;

use rig::Report;

use crate::columns::NAMES;
use crate::lab::Fault;

/// Errors that are shown for a cell.
const ERRORS_MAX: usize = 2;

pub(crate) struct Row {
    pub(crate) fault: Fault,
    /// One for each column. Its warm-up covers the requests that may fail.
    pub(crate) cells: Vec<Report>,
    pub(crate) leases: usize,
    pub(crate) leases_lost: usize,
}

impl Row {
    pub(crate) fn header() -> String {
        format!(
            "| fault | {} | leases lost |\n|{}",
            NAMES.join(" | "),
            "---|".repeat(NAMES.len() + 2)
        )
    }

    pub(crate) fn passes(&self) -> bool {
        self.leases_lost == 0 && self.cells.iter().all(|cell| cell.failed == 0 && cell.requests > 0)
    }

    /// The latest errors of each cell.
    pub(crate) fn errors(&self) -> impl Iterator<Item = String> {
        self.cells.iter().zip(NAMES).flat_map(move |(cell, name)| {
            let latest = cell.errors.iter().rev().take(ERRORS_MAX);
            latest.map(move |error| format!("- {}, {name}: {error}", self.fault.label()))
        })
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "| {} |", self.fault.label())?;
        for Report { failed, requests, warm_up_failed, .. } in &self.cells {
            match warm_up_failed {
                0 => write!(f, " {failed}/{requests} |")?,
                earlier => write!(f, " {failed}/{requests} ({earlier} earlier) |")?,
            }
        }
        write!(f, " {}/{} |", self.leases_lost, self.leases)
    }
}
