//! How a command ends: one error type, its exit code, its text.
//!
//! | code | meaning |
//! |---|---|
//! | 0 | done |
//! | 1 | internal: a defect, a disk, a port in use |
//! | 2 | usage: the command line, a file of the user, or a request that cannot be carried out as asked |
//! | 3 | not found: the key has no value |
//! | 4 | unavailable: too few replicas, no node answers, or none that answers has what the session saw |
//! | 5 | the deadline passed; of a write the outcome is unknown |
//! | 6 | conflict: siblings where one value was asked |
//! | 7 | certificates, TLS, or the role does not allow it |
//! | 8 | degraded: `status --check` or `storage verify` found something, or a backup is damaged |
//! | 9 | a condition or bound does not hold, or a lease is taken or lost |
//! | 10 | the cursor of a change feed has expired |
//!
//! 1. Commands return [`Error`]; what lower layers said stays inside, word for word.
//! 2. [`exit_code`] maps it to a number, exhaustively and in one place.
//! 3. [`message()`] makes the text (`message.rs`).
//!
//! Invariants
//! - A broken pipe is no error: the reader has seen enough.

use std::io;
use std::path::PathBuf;

use atoll_admin::Error as AdminError;
use atoll_client::{Error as ClientError, ErrorCode, ErrorKind, PatchRejection, ProfileError};
use atoll_gateway::GatewayError;
use atoll_node::control::pki::issue::CertError;
use atoll_node::server::config::ConfigError;
use atoll_node::server::node::StartError;
use atoll_node::store::meta::MetaError;

use crate::demo::DemoError;
use crate::dev::{DevError, FaultError};

mod message;

#[cfg(test)]
mod tests;

pub(super) use message::message;

/// Whether a request that failed could change anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Intent {
    /// It could not.
    Read,
    /// It could change a key.
    Write,
    /// It could change the topology or a keyspace.
    Change,
}

/// Why a command did not do what was asked.
#[derive(Debug)]
pub(super) enum Error {
    /// What was typed, or a file that was named, is wrong; with the fix, line by line.
    Usage { what: String, fixes: Vec<String> },
    /// There is no usable profile.
    Profile(ProfileError),
    /// The SDK or the cluster refused or failed.
    Client { error: ClientError, intent: Intent },
    /// A change was made, and waiting for its end failed.
    Unfinished(ClientError),
    /// A command did not finish within its timeout.
    Timeout { what: String, details: Vec<String> },
    /// There is no value.
    NotFound { what: String },
    /// There are several values where one was asked.
    Siblings { what: String, fix: String },
    /// Something is not as it should be in the cluster; each problem on its line.
    Degraded { problems: Vec<String> },
    /// `storage verify` found damage; what, was printed.
    Damaged { store: PathBuf, count: usize },
    /// One row of a load or a batch failed.
    Row { place: String, cause: Box<Error> },
    /// A load stopped in the middle.
    LoadStopped { hint: String, cause: Box<Error> },
    /// A feed cannot continue from its cursor.
    Cursor { hint: String, cause: Box<Error> },
    /// The command of `lease run` failed.
    Command { code: u8 },
    /// The supervisor of `lease run` failed, and has printed why.
    Reported { code: u8 },
    /// The command of `lease run` was stopped.
    LeaseLost,
    /// A backup command failed.
    Backup(atoll_backup::Error),
    /// A node did not start, or did not stop cleanly.
    Node(StartError),
    /// A gateway did not start.
    Gateway(GatewayError),
    /// A configuration file is wrong.
    Config(ConfigError),
    /// `config check` found problems.
    Check { path: PathBuf, problems: Vec<Error> },
    /// A certificate was not made or not read.
    Cert(CertError),
    /// A local cluster cannot be run or steered.
    Dev(DevError),
    /// The demo failed.
    Demo(DemoError),
    /// A fault cannot be set.
    Fault(FaultError),
    /// The system refused.
    Io { action: String, source: io::Error },
    /// Stdout refused.
    Output(io::Error),
}

impl Error {
    /// A failed read.
    pub(super) fn read(error: ClientError) -> Self {
        Self::Client { error, intent: Intent::Read }
    }

    /// A failed write.
    pub(super) fn write(error: ClientError) -> Self {
        Self::Client { error, intent: Intent::Write }
    }

    /// A failed change of the topology or of a keyspace.
    pub(super) fn change(error: ClientError) -> Self {
        Self::Client { error, intent: Intent::Change }
    }

    /// A mistake of the user, and how to correct it.
    pub(super) fn usage(what: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::Usage { what: what.into(), fixes: vec![fix.into()] }
    }

    /// Makes [`Self::Io`] of what the system said.
    pub(super) fn io(action: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let action = action.into();
        move |source| Self::Io { action, source }
    }

    /// True if the reader of the output has gone away.
    pub(super) fn is_broken_pipe(&self) -> bool {
        let (Self::Output(error) | Self::Dev(DevError::Output(error))) = self else { return false };
        error.kind() == io::ErrorKind::BrokenPipe
    }
}

impl From<AdminError> for Error {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Invalid { cause, fix } => Self::usage(cause, fix),
            AdminError::Read(error) => Self::read(error),
            AdminError::Change(error) | AdminError::StalePlan(error) => Self::change(error),
            AdminError::Unfinished(error) => Self::Unfinished(error),
        }
    }
}

impl From<atoll_backup::Error> for Error {
    fn from(error: atoll_backup::Error) -> Self {
        Self::Backup(error)
    }
}

impl From<ProfileError> for Error {
    fn from(error: ProfileError) -> Self {
        Self::Profile(error)
    }
}

impl From<CertError> for Error {
    fn from(error: CertError) -> Self {
        Self::Cert(error)
    }
}

impl From<StartError> for Error {
    fn from(error: StartError) -> Self {
        Self::Node(error)
    }
}

/// The process's exit code for `error`.
pub(super) fn exit_code(error: &Error) -> u8 {
    match error {
        Error::Usage { .. } | Error::Config(_) | Error::Check { .. } => 2,
        Error::Profile(ProfileError::NoAdmin) => 7,
        Error::Profile(_) => 2,
        Error::Client { error, .. } if error.code() == Some(ErrorCode::CursorExpired) => 10,
        Error::Client { error: ClientError::PatchFailed(PatchRejection::KeyMissing), .. } => 3,
        Error::Client { error, .. } | Error::Unfinished(error) => code_of_kind(error.kind()),
        Error::Command { code } | Error::Reported { code } => *code,
        Error::Timeout { .. } => 5,
        Error::LeaseLost => 9,
        Error::NotFound { .. } => 3,
        Error::Siblings { .. } => 6,
        Error::Degraded { .. } | Error::Damaged { .. } => 8,
        Error::Row { cause, .. }
        | Error::LoadStopped { cause, .. }
        | Error::Cursor { cause, .. } => exit_code(cause),
        Error::Backup(error) => code_of_backup(error.kind),
        Error::Node(error) => code_of_start(error),
        Error::Gateway(GatewayError::Certificate(_)) => 7,
        Error::Cert(error) => code_of_cert(error),
        Error::Dev(error) => code_of_dev(error),
        Error::Fault(error) => code_of_fault(error),
        Error::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => 0,
        Error::Gateway(_) | Error::Demo(_) | Error::Io { .. } | Error::Output(_) => 1,
    }
}

fn code_of_kind(kind: ErrorKind) -> u8 {
    match kind {
        ErrorKind::Invalid => 2,
        ErrorKind::Unavailable
        | ErrorKind::Unreachable
        | ErrorKind::Overloaded
        | ErrorKind::SessionBehind => 4,
        ErrorKind::Unknown | ErrorKind::Deadline => 5,
        ErrorKind::Conflict => 6,
        ErrorKind::ConditionFailed => 9,
        ErrorKind::Denied | ErrorKind::Auth => 7,
        // The SDK may learn new kinds; all that are known and not above are internal.
        _ => 1,
    }
}

fn code_of_backup(kind: atoll_backup::ErrorKind) -> u8 {
    use atoll_backup::ErrorKind as Kind;
    match kind {
        Kind::Store | Kind::Interrupted => 1,
        Kind::Invalid => 2,
        Kind::NotFound => 3,
        Kind::Unavailable => 4,
        Kind::Denied => 7,
        Kind::Damaged => 8,
    }
}

fn code_of_start(error: &StartError) -> u8 {
    match error {
        StartError::Credentials(_) => 7,
        StartError::Identity { .. }
        | StartError::TopologyUnreadable { .. }
        | StartError::Topology { .. }
        | StartError::NotMember { .. }
        | StartError::Meta(MetaError::OtherOwner { .. }) => 2,
        StartError::DataDirectory { .. }
        | StartError::Meta(_)
        | StartError::Storage(_)
        | StartError::Bind(_) => 1,
    }
}

fn code_of_cert(error: &CertError) -> u8 {
    match error {
        CertError::Exists { .. }
        | CertError::Taken { .. }
        | CertError::NoCa { .. }
        | CertError::OtherCluster { .. }
        | CertError::OtherIssuer { .. }
        | CertError::OutlivesCa { .. }
        | CertError::EmptyValidity { .. } => 2,
        CertError::KeyMode { .. } | CertError::Content { .. } => 7,
        CertError::Io { .. } | CertError::Crypto { .. } => 1,
    }
}

fn code_of_dev(error: &DevError) -> u8 {
    match error {
        DevError::Certificate(error) => code_of_cert(error),
        DevError::Client(error) => code_of_kind(error.kind()),
        DevError::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => 0,
        error if error.is_usage() => 2,
        _ => 1,
    }
}

fn code_of_fault(error: &FaultError) -> u8 {
    match error {
        FaultError::UnknownName(_) | FaultError::NoLink { .. } | FaultError::Percent { .. } => 2,
        FaultError::Refused { error, .. } => code_of_kind(error.kind()),
        FaultError::NoAnswer { .. } => 4,
    }
}
