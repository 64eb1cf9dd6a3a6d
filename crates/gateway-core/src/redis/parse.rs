//! Parses RESP requests: arrays of byte strings, and inline commands.
//!
//! Invariants
//! - Nothing is allocated for a length that has only been announced.
//! - A command that is too large is discarded as it arrives, and the connection stays usable.

use atoll_protocol::limits::PAYLOAD_BYTES_MAX;
use atoll_protocol::types::number;
use bytes::{Buf, Bytes, BytesMut};

/// The longest inline command or length line, as in Redis.
const LINE_BYTES_MAX: usize = 64 << 10;

/// The longest string that is no protocol error, as in Redis.
const STRING_BYTES_MAX: i64 = 512 << 20;

/// What an argument takes beside its bytes, until its command has run.
pub(super) const WORD_BYTES: usize = 96;

/// The size limit of a command.
pub(crate) const COMMAND_BYTES_MAX: usize = PAYLOAD_BYTES_MAX;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Parsed {
    Command(Vec<Bytes>),
    TooLarge,
    /// The connection cannot continue.
    Malformed(String),
}

#[derive(Default)]
pub(crate) struct Parser {
    /// `None` once the command is too large.
    words: Option<Vec<Bytes>>,
    held_bytes: usize,
    words_left: i64,
    /// The rest of the current string, with its line end.
    bytes_left: usize,
}

impl Parser {
    pub(crate) fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// The next command of at most `limit` bytes; `None` if more input is needed.
    pub(crate) fn next(&mut self, input: &mut BytesMut, limit: usize) -> Option<Parsed> {
        self.parse(input, limit).unwrap_or_else(|problem| Some(Parsed::Malformed(problem)))
    }

    fn parse(&mut self, input: &mut BytesMut, limit: usize) -> Result<Option<Parsed>, String> {
        while self.words_left <= 0 {
            let Some(line) = first_line(input)? else { return Ok(None) };
            let mut words = Vec::new();
            match line.strip_prefix(b"*") {
                Some(count) => {
                    self.words_left =
                        length(count, i32::MAX.into()).ok_or("invalid multibulk length")?
                }
                None => words = split_inline(line).ok_or("unbalanced quotes in request")?,
            }
            input.advance(line.len() + 1);
            if !words.is_empty() {
                return Ok(Some(Parsed::Command(words)));
            }
            self.words = Some(words);
        }
        while self.words_left > 0 {
            if self.bytes_left == 0 && !self.begin_string(input, limit)? {
                return Ok(None);
            }
            let available = self.bytes_left.min(input.len());
            match &mut self.words {
                Some(_) if available < self.bytes_left => return Ok(None),
                Some(words) => {
                    words.push(input.split_to(available - 2).freeze());
                    self.held_bytes += WORD_BYTES + available;
                    if input.get_u16() != u16::from_be_bytes(*b"\r\n") {
                        return Err("a string is longer than its length".to_owned());
                    }
                }
                None => input.advance(available),
            }
            self.bytes_left -= available;
            if self.bytes_left > 0 {
                return Ok(None);
            }
            self.words_left -= 1;
        }
        Ok(Some(std::mem::take(self).words.map_or(Parsed::TooLarge, Parsed::Command)))
    }

    /// Reads the length of a string; returns false if more input is needed.
    fn begin_string(&mut self, input: &mut BytesMut, limit: usize) -> Result<bool, String> {
        let Some(line) = first_line(input)? else { return Ok(false) };
        let unexpected =
            || format!("expected '$', got '{}'", line.first().unwrap_or(&b'\n').escape_ascii());
        let bytes = length(line.strip_prefix(b"$").ok_or_else(unexpected)?, STRING_BYTES_MAX);
        self.bytes_left =
            2 + bytes.and_then(|bytes| usize::try_from(bytes).ok()).ok_or("invalid bulk length")?;
        input.advance(line.len() + 1);
        if self.held_bytes + WORD_BYTES + self.bytes_left > limit {
            (self.words, self.held_bytes) = (None, 0);
        }
        Ok(true)
    }
}

/// The input before the first `\n`.
fn first_line(input: &[u8]) -> Result<Option<&[u8]>, &'static str> {
    match memchr::memchr(b'\n', input) {
        end if end.unwrap_or(input.len()) > LINE_BYTES_MAX => Err("too big inline request"),
        end => Ok(end.and_then(|end| input.get(..end))),
    }
}

fn length(line: &[u8], max: i64) -> Option<i64> {
    number::integer(line.strip_suffix(b"\r")?).ok().filter(|length| *length <= max)
}

/// Words with the quotes and escapes of `redis-cli`.
fn split_inline(mut line: &[u8]) -> Option<Vec<Bytes>> {
    let mut words = Vec::new();
    while let rest @ [_, ..] = line.trim_ascii_start() {
        let (mut word, mut quote) = (Vec::new(), None);
        line = rest;
        while quote.is_some() || line.first().is_some_and(|byte| !byte.is_ascii_whitespace()) {
            let byte = *line.split_off_first()?;
            match (quote, byte) {
                (None, b'"' | b'\'') => quote = Some(byte),
                (Some(b'"'), b'\\') => word.push(unescape(&mut line)?),
                (Some(b'\''), b'\\') if line.starts_with(b"'") => {
                    word.extend(line.split_off_first())
                }
                _ if quote != Some(byte) => word.push(byte),
                _ if line.first().is_none_or(u8::is_ascii_whitespace) => quote = None,
                _ => return None,
            }
        }
        words.push(word.into());
    }
    Some(words)
}

fn unescape(line: &mut &[u8]) -> Option<u8> {
    Some(match *line.split_off_first()? {
        b'x' if line.get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit)) => {
            u8::from_str_radix(str::from_utf8(line.split_off(..2)?).ok()?, 16).ok()?
        }
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 0x08,
        b'a' => 0x07,
        other => other,
    })
}
