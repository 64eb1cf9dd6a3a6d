//! What a command prints: data on stdout, talk on stderr.
//!
//! Every command writes through a [`Console`], so that tests can read its output.
//!
//! 1. `data` and `bytes` go to stdout, as tables, as JSON, or as the bytes of a value alone.
//! 2. `talk` goes to stderr: progress, warnings, advice. It never fails a command.
//! 3. `flush` at the end makes a full disk or a closed pipe known.
//!
//! Invariants
//! - There is no wrapping, and colour only on a terminal without `NO_COLOR`: a table can be cut and searched.
//! - A control character of a value or a name never reaches the terminal through text for people.
//! - The text of what a command prints does not depend on whether stdout is a terminal, except that `get` implies `--types` there.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use atoll_node::runtime::logging;
use clap::ValueEnum;
use serde::Serialize;

use super::exit::Error;
pub(super) use atoll_admin::text::{brief, counted, millis, moment, span, wall_moment};
pub(super) use atoll_format::{Align, Columns, bit_rate, escape, size};

#[cfg(test)]
mod tests;

/// What stands where there is nothing.
pub(super) const NOTHING: &str = "-";

/// How data is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// Human-readable table; long values are truncated.
    Table,
    /// One JSON document; with several keys, one line per key.
    Json,
    /// Only the raw bytes of the value; for a put or delete, the context.
    Raw,
    /// Only the context, to pass to --context in the next write.
    Context,
}

/// How lists and reports are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum ReportFormat {
    /// Human-readable table.
    Table,
    /// One JSON document.
    Json,
}

/// Whether a line is about something that is not well.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mark {
    /// All is well.
    Well,
    /// Something is not: red on a terminal.
    Bad,
}

/// Where a command prints.
pub(super) struct Console {
    out: Box<dyn Write>,
    err: Box<dyn Write>,
    /// Whether stdout is a terminal that shows colours.
    has_colours: bool,
}

impl Console {
    /// The process's own stdout and stderr.
    pub(super) fn of_process() -> Self {
        let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let is_dumb = std::env::var_os("TERM").is_none_or(|terminal| terminal == "dumb");
        let has_colours = io::stdout().is_terminal() && !is_set("NO_COLOR") && !is_dumb;
        let console = Self::new(Box::new(io::BufWriter::new(io::stdout())), Box::new(io::stderr()));
        Self { has_colours, ..console }
    }

    /// A node's: its talk takes the way of its log, which does not hold it up.
    pub(super) fn of_node() -> Self {
        Self::new(Box::new(io::stdout()), Box::new(io::LineWriter::new(logging::of_process())))
    }

    /// Any two writers.
    pub(super) fn new(out: Box<dyn Write>, err: Box<dyn Write>) -> Self {
        Self { out, err, has_colours: false }
    }

    /// Data for people: a text with a newline behind it.
    pub(super) fn data(&mut self, text: impl AsRef<str>) -> Result<(), Error> {
        writeln!(self.out, "{}", escape_lines(text.as_ref())).map_err(Error::Output)
    }

    /// Data for people, a line each; what is not well is red where stdout is a terminal.
    pub(super) fn marked(&mut self, lines: Vec<(Mark, String)>) -> Result<(), Error> {
        for (mark, line) in lines {
            match mark {
                Mark::Bad if self.has_colours => {
                    writeln!(self.out, "\x1b[31m{}\x1b[0m", escape(&line)).map_err(Error::Output)?
                }
                Mark::Bad | Mark::Well => self.data(line)?,
            }
        }
        Ok(())
    }

    /// Data as it is, without a newline.
    pub(super) fn bytes(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.out.write_all(bytes).map_err(Error::Output)
    }

    /// Data for programs: one JSON document with a newline behind it.
    pub(super) fn json(&mut self, document: &impl Serialize) -> Result<(), Error> {
        let written = serde_json::to_writer_pretty(&mut self.out, document);
        written.map_err(|error| Error::Output(error.into()))?;
        self.data("")
    }

    /// One of many documents for programs: on a line of its own.
    pub(super) fn line(&mut self, document: &impl Serialize) -> Result<(), Error> {
        let written = serde_json::to_writer(&mut self.out, document);
        written.map_err(|error| Error::Output(error.into()))?;
        self.data("")
    }

    /// A line on stderr.
    pub(super) fn talk(&mut self, text: impl AsRef<str>) {
        // If stderr is closed, there is nowhere to report that.
        let _ = writeln!(self.err, "{}", escape_lines(text.as_ref()));
    }

    /// Both writers, data first, for what prints by itself.
    pub(super) fn writers(&mut self) -> (&mut dyn Write, &mut dyn Write) {
        (&mut self.out, &mut self.err)
    }

    /// Makes sure that all data has left the process.
    pub(super) fn flush(&mut self) -> Result<(), Error> {
        self.out.flush().map_err(Error::Output)
    }
}

impl Mark {
    /// [`Self::Well`] if there are no problems.
    pub(super) fn of(problems: usize) -> Self {
        if problems == 0 { Self::Well } else { Self::Bad }
    }
}

/// A table with left-aligned `names`, followed by right-aligned `numbers`.
pub(super) fn columns(names: &[&str], numbers: &[&str]) -> Columns {
    let names = names.iter().map(|title| (*title, Align::Left));
    Columns::new(
        &names.chain(numbers.iter().map(|title| (*title, Align::Right))).collect::<Vec<_>>(),
    )
}

/// Like [`escape`], but keeps line breaks.
fn escape_lines(text: &str) -> String {
    text.split('\n').map(escape).collect::<Vec<_>>().join("\n")
}

/// True if a table does not show all of `value`, or shows it in another form.
pub(super) fn is_cut(value: &[u8]) -> bool {
    std::str::from_utf8(value).is_err() || brief(value).as_bytes() != value
}

/// A round-trip time: milliseconds with one decimal, or microseconds below one.
pub(super) fn round_trip(rtt: Duration) -> String {
    let micros = rtt.as_micros();
    if micros < 1_000 {
        return format!("{micros}µs");
    }
    let tenths = (micros + 50) / 100;
    format!("{}.{}ms", tenths / 10, tenths % 10)
}
