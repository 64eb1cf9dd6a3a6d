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
    /// CSV with a header. A cell that a spreadsheet would run as a formula is an error.
    Csv,
    /// CSV with such cells unchanged.
    RawCsv,
    /// CSV with an apostrophe before each cell that a spreadsheet would run as a formula.
    EscapedCsv,
}

/// Why a row was not written.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The output has failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The format is [`ExportFormat::Csv`], and the key or the value is a formula.
    #[error("a spreadsheet would run a cell as a formula")]
    Formula,
}

/// Formats and counts rows.
#[derive(Debug)]
pub struct Exporter {
    format: ExportFormat,
    sorts_siblings: bool,
    rows: u64,
    /// Collects the many short writes of a JSON row.
    line: Vec<u8>,
}

impl Exporter {
    /// An exporter that has written nothing.
    pub fn new(format: ExportFormat) -> Self {
        Self { format, sorts_siblings: true, rows: 0, line: Vec::new() }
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
    /// `out` fails, or the row has a formula that the format refuses.
    pub fn write(
        &mut self,
        out: &mut dyn Write,
        key: &[u8],
        mut values: Vec<ExpiringValue>,
    ) -> Result<(), ExportError> {
        if self.sorts_siblings {
            values.sort();
        }
        let Some(mut row) = ExportedRow::of(key, &values) else { return Ok(()) };
        match self.format {
            ExportFormat::Csv if is_formula(&row.key) || is_formula(&row.value) => {
                return Err(ExportError::Formula);
            }
            ExportFormat::EscapedCsv => row.escape(is_formula),
            ExportFormat::Jsonl | ExportFormat::Csv | ExportFormat::RawCsv => {}
        }
        self.rows += 1;
        Ok(self.write_row(out, &row)?)
    }

    /// Rows written so far.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    fn write_row(&mut self, out: &mut dyn Write, row: &ExportedRow) -> io::Result<()> {
        if self.format == ExportFormat::Jsonl {
            self.line.clear();
            serde_json::to_writer(&mut self.line, row)?;
            self.line.push(b'\n');
            return out.write_all(&self.line);
        }
        let rest = row.rest.as_ref().map(serde_json::to_string).transpose()?.unwrap_or_default();
        writeln!(out, "{},{},{}", quoted(&row.key), quoted(&row.value), quoted(&rest))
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
