//! Records whose special characters have a backslash before them, as COPY of PostgreSQL and Cassandra writes them.
//!
//! ```text
//! PostgreSQL   \b \f \n \r \t \v, \ooo and \xhh for bytes, \N alone for NULL; `\.` ends the data
//! Cassandra    cqlsh first writes \\ \n \r \t \xhh, then its CSV writer escapes every backslash and quote again
//! ```
//!
//! Source: PostgreSQL 17, COPY, "Text Format"; cqlsh 6.2, `format_value_text`, with the defaults ESCAPE '\' and QUOTE '"'.

use std::io::BufRead;

use super::{Dialect, Quoting, Record};
use crate::error::Stop;
use crate::lines::Lines;

/// Prefixes of the warnings that cqlsh prints to standard output, above the rows.
const CQLSH_WARNINGS: [&str; 4] = [
    "WARNING: cqlsh was built against ",
    "Warning: Cannot create directory at `",
    "Warning: Specified cqlshrc location `",
    "Warning: cqlshrc config files were found at ",
];

/// Prefixes of its replies to commands that can precede COPY. Unlike rows, they have no comma.
const CQLSH_REPLIES: [&str; 2] = ["Consistency level set to ", "Serial consistency level set to "];

/// Records of one source.
pub(crate) struct Escaped<R> {
    lines: Lines<R>,
    dialect: Dialect,
    bytes_max: usize,
}

/// Whether a field in quotes goes on in the next line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quote {
    Closed,
    Open,
}

impl<R: BufRead> Escaped<R> {
    pub(super) fn new(source: R, dialect: Dialect, bytes_max: usize) -> Self {
        Self { lines: Lines::new(source, bytes_max), dialect, bytes_max }
    }

    pub(super) fn next(&mut self, record: &mut Record) -> Result<bool, Stop> {
        let Some(mut text) = self.next_line()? else { return Ok(false) };
        record.line = self.lines.number;
        if text == b"\\." {
            if self.next_line()?.is_none() {
                return Ok(false);
            }
            let what = format!("has data after the end marker `\\.` at line {}", record.line);
            return Err(Stop::refused(what, "remove the marker, or everything after it"));
        }
        record.raw.extend_from_slice(&text);
        if self.dialect.quoting == Quoting::Postgres {
            return take_postgres(record, &text, self.dialect.delimiter).map(|()| true);
        }
        if is_cqlsh_message(&text) {
            record.is_message = true;
            return Ok(true);
        }
        let mut quote = Quote::Closed;
        while take_cassandra(record, &text, self.dialect, quote)? == Quote::Open {
            let Some(next) = self.lines.next()? else {
                record.problem = Some("a quote is opened and never closed".to_owned());
                return record.end_field().map(|()| true);
            };
            (text, quote) = (next, Quote::Open);
            record.raw.push(b'\n');
            record.raw.extend_from_slice(&text);
            if record.raw.len() > self.bytes_max {
                return Err(Stop::too_long(record.line, self.bytes_max));
            }
        }
        if self.dialect.quoting == Quoting::Cassandra && record.problem.is_none() {
            remove_inner_escapes(record)?;
        }
        Ok(true)
    }

    /// The next line that is not empty, without its line ending.
    fn next_line(&mut self) -> Result<Option<Vec<u8>>, Stop> {
        while let Some(mut text) = self.lines.next()? {
            text.pop_if(|last| *last == b'\r');
            if !text.is_empty() {
                return Ok(Some(text));
            }
        }
        Ok(None)
    }
}

fn is_cqlsh_message(line: &[u8]) -> bool {
    // In a file with CR line endings, this line would contain the rows too.
    let starts = |prefix: &&str| line.starts_with(prefix.as_bytes()) && !line.contains(&b'\r');
    CQLSH_WARNINGS.iter().any(starts) || (CQLSH_REPLIES.iter().any(starts) && !line.contains(&b','))
}

/// Undoes cqlsh's formatting of text. Anything that it cannot have written shows that the file lacks this layer.
fn remove_inner_escapes(record: &mut Record) -> Result<(), Stop> {
    let (mut text, mut ends) = (Vec::with_capacity(record.text.len()), Vec::new());
    for field in record.fields() {
        let mut bytes = field.iter();
        while let Some(&byte) = bytes.next() {
            match byte {
                b'\\' => cqlsh_escape(&mut bytes, &mut text).ok_or(Stop::Mismatch)?,
                b'\n' => return Err(Stop::Mismatch),
                _ => text.push(byte),
            }
        }
        ends.push(text.len());
    }
    (record.text, record.ends) = (text, ends);
    Ok(())
}

/// Decodes the escape after a backslash; `None` if cqlsh writes no such escape.
fn cqlsh_escape(bytes: &mut std::slice::Iter<'_, u8>, text: &mut Vec<u8>) -> Option<()> {
    let letter = match bytes.next()? {
        b'\\' => '\\',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        // A code point, not a byte.
        b'x' => char::from(*hex::decode([*bytes.next()?, *bytes.next()?]).ok()?.first()?),
        _ => return None,
    };
    text.extend_from_slice(letter.encode_utf8(&mut [0; 2]).as_bytes());
    Some(())
}

/// Splits one line and removes the outer escapes; returns whether a quote is open at its end.
///
/// cqlsh writes unescaped quotes only around a field.
fn take_cassandra(
    record: &mut Record,
    line: &[u8],
    dialect: Dialect,
    before: Quote,
) -> Result<Quote, Stop> {
    let Dialect { delimiter, quoting } = dialect;
    let (mut in_quotes, mut begins) = (before == Quote::Open, before == Quote::Closed);
    let mut bytes = line.iter();
    while let Some(&byte) = bytes.next() {
        let was_begin = std::mem::take(&mut begins);
        match byte {
            b'\\' => match bytes.as_slice().first() {
                Some(b'\\' | b'"' | b',') => record.text.extend(bytes.next()),
                Some(_) if quoting == Quoting::Cassandra => return Err(Stop::Mismatch),
                Some(_) => {
                    if cqlsh_escape(&mut bytes, &mut record.text).is_none() {
                        record.problem = Some(
                            "unknown backslash escape; for ordinary CSV, pass --format csv"
                                .to_owned(),
                        );
                    }
                }
                None if in_quotes => {}
                None => record.problem = Some("the line ends with a backslash".to_owned()),
            },
            b'"' if in_quotes => {
                in_quotes = false;
                let behind = bytes.as_slice();
                if behind == b"\r" {
                    bytes.next();
                } else if behind.first().is_some_and(|next| *next != delimiter) {
                    record.problem = Some("text stands behind a closing quote".to_owned());
                }
            }
            b'"' if was_begin => in_quotes = true,
            b'"' => record.problem = Some("a quote without a backslash is in a field".to_owned()),
            _ if byte == delimiter && !in_quotes => {
                record.end_field()?;
                begins = true;
            }
            _ => record.text.push(byte),
        }
    }
    if in_quotes {
        record.text.push(b'\n');
        return Ok(Quote::Open);
    }
    record.end_field()?;
    Ok(Quote::Closed)
}

/// Takes one line apart. No record goes on in the next one.
fn take_postgres(record: &mut Record, line: &[u8], delimiter: u8) -> Result<(), Stop> {
    let mut escaped = false;
    let ends_field = |byte: &u8| {
        let ends = *byte == delimiter && !escaped;
        escaped = *byte == b'\\' && !escaped;
        ends
    };
    for field in line.split(ends_field) {
        if field == b"\\N" {
            record.nulls.push(record.ends.len());
        } else {
            unescape(field, &mut record.text);
        }
        record.end_field()?;
    }
    Ok(())
}

fn unescape(field: &[u8], text: &mut Vec<u8>) {
    let mut rest = field;
    while let Some(at) = rest.iter().position(|byte| *byte == b'\\') {
        text.extend_from_slice(rest.get(..at).unwrap_or_default());
        let escape = rest.get(at + 1..).unwrap_or_default();
        let (byte, length) = match escape {
            [b'b', ..] => (8, 1),
            [b'f', ..] => (12, 1),
            [b'n', ..] => (b'\n', 1),
            [b'r', ..] => (b'\r', 1),
            [b't', ..] => (b'\t', 1),
            [b'v', ..] => (11, 1),
            [b'x', digits @ ..] if digits.first().is_some_and(u8::is_ascii_hexdigit) => {
                let (byte, length) = number(digits, 16, 2);
                (byte, length + 1)
            }
            [b'0'..=b'7', ..] => number(escape, 8, 3),
            [byte, ..] => (*byte, 1),
            [] => (b'\\', 0),
        };
        text.push(byte);
        rest = escape.get(length..).unwrap_or_default();
    }
    text.extend_from_slice(rest);
}

/// The byte that at most `most` digits write, and how many they are.
fn number(digits: &[u8], radix: u32, most: usize) -> (u8, usize) {
    let digit = |byte: &u8| char::from(*byte).to_digit(radix);
    let values = digits.iter().take(most).map_while(digit);
    let (value, length) =
        values.fold((0, 0), |(sum, count), digit| (sum * radix + digit, count + 1));
    // Three octal digits can write more than a byte holds; PostgreSQL takes the low bits, too.
    (value.to_le_bytes()[0], length)
}
