//! Errors that concern a whole input. Problems of single rows go to the ledger.

use std::fmt::Display;
use std::io;
use std::path::Path;

/// Why an input cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The input or the options are wrong.
    #[error("{what}: {}", fixes.join("; "))]
    Refused {
        /// The problem, with the name of the input.
        what: String,
        /// Details and remedies, one per line.
        fixes: Vec<String>,
    },
    /// A temporary file or the rejects file cannot be written.
    #[error("cannot {action}: {source}")]
    Io {
        /// What was attempted.
        action: String,
        /// The operating system's error.
        source: io::Error,
    },
}

/// Why a reader stopped before the end of its input.
#[derive(Debug)]
pub(crate) enum Stop {
    Io(io::Error),
    /// The input is damaged, so the next row cannot be found.
    Syntax {
        line: u64,
        problem: String,
    },
    /// The input needs other options. `what` continues a sentence that starts with its name.
    Refused {
        what: String,
        fixes: Vec<String>,
    },
    /// The input contradicts the detected layout, so the next candidate applies.
    Mismatch,
    /// The caller wants no more rows.
    Cancelled,
}

impl Error {
    pub(crate) fn io(action: String) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { action, source }
    }
}

impl Stop {
    pub(crate) fn syntax(line: u64, problem: impl Display) -> Self {
        Self::Syntax { line, problem: problem.to_string() }
    }

    pub(crate) fn refused(what: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::Refused { what: what.into(), fixes: vec![fix.into()] }
    }

    pub(crate) fn too_long(line: u64, limit: usize) -> Self {
        Self::syntax(
            line,
            format!("the row exceeds the limit of {limit} bytes, or a quote is left open"),
        )
    }

    /// The error for the input at `path`.
    pub(crate) fn about(self, path: &Path) -> Error {
        match self {
            Self::Io(error) => unreadable(path, &error),
            Self::Syntax { line, problem } => refused(
                path,
                &format!("is malformed at line {line}: {problem}"),
                "correct the file or export it again; rows after this point cannot be identified",
            ),
            Self::Refused { what, fixes } => refused_for(path, &what, fixes),
            Self::Mismatch | Self::Cancelled => {
                refused(path, "changed while it was being read", "load it when it is complete")
            }
        }
    }
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// True if `path` stands for standard input.
pub(crate) fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

pub(crate) fn refused(path: &Path, what: &str, fix: &str) -> Error {
    refused_for(path, what, vec![fix.to_owned()])
}

pub(crate) fn refused_for(path: &Path, what: &str, fixes: Vec<String>) -> Error {
    let name = if is_stdin(path) { "standard input".into() } else { path.display().to_string() };
    Error::Refused { what: format!("{name} {what}"), fixes }
}

/// A read error, which includes a truncated compressed file.
pub(crate) fn unreadable(path: &Path, error: &io::Error) -> Error {
    let what = format!("cannot be read: {error}");
    match error.kind() {
        io::ErrorKind::InvalidInput | io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
            refused(path, &what, "the file is damaged or was cut off; copy it again")
        }
        // The zstd crate identifies its errors only by their text.
        _ if what.contains("Frame requires too much memory") => refused(
            path,
            "is compressed with a zstd window above 128 MiB",
            "use a pipe: zstd -dc --long=31 FILE | atoll load -",
        ),
        _ => refused_for(path, &what, Vec::new()),
    }
}
