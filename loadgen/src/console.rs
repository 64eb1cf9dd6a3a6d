//! Command output: results on stdout, messages on stderr, and tables without borders or colour.

use std::io::{self, Write};

use atoll_format::{Align, Columns};
use serde::Serialize;

use crate::error::Error;

/// Prints `text` and a newline to stdout.
pub(crate) fn data(text: &str) -> Result<(), Error> {
    let mut out = io::stdout().lock();
    writeln!(out, "{text}").and_then(|()| out.flush()).map_err(Error::Output)
}

/// Prints one JSON document to stdout.
pub(crate) fn json(document: &impl Serialize) -> Result<(), Error> {
    let text =
        serde_json::to_string_pretty(document).map_err(|error| Error::Output(error.into()))?;
    data(&text)
}

/// Prints a message to stderr.
pub(crate) fn print_message(text: &str) {
    // Ignore a write error, because there is nowhere left to report it.
    let _ = writeln!(io::stderr().lock(), "{text}");
}

/// Formats a table. The first `words` columns are left-aligned, and the rest right-aligned.
pub(crate) fn table(words: usize, header: &[&str], rows: &[Vec<String>]) -> String {
    let align = |index| if index < words { Align::Left } else { Align::Right };
    let columns: Vec<_> =
        header.iter().enumerate().map(|(index, name)| (*name, align(index))).collect();
    let mut table = Columns::new(&columns);
    rows.iter().for_each(|row| table.row(row));
    table.render(0)
}
