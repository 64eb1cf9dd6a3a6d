//! Writes the rows of `atoll export` as JSON Lines or CSV.

use std::io::{self, Write};

use crate::row::ExpiringValue;

mod file;
mod row;
mod typed;

pub use file::AtomicFile;
use row::ExportedRow;
pub(crate) use row::{REST, Rest};
pub(crate) use typed::flags_of;
pub use typed::readable;

/// An output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExportFormat {
    /// One JSON object per line.
    Jsonl,
    /// CSV with a header.
    Csv,
    /// CSV with an apostrophe before each cell that a spreadsheet would run as a formula.
    EscapedCsv,
}

/// Formats and counts rows.
#[derive(Debug)]
pub struct Exporter {
    format: ExportFormat,
    sorts_siblings: bool,
    rows: u64,
    formulas: u64,
    /// Collects the many short writes of a JSON row.
    line: Vec<u8>,
}

impl Exporter {
    /// An exporter that has written nothing.
    pub fn new(format: ExportFormat) -> Self {
        Self { format, sorts_siblings: true, rows: 0, formulas: 0, line: Vec::new() }
    }

    /// Writes siblings in the given order instead of sorting them.
    #[must_use]
    pub fn keeping_order(self) -> Self {
        Self { sorts_siblings: false, ..self }
    }

    /// What a file starts with.
    pub fn header(&self) -> &'static [u8] {
        if self.format == ExportFormat::Jsonl { b"" } else { b"key,value,atoll\n" }
    }

    /// Writes the row of a key. A key without values has none.
    ///
    /// # Errors
    /// Those of `out`.
    pub fn write(
        &mut self,
        out: &mut dyn Write,
        key: &[u8],
        mut values: Vec<ExpiringValue>,
    ) -> io::Result<()> {
        if self.sorts_siblings {
            values.sort();
        }
        let Some(mut row) = ExportedRow::of(key, &values) else { return Ok(()) };
        self.rows += 1;
        if self.format == ExportFormat::Jsonl {
            self.line.clear();
            serde_json::to_writer(&mut self.line, &row)?;
            self.line.push(b'\n');
            return out.write_all(&self.line);
        }
        if self.format == ExportFormat::EscapedCsv {
            row.escape(is_formula);
        }
        self.formulas += u64::from(is_formula(&row.key)) + u64::from(is_formula(&row.value));
        let rest = row.rest.as_ref().map(serde_json::to_string).transpose()?.unwrap_or_default();
        writeln!(out, "{},{},{}", quoted(&row.key), quoted(&row.value), quoted(&rest))
    }

    /// Rows written so far.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// Cells written so far that a spreadsheet would run as formulas.
    pub fn formulas(&self) -> u64 {
        self.formulas
    }
}

/// True if a spreadsheet would evaluate `cell`. A signed number is harmless.
fn is_formula(cell: &str) -> bool {
    let cell = cell.trim_start();
    cell.starts_with(['=', '+', '-', '@']) && !cell.parse::<f64>().is_ok_and(f64::is_finite)
}

/// A CSV field, quoted unless it is a plain word.
fn quoted(field: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:/@+".contains(&byte);
    if !field.is_empty() && field.bytes().all(is_plain) {
        return field.to_owned();
    }
    format!("\"{}\"", field.replace('"', "\"\""))
}
