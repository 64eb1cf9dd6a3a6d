//! A job: one request with its routing target and limits.

use std::num::{NonZeroU32, NonZeroU64};
use std::time::{Duration, Instant};

use atoll_protocol::codec::CodecError;
use atoll_protocol::dispatch::{Access, Reach};
use atoll_protocol::frame::Frame;
use atoll_protocol::ids::Name;
use atoll_protocol::token::Token;
use atoll_protocol::wire::{
    Envelope, Extended, Extensions, Method, Reply, Request, from_json, large,
};
use bytes::Bytes;

use crate::cluster::Key;
use crate::error::{Error, Operation};
use crate::profile::Profile;
use crate::runtime;

/// Minimum deadline of administrative requests. Some fan out to all nodes and wait for unresponsive
/// ones.
const CONTROL_DEADLINE_MIN: Duration = Duration::from_secs(5);

/// One request on its way.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) request: Request,
    pub(crate) payload: Bytes,
    pub(crate) operation: Operation,
    pub(crate) aim: Aim,
    pub(crate) limits: Limits,
    pub(crate) extensions: Extensions,
}

/// Which nodes may answer.
#[derive(Clone, Debug)]
pub(crate) enum Aim {
    /// Prefer a replica of the token, if given, or else of the key.
    Key { keyspace: Name, key: Bytes, token: Option<Token>, reach: Reach },
    /// Any node.
    Anyone,
    /// Exactly this node.
    Node(Name),
}

/// The timeouts and attempt limit of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// When it ends.
    pub(crate) deadline: Instant,
    /// What was allowed, for the error.
    pub(crate) allowed: Duration,
    /// The time after which a read is hedged.
    pub(crate) attempt_timeout: Duration,
    /// If given, the request is also hedged once its node has been silent for this long.
    pub(crate) silence_max: Option<Duration>,
    /// Time that is waited for a connection before another node is asked.
    pub(crate) dial_timeout: Duration,
    /// Maximum number of attempts.
    pub(crate) attempts_max: u32,
    /// Whether the node may hold the request until something changes.
    pub(crate) is_long_poll: bool,
    pub(crate) purpose: Purpose,
}

/// What admission must know about the operation that a request belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The request is the whole operation.
    Single,
    /// A read followed by a write.
    ReadThenWrite,
    /// The renewal or release of a lease.
    Renewal,
}

/// A reply with where it came from.
#[derive(Clone, Debug)]
pub(crate) struct Answer {
    pub(crate) node: Name,
    pub(crate) operation: Operation,
    pub(crate) reply: Reply,
    pub(crate) payload: Bytes,
    /// From the extension of that name.
    pub(crate) version_max: Option<NonZeroU64>,
}

impl Limits {
    /// The limits of a data request that begins now.
    pub(crate) fn begin(profile: &Profile, allowed: Duration) -> Self {
        // Cap the deadline so that `Instant` cannot overflow.
        let century = Duration::from_secs(3_153_600_000);
        let deadline = runtime::now() + allowed.min(century);
        let Profile { attempt_timeout, attempts_max, .. } = *profile;
        let dial_timeout = attempt_timeout;
        Self {
            deadline,
            allowed,
            attempt_timeout,
            silence_max: None,
            dial_timeout,
            attempts_max,
            is_long_poll: false,
            purpose: Purpose::Single,
        }
    }

    /// The limits of an operator's request that begins now.
    pub(crate) fn control(profile: &Profile) -> Self {
        let allowed = profile.deadline.max(CONTROL_DEADLINE_MIN);
        // Status and explain wait for nodes that are down; another node would wait as well.
        Self { attempt_timeout: allowed, ..Self::begin(profile, allowed) }
    }

    /// The same limits, for a request that is safe to repeat, but may be slow on a healthy node. It leaves a silent node as fast as
    /// a get does. If the node answers probes, a read is hedged after half of its time, and a write never.
    pub(crate) fn watched(self) -> Self {
        let attempt_timeout = self.attempt_timeout.max(self.allowed / 2);
        Self { attempt_timeout, silence_max: Some(self.attempt_timeout), ..self }
    }

    /// The same limits, for an operation that reads and then writes.
    pub(crate) fn in_two_steps(self) -> Self {
        Self { purpose: Purpose::ReadThenWrite, ..self }
    }

    /// Time that is left.
    pub(crate) fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(runtime::now())
    }
}

impl Job {
    pub(super) fn access(&self) -> Access {
        match self.operation {
            Operation::Read => Access::Read,
            Operation::Write => Access::Write,
        }
    }

    /// Encodes one attempt. `shed` counts the refusals to report to the node.
    pub(super) fn to_frame(
        &self,
        envelope: Envelope,
        shed: Option<NonZeroU32>,
    ) -> Result<Frame, CodecError> {
        let mut request = Extended::<&Request>::from(&self.request);
        request.extensions = self.extensions.clone();
        request.extensions.accepts_extensions = true;
        request.extensions.accepts_large_reply = large::may_overflow(&self.request);
        request.extensions.shed = shed;
        request.to_frame(self.payload.clone(), envelope)
    }

    /// An operator's request without a payload.
    pub(crate) fn control(request: Request, operation: Operation, profile: &Profile) -> Self {
        let (aim, mut limits) = (Aim::Anyone, Limits::control(profile));
        limits.silence_max = (operation == Operation::Read).then_some(profile.attempt_timeout);
        Self {
            request,
            payload: Bytes::new(),
            operation,
            aim,
            limits,
            extensions: Extensions::NONE,
        }
    }
}

impl Aim {
    /// The key that it is about.
    pub(crate) fn key(&self) -> Option<Key<'_>> {
        match self {
            Self::Key { keyspace, key, token, .. } => Some(Key { keyspace, key, token: *token }),
            Self::Anyone | Self::Node(_) => None,
        }
    }

    /// The datacenters that may serve the request.
    pub(crate) fn reach(&self) -> Reach {
        match self {
            Self::Key { reach, .. } => *reach,
            Self::Anyone | Self::Node(_) => Reach::AllDcs,
        }
    }
}

impl Answer {
    /// Decodes the reply to a call of `M`.
    pub(crate) fn result_of<M: Method>(&self) -> Result<M::Reply, Error> {
        match &self.reply {
            Reply::Call(json) => {
                from_json(json).map_err(|error| self.malformed(&error.to_string()))
            }
            Reply::Changed(Err(rejection)) => Err(Error::Rejected(rejection.clone())),
            _ => Err(self.unexpected()),
        }
    }

    /// The error for a reply of another kind than the request's.
    pub(crate) fn unexpected(&self) -> Error {
        self.malformed("a reply of another kind than the request")
    }

    /// The error for a reply that makes no sense.
    pub(crate) fn malformed(&self, detail: &str) -> Error {
        let (node, operation) = (self.node.clone(), self.operation);
        Error::Malformed { node, operation, detail: detail.to_owned() }
    }
}
