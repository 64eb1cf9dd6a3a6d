//! Splits Redis commands into words.
//!
//! ```text
//! *3\r\n$3\r\nSET\r\n$1\r\na\r\n$2\r\nv1\r\n     RESP, as in an append-only file
//! SET a "v1"                                     inline, with the quotes and escapes of redis-cli
//! ```
//!
//! Source: "Redis serialization protocol specification", arrays of bulk strings and inline commands.

use std::io::BufRead;

use bytes::Bytes;

use crate::error::Stop;
use crate::lines::Lines;

/// Words per command: the limit of Redis itself before version 7.
const WORDS_MAX: usize = 1_024 * 1_024;

/// The commands of one source.
pub(super) struct Commands<R> {
    lines: Lines<R>,
    bytes_max: usize,
}

impl<R: BufRead> Commands<R> {
    pub(super) fn new(source: R, bytes_max: usize) -> Self {
        Self { lines: Lines::new(source, bytes_max), bytes_max }
    }

    /// The line and the words of the next command. Empty lines and comments have no words.
    pub(super) fn next(&mut self) -> Result<Option<(u64, Vec<Bytes>)>, Stop> {
        let Some(text) = self.lines.next()? else { return Ok(None) };
        let line = self.lines.number;
        let words = match text.trim_ascii() {
            [b'#', ..] => Vec::new(),
            [b'*', count @ ..] => self.array(line, count)?,
            text if text.contains(&b'\r') => {
                return Err(Stop::syntax(line, "lines must end with LF or CRLF, not CR alone"));
            }
            text => split_words(text)
                .ok_or_else(|| Stop::syntax(line, "unbalanced quotes or an incomplete escape"))?,
        };
        if words.len() > WORDS_MAX {
            return Err(Stop::syntax(
                line,
                format!("the command exceeds the limit of {WORDS_MAX} arguments"),
            ));
        }
        Ok(Some((line, words.into_iter().map(Bytes::from).collect())))
    }

    fn array(&mut self, line: u64, count: &[u8]) -> Result<Vec<Vec<u8>>, Stop> {
        let count = number::<usize>(count)
            .ok_or_else(|| Stop::syntax(line, "expected a number after `*`"))?;
        let cut_off = || Stop::syntax(line, "the command is cut off");
        let (mut words, mut room) = (Vec::new(), self.bytes_max);
        for _ in 0..count.min(WORDS_MAX + 1) {
            let header = self.lines.next()?.ok_or_else(cut_off)?;
            let length = header.trim_ascii().strip_prefix(b"$").and_then(number);
            let length = length.ok_or_else(|| Stop::syntax(line, "expected `$` and a length"))?;
            room = room.checked_sub(length).ok_or_else(|| {
                Stop::syntax(
                    line,
                    format!("the command exceeds the limit of {} bytes", self.bytes_max),
                )
            })?;
            let mut word = self.lines.exactly(length + 2)?;
            if word.len() < length + 2 {
                return Err(cut_off());
            }
            if !word.ends_with(b"\r\n") {
                return Err(Stop::syntax(
                    line,
                    "an argument has the wrong length; was the file converted as text?",
                ));
            }
            word.truncate(length);
            words.push(word);
        }
        Ok(words)
    }
}

pub(super) fn number<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// `words` as an inline command that reads back unchanged.
pub(super) fn inline(words: &[impl AsRef<[u8]>]) -> String {
    let quote = |word: &[u8]| {
        let escaped = word.escape_ascii().to_string();
        let is_plain = !word.is_empty() && !escaped.contains([' ', '\\']);
        if is_plain { escaped } else { format!("\"{escaped}\"") }
    };
    words.iter().map(|word| quote(word.as_ref())).collect::<Vec<_>>().join(" ")
}

/// The words of a command as redis-cli splits them; `None` if its quotes are unbalanced.
fn split_words(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let (mut words, mut word) = (Vec::new(), None::<Vec<u8>>);
    let mut bytes = line.iter();
    let mut quote = None;
    while let Some(&byte) = bytes.next()
        && words.len() <= WORDS_MAX
    {
        match (quote, byte) {
            (None, b' ' | b'\t') => words.extend(word.take()),
            (None, b'"' | b'\'') if word.is_none() => {
                quote = Some(byte);
                word = Some(Vec::new());
            }
            (Some(open), _) if byte == open => {
                quote = None;
                if bytes.as_slice().first().is_some_and(|next| !b" \t".contains(next)) {
                    return None;
                }
            }
            (Some(b'"'), b'\\') => word.get_or_insert_default().push(unescape(&mut bytes)?),
            (Some(_), b'\\') if bytes.as_slice().first() == Some(&b'\'') => {
                word.get_or_insert_default().extend(bytes.next().copied());
            }
            _ => word.get_or_insert_default().push(byte),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

/// The byte that stands behind a backslash in double quotes.
fn unescape(bytes: &mut std::slice::Iter<'_, u8>) -> Option<u8> {
    Some(match *bytes.next()? {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 8,
        b'a' => 7,
        b'x' => {
            let mut digit = || char::from(*bytes.next()?).to_digit(16);
            u8::try_from(digit()? * 16 + digit()?).ok()?
        }
        byte => byte,
    })
}
