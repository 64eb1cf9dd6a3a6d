//! Records whose fields may stand in quotes (RFC 4180), cut by the parser of the `csv` crate.
//!
//! That parser accepts everything: text behind a closing quote is glued to the field, and a quote that is never closed
//! takes the rest of the file as one value. So each record with a quote is looked at again, as it was written.

use std::io::BufRead;

use csv_core::{ReadRecordResult, Reader, ReaderBuilder};

use super::{Dialect, Quoting, Record};
use crate::error::Stop;
use crate::options::FIELDS_MAX;

/// Initial room for the text of a record. It doubles as needed, so a long record does not slow down later ones.
const TEXT_BYTES: usize = 256;

/// Room for the fields of a record, at first: most need no more.
const FIELDS: usize = 16;

/// Records of one source.
pub(crate) struct Quoted<R> {
    source: R,
    bytes_max: usize,
    parser: Reader,
    dialect: Dialect,
    /// The line of the next byte.
    line: u64,
    /// Whether the last byte was a carriage return.
    last: Option<u8>,
    end: End,
}

/// How near the end is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// There may be more bytes.
    Ahead,
    /// The parser was given a newline behind the last one, so that only an open quote can go on.
    Closed,
    /// There is nothing more.
    Reached,
}

impl<R: BufRead> Quoted<R> {
    pub(super) fn new(source: R, dialect: Dialect, bytes_max: usize) -> Self {
        let quoting = dialect.quoting == Quoting::Doubled;
        let parser = ReaderBuilder::new().delimiter(dialect.delimiter).quoting(quoting).build();
        Self { source, bytes_max, parser, dialect, line: 1, last: None, end: End::Ahead }
    }

    pub(super) fn next(&mut self, record: &mut Record) -> Result<bool, Stop> {
        if self.end == End::Reached {
            return Ok(false);
        }
        let (mut length, mut count) = (0, 0);
        record.text.resize(TEXT_BYTES, 0);
        record.ends.resize(FIELDS, 0);
        loop {
            let buffer = self.source.fill_buf()?;
            let is_at_end = buffer.is_empty();
            let input = match (is_at_end, self.end) {
                (true, End::Ahead) => b"\n",
                _ => buffer,
            };
            let text = record.text.get_mut(length..).unwrap_or_default();
            let ends = record.ends.get_mut(count..).unwrap_or_default();
            let (result, read, written, ended) = self.parser.read_record(input, text, ends);
            (length, count) = (length + written, count + ended);
            if is_at_end && self.end == End::Ahead {
                self.end = End::Closed;
            } else {
                record.raw.extend_from_slice(input.get(..read).unwrap_or_default());
                self.source.consume(read);
            }
            match result {
                ReadRecordResult::InputEmpty => {}
                ReadRecordResult::OutputFull => record.text.resize(2 * record.text.len(), 0),
                ReadRecordResult::OutputEndsFull => record.ends.resize(2 * record.ends.len(), 0),
                ReadRecordResult::Record => break,
                ReadRecordResult::End => {
                    self.end = End::Reached;
                    return Ok(false);
                }
            }
            if record.raw.len() > self.bytes_max || count > FIELDS_MAX {
                break;
            }
        }
        let is_too_long = record.raw.len() > self.bytes_max;
        record.text.truncate(length);
        record.ends.truncate(count);
        self.place(record);
        if is_too_long {
            return Err(Stop::too_long(record.line, self.bytes_max));
        }
        record.check_width()?;
        if self.dialect.quoting == Quoting::Doubled && record.raw.contains(&b'"') {
            match check_quotes(&record.raw, self.dialect.delimiter) {
                Ok(quoted) => record.quoted = quoted,
                Err(problem) => record.problem = Some(problem.to_owned()),
            }
        }
        Ok(true)
    }

    fn count_lines(&mut self, text: &[u8]) {
        for index in memchr::memchr2_iter(b'\n', b'\r', text) {
            let previous = index.checked_sub(1).map_or(self.last, |at| text.get(at).copied());
            // `\r\n` is one newline.
            self.line += u64::from(text.get(index) != Some(&b'\n') || previous != Some(b'\r'));
        }
        self.last = text.last().copied().or(self.last);
    }

    /// Finds the line of `record`, and takes the newlines away that the parser skipped before it.
    fn place(&mut self, record: &mut Record) {
        let is_newline = |byte: &u8| matches!(*byte, b'\n' | b'\r');
        let skipped = record.raw.iter().take_while(|byte| is_newline(byte)).count();
        let (before, rest) = record.raw.split_at(skipped);
        self.count_lines(before);
        record.line = self.line;
        self.count_lines(rest);
        record.raw.drain(..skipped);
        while record.raw.last().is_some_and(is_newline) {
            record.raw.pop();
        }
    }
}

/// Counts the fields of a record that stand in quotes.
///
/// # Errors
/// What is wrong with its quotes.
fn check_quotes(raw: &[u8], delimiter: u8) -> Result<u64, &'static str> {
    let (mut rest, mut count) = (raw, 0);
    loop {
        let spaces = rest.iter().take_while(|byte| **byte == b' ').count();
        let field = rest.get(spaces..).unwrap_or_default();
        let Some(mut quoted) = field.strip_prefix(b"\"") else {
            let end = field.iter().position(|byte| *byte == delimiter);
            let plain = field.get(..end.unwrap_or(field.len())).unwrap_or_default();
            if plain.windows(2).any(|pair| pair == b"\\\"") {
                return Err(
                    "a quote has a backslash before it; double it and quote the field, or pass --format cassandra",
                );
            }
            let Some(end) = end else { return Ok(count) };
            rest = field.get(end + 1..).unwrap_or_default();
            continue;
        };
        if spaces > 0 {
            return Err("a space stands before a quote; remove it, or quote the whole field");
        }
        loop {
            let Some(end) = quoted.iter().position(|byte| *byte == b'"') else {
                return Err("a quote is opened and never closed");
            };
            quoted = quoted.get(end + 1..).unwrap_or_default();
            match quoted.strip_prefix(b"\"") {
                Some(more) => quoted = more,
                None => break,
            }
        }
        count += 1;
        match quoted.split_first() {
            None => return Ok(count),
            Some((byte, more)) if *byte == delimiter => rest = more,
            Some(_) => {
                return Err("text stands behind a closing quote; write a quote in a field twice");
            }
        }
    }
}
