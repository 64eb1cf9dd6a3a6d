//! Why a command has failed. An error keeps its type until it is encoded, because its code depends on the rest of the pipeline.

use std::fmt;

use atoll_protocol::redis::Halt;
use atoll_protocol::types::Reply;
use atoll_protocol::wire::Failure;

/// The result of a command.
pub(crate) type Answer = Result<Reply, Error>;

#[derive(Clone, Debug)]
pub(crate) enum Error {
    /// The command's own error, or a refusal that a retry would meet again.
    Final(Reply),
    Failed(Box<Failure>),
    /// The command has not started.
    Skipped(Halt),
    /// It may have had an effect, for this reason.
    Unknown(String),
}

/// The code of an error that has had no effect, and may soon be gone.
#[derive(Clone, Copy)]
pub(crate) enum Retry {
    /// Client libraries send the whole pipeline again.
    Automatic,
    /// Only the application can tell what to send again.
    Manual,
}

impl From<Reply> for Error {
    fn from(refusal: Reply) -> Self {
        Self::Final(refusal)
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        Self::Failed(Box::new(failure))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Final(Reply::Error(text)) | Self::Unknown(text) => f.write_str(text),
            Self::Final(_) => f.write_str("the reply has an unexpected type"),
            Self::Failed(failure) => failure.fmt(f),
            Self::Skipped(halt) => write!(f, "the command did not run, because {halt}"),
        }
    }
}

impl Error {
    /// Turns an error reply into an error.
    pub(crate) fn check(reply: Reply) -> Answer {
        if matches!(reply, Reply::Error(_)) { Err(Self::Final(reply)) } else { Ok(reply) }
    }

    /// The error for a command of which one part has failed with this one.
    pub(crate) fn partly_applied(&self, effect: &str) -> Self {
        Self::Unknown(format!("{effect}; one part failed: {self}"))
    }

    pub(crate) fn may_have_applied(&self) -> bool {
        match self {
            Self::Failed(failure) => failure.may_have_applied(),
            Self::Unknown(_) => true,
            Self::Final(_) | Self::Skipped(_) => false,
        }
    }

    /// Whether the command has had no effect, and may soon succeed.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            Self::Failed(failure) => failure.is_retryable() && !failure.may_have_applied(),
            Self::Skipped(_) => true,
            Self::Final(_) | Self::Unknown(_) => false,
        }
    }

    pub(crate) fn into_reply(self, retry: Retry) -> Reply {
        let code = match (&self, retry) {
            (Self::Final(reply), _) => return reply.clone(),
            _ if self.may_have_applied() => "UNKNOWN",
            (_, Retry::Automatic) if self.is_transient() => "TRYAGAIN",
            (_, Retry::Manual) if self.is_transient() => "NOTRUN",
            (Self::Failed(failure), _) if matches!(**failure, Failure::Denied { .. }) => "NOPERM",
            _ => "ERR",
        };
        Reply::Error(format!("{code} {self}"))
    }
}

impl From<Error> for Reply {
    /// For an element of a larger reply, and for a refusal. go-redis would repeat a whole transaction after a nested `TRYAGAIN`.
    fn from(error: Error) -> Self {
        error.into_reply(Retry::Manual)
    }
}
