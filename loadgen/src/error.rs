//! The error type of all commands, with its messages and exit codes.
//!
//! | code | meaning |
//! |---|---|
//! | 0 | done |
//! | 1 | an internal or I/O error |
//! | 2 | an invalid argument or input file |
//! | 4 | the cluster cannot be reached |
//! | 7 | authentication failed, or permission was denied |
//! | 8 | the run is invalid, too many requests failed, an objective was missed, a write is missing, or a comparison is worse |
//! | 130 | Ctrl-C ended the run early; its report was written |
//!
//! Invariants
//! - A broken pipe is not an error: the reader wants no more output.

use std::io;
use std::path::PathBuf;

use atoll_client::{Error as ClientError, ErrorKind, ProfileError};
use serde::{Deserialize, Serialize};

/// Exit code of a process that SIGINT has ended.
pub(crate) const INTERRUPTED: u8 = 130;

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// Invalid arguments. Each message suggests a fix.
    #[error("{}", lines("the command line is wrong", .problems))]
    Usage { problems: Vec<String> },
    /// There is no usable profile.
    #[error("{0}")]
    Profile(#[from] ProfileError),
    /// A client could not connect.
    #[error("no client in dc \"{dc}\": {error}")]
    Client { dc: String, error: Box<ClientError> },
    /// A `--target` cannot be reached, or lacks an operation.
    #[error("cannot use {url}: {problem}")]
    Target { url: String, kind: ErrorKind, problem: String },
    /// An input file is unreadable or invalid.
    #[error("{}: {problem}", .path.display())]
    File { path: PathBuf, problem: String },
    /// A process of the run failed.
    #[error("process {agent} of the run failed: {}", .failure.words)]
    Agent { agent: u64, failure: AgentFailure },
    /// The run completed, but its measurements are invalid.
    #[error("{}", lines("the run is INVALID", .reasons))]
    InvalidRun { reasons: Vec<String> },
    /// An SLO or a check failed, or a comparison found a regression.
    #[error("{}", lines("not met", .reasons))]
    Missed { reasons: Vec<String> },
    /// The run was interrupted, and a partial report was written.
    #[error("the run was interrupted; its report has what was measured until then")]
    Interrupted,
    /// Ctrl-C came before the first request.
    #[error("the run was interrupted before it started")]
    NotStarted,
    /// An I/O operation failed.
    #[error("cannot {action}: {source}")]
    Io { action: String, source: io::Error },
    /// Writing to stdout failed.
    #[error("cannot write to stdout: {0}")]
    Output(io::Error),
}

/// An agent's error, as sent to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AgentFailure {
    /// Its exit code.
    pub(crate) code: u8,
    /// The error message.
    pub(crate) words: String,
}

impl Error {
    /// A usage error with a single problem.
    pub(crate) fn usage(problem: impl Into<String>) -> Self {
        Self::Usage { problems: vec![problem.into()] }
    }

    /// Returns a function that wraps an I/O error in [`Self::Io`].
    pub(crate) fn io(action: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let action = action.into();
        move |source| Self::Io { action, source }
    }

    /// An error concerning a file.
    pub(crate) fn file(path: impl Into<PathBuf>, problem: impl ToString) -> Self {
        Self::File { path: path.into(), problem: problem.to_string() }
    }

    /// Whether the reader closed the output pipe.
    pub(crate) fn is_broken_pipe(&self) -> bool {
        matches!(self, Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }

    /// The process's exit code.
    pub(crate) fn code(&self) -> u8 {
        match self {
            Self::Usage { .. } | Self::File { .. } => 2,
            Self::Profile(ProfileError::NoAdmin) => 7,
            Self::Profile(_) => 2,
            Self::Client { error, .. } => code_of(error.kind()),
            Self::Target { kind, .. } => code_of(*kind),
            Self::Agent { failure, .. } => failure.code,
            Self::Interrupted | Self::NotStarted => INTERRUPTED,
            Self::InvalidRun { .. } | Self::Missed { .. } => 8,
            Self::Io { .. } | Self::Output(_) => 1,
        }
    }

    /// Converts the error for sending to the controller.
    pub(crate) fn to_failure(&self) -> AgentFailure {
        AgentFailure { code: self.code(), words: self.to_string() }
    }
}

fn code_of(kind: ErrorKind) -> u8 {
    match kind {
        ErrorKind::Invalid => 2,
        ErrorKind::Auth | ErrorKind::Denied => 7,
        ErrorKind::Internal => 1,
        // The store is unreachable or unavailable.
        _ => 4,
    }
}

/// Formats `what` with a single reason on the same line, or several on indented lines.
fn lines(what: &str, reasons: &[String]) -> String {
    match reasons {
        [reason] => format!("{what}: {reason}"),
        reasons => format!("{what}:\n  {}", reasons.join("\n  ")),
    }
}
