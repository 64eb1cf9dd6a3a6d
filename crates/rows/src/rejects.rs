//! The rejects file: one JSON object per rejected row.
//!
//! Invariants
//! - Only an empty file or an earlier rejects file is overwritten. That also protects an input that arrives through a pipe.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;

use crate::error::{Error, refused};
use crate::input::Input;
use crate::ledger::Reject;

/// How every entry starts.
const START: &[u8] = b"{\"line\":";

#[derive(Serialize)]
struct Entry<'a> {
    line: u64,
    problem: &'a str,
    text: Cow<'a, str>,
    /// The exact bytes, if they are not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    text_base64: Option<String>,
}

/// Refuses a path whose content would be lost.
pub(crate) fn check_path(path: &Path, input: &Input) -> Result<(), Error> {
    let Ok(existing) = path.metadata() else { return Ok(()) };
    let fix = "pass another file to --rejects";
    if input.is_same_file(&existing) {
        return Err(refused(path, "is both the input and the rejects file", fix));
    }
    // `/dev/stderr` and its like resolve to whatever the stream is redirected to.
    let is_stream =
        ["/dev/stdout", "/dev/stderr", "/dev/fd"].iter().any(|prefix| path.starts_with(prefix));
    if is_stream || !existing.is_file() {
        return Ok(());
    }
    let mut head = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(START.len() as u64).read_to_end(&mut head));
    read.map_err(Error::io(format!("read {}", path.display())))?;
    if head == START || head.trim_ascii().is_empty() {
        return Ok(());
    }
    Err(refused(path, "exists and is not a rejects file", fix))
}

pub(crate) fn write(out: &mut impl Write, reject: &Reject<'_>) -> io::Result<()> {
    let text = String::from_utf8_lossy(reject.text);
    let text_base64 = matches!(text, Cow::Owned(_)).then(|| STANDARD.encode(reject.text));
    serde_json::to_writer(
        &mut *out,
        &Entry { line: reject.line, problem: reject.problem, text, text_base64 },
    )?;
    out.write_all(b"\n")
}
