//! The physical lines of a text, numbered and limited in length.

use std::io::{BufRead, Read};

use crate::error::Stop;

/// The lines of one source.
pub(crate) struct Lines<R> {
    source: R,
    bytes_max: usize,
    /// The number of the last line that was read, from 1.
    pub(crate) number: u64,
}

impl<R: BufRead> Lines<R> {
    pub(crate) fn new(source: R, bytes_max: usize) -> Self {
        Self { source, bytes_max, number: 0 }
    }

    /// The next line without its line feed; `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<Vec<u8>>, Stop> {
        let mut text = Vec::new();
        if self.source.by_ref().take(self.bytes_max as u64 + 1).read_until(b'\n', &mut text)? == 0 {
            return Ok(None);
        }
        self.number += 1;
        text.pop_if(|last| *last == b'\n');
        if text.len() > self.bytes_max {
            return Err(Stop::too_long(self.number, self.bytes_max));
        }
        Ok(Some(text))
    }

    /// The next `length` bytes, which may span lines; fewer at the end. The caller limits `length`.
    pub(crate) fn exactly(&mut self, length: usize) -> Result<Vec<u8>, Stop> {
        let mut bytes = Vec::new();
        self.source.by_ref().take(length as u64).read_to_end(&mut bytes)?;
        self.number += line_feeds(&bytes);
        Ok(bytes)
    }
}

pub(crate) fn line_feeds(bytes: &[u8]) -> u64 {
    bytes.iter().map(|byte| u64::from(*byte == b'\n')).sum()
}
