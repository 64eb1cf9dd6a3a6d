//! The report of an import: what was copied, and what is missing.

use std::collections::BTreeSet;

use serde::Serialize;

use crate::cli::exit::Error;
use crate::cli::output::{Console, ReportFormat, counted, escape};

#[derive(Default, Serialize)]
pub(super) struct Totals {
    pub(super) copied: u64,
    /// Atoll has them already.
    pub(super) kept: u64,
    /// Deleted or expired during the import.
    pub(super) gone: u64,
    skipped: Vec<Skipped>,
    /// Hashes whose fields have TTLs in the source.
    field_ttls_dropped: BTreeSet<String>,
    /// Reasons why data may be missing that is not listed by key.
    pub(super) problems: BTreeSet<String>,
    /// Servers that were scanned to the end.
    pub(super) shards: u64,
    pub(super) complete: bool,
}

#[derive(Serialize)]
struct Skipped {
    key: String,
    reason: String,
}

impl Totals {
    pub(super) fn skip(&mut self, key: &[u8], reason: impl ToString) {
        self.skipped.push(Skipped { key: key_text(key), reason: reason.to_string() });
    }

    pub(super) fn drop_field_ttls(&mut self, key: &[u8]) {
        self.field_ttls_dropped.insert(key_text(key));
    }

    pub(super) fn keys(&self) -> u64 {
        self.copied + self.kept + self.gone + self.skipped.len() as u64
    }

    pub(super) fn check_complete(&self) -> Result<(), Error> {
        if !self.problems.is_empty() {
            return Err(Error::usage(
                "the import is incomplete",
                "correct the listed problems, and repeat the import",
            ));
        }
        let mut losses = Vec::new();
        let mut fixes = Vec::new();
        if let count @ 1.. = self.skipped.len() {
            losses
                .push(format!("{} could not be imported; all others were", counted(count, "key")));
            fixes.push("see the reason beside each key".to_owned());
        }
        if let count @ 1.. = self.field_ttls_dropped.len() {
            losses.push(format!("the field TTLs of {} were not copied", counted(count, "key")));
            fixes.push(
                "hash fields do not expire in Atoll; delete them, or set a TTL on the whole key"
                    .to_owned(),
            );
        }
        if losses.is_empty() {
            Ok(())
        } else {
            Err(Error::Usage { what: losses.join("; "), fixes })
        }
    }

    pub(super) fn print(&self, format: ReportFormat, console: &mut Console) -> Result<(), Error> {
        if format == ReportFormat::Json {
            return console.json(self);
        }
        for Skipped { key, reason } in &self.skipped {
            console.data(format!("skipped `{key}`: {reason}"))?;
        }
        for key in &self.field_ttls_dropped {
            console.data(format!("dropped the field TTLs of `{}`", escape(key)))?;
        }
        for problem in &self.problems {
            console.data(format!("incomplete: {}", escape(problem)))?;
        }
        if self.kept > 0 {
            console.data(format!(
                "kept {} that Atoll already had; --replace overwrites them",
                counted(self.kept, "key")
            ))?;
        }
        console.data(format!(
            "copied {}; {} expired or were deleted meanwhile",
            counted(self.copied, "key"),
            self.gone
        ))
    }
}

fn key_text(key: &[u8]) -> String {
    str::from_utf8(key).map_or_else(|_| key.escape_ascii().to_string(), str::to_owned)
}
