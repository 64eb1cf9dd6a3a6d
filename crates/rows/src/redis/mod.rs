//! Reads a Redis or Valkey snapshot, a command log, or a snapshot followed by a log.
//!
//! ```text
//! replay.rs      computes the final value of each key
//! log.rs         commands as operations on keys
//! snapshot.rs    RDB entries as operations on keys
//! collections.rs hashes, sets, lists and sorted sets of a snapshot
//! packed.rs      their compact encodings
//! decoder.rs     RDB lengths, strings and checksum
//! directory.rs   the parts of an append-only directory
//! commands.rs    RESP and inline syntax
//! ```
//!
//! Invariants
//! - A key is loaded with the value that it has at the end of the input, or it is rejected. Deleted keys are not loaded.
//! - A command whose effect on other keys is unknown fails the input.

use std::io::{BufRead, Read};

use crate::error::Stop;

mod replay;
mod log;
mod snapshot;
mod collections;
mod packed;
mod decoder;
mod directory;
mod operation;
mod commands;

use collections::Rules;
pub(crate) use directory::{is_part, open_directory};
use operation::Visit;
pub(crate) use replay::Plan;

/// True if `head` starts a snapshot or an append-only file.
pub(crate) fn has_signature(head: &[u8]) -> bool {
    let mut lines = head.split(|byte| *byte == b'\n').filter(|line| !line.starts_with(b"#TS:"));
    let mut has_length = |marker: &[u8]| {
        let digits = lines.next().and_then(|line| line.trim_ascii_end().strip_prefix(marker));
        digits.and_then(commands::number::<u64>).is_some()
    };
    snapshot::version(head).is_some() || (has_length(b"*") && has_length(b"$"))
}

/// True if `head` starts like an inline command.
pub(crate) fn is_inline(head: &[u8]) -> bool {
    let word = head.trim_ascii_start().split(|byte| *byte == b' ').next().unwrap_or_default();
    ["SET", "SETEX", "MSET", "SELECT"].iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes()))
}

/// Passes every operation of `source` to `visit`. Without `rules`, collections are not decoded.
fn read(
    mut source: impl BufRead,
    bytes_max: usize,
    rules: Option<&Rules>,
    visit: &mut Visit<'_>,
) -> Result<(), Stop> {
    let mut head = Vec::new();
    source.by_ref().take(snapshot::SIGNATURE_BYTES as u64).read_to_end(&mut head)?;
    let mut source = head.as_slice().chain(source);
    if let Some(version) = snapshot::version(&head) {
        snapshot::read(&mut source, version, bytes_max, rules, visit)?;
    }
    log::read(source, bytes_max, visit)
}
