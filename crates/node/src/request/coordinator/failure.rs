//! Converts operation errors to the failures that clients receive.

use atoll_protocol::get::GetError;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::limits::Limit;
use atoll_protocol::put::PutError;
use atoll_protocol::quorum::{Level, Shortfall, Tally};
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{Failure, Invalid};

use super::{Coordinator, Get, Target, quorum_spec};
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::MintError;

/// The reason why a node does not serve a request that needs a later topology.
pub(crate) const STALE_TOPOLOGY: &str = "it has not stored the latest topology yet";

/// The failure of a request that was not begun because `limit` was reached.
pub(crate) fn overloaded(limit: Limit) -> Failure {
    Failure::Overloaded { what: limit, retry_after: crate::store::replica::STRIPE_RETRY_AFTER }
}

/// The failure of a put at `level`.
pub(super) fn put_failure(error: PutError, target: &Target, level: Level) -> Failure {
    match error {
        PutError::Unavailable(short) => unavailable(target, level, short),
        PutError::Unknown(short) if seeded_bug(Mutant::UnknownSaidUnavailable) => {
            unavailable(target, level, short)
        }
        PutError::Unknown(Shortfall { dc, needed, have }) => Failure::Unknown {
            level,
            dc: dc.and_then(|dc| target.view.dc_name(dc).cloned()),
            needed,
            acked: have,
        },
    }
}

pub(super) fn get_failure(error: GetError, get: &Get) -> Failure {
    match error {
        GetError::Behind { answered } => Failure::SessionBehind { answered },
        GetError::Full => overloaded(Limit::OutboxFrames),
        GetError::Unavailable(short) => unavailable(&get.target, get.level, short),
        GetError::Deadline(Shortfall { dc, needed, have }) => Failure::Deadline {
            level: get.level,
            dc: dc.and_then(|dc| get.target.view.dc_name(dc).cloned()),
            needed,
            answered: have,
        },
    }
}

pub(crate) fn unavailable(target: &Target, level: Level, short: Shortfall) -> Failure {
    Failure::Unavailable {
        level,
        dc: short.dc.and_then(|dc| target.view.dc_name(dc).cloned()),
        needed: short.needed,
        alive: short.have,
    }
}

/// Converts an `Unknown` outcome to a plain `Deadline` failure, for a change that is known to have had no effect.
pub(crate) fn not_applied(failure: Failure) -> Failure {
    match failure {
        Failure::Unknown { level, dc, needed, acked } => {
            Failure::Deadline { level, dc, needed, answered: acked }
        }
        other => other,
    }
}

impl Coordinator {
    /// The failure of a put or offer whose record was not minted.
    pub(super) fn not_minted(&self, error: MintError, level: Level) -> Failure {
        match error {
            MintError::TooManySiblings { siblings } => {
                Invalid::TooManySiblings { got: siblings }.into()
            }
            MintError::Context { detail } => Invalid::Context { detail }.into(),
            MintError::Expired => Failure::nothing_acked(level),
            // This write may combine several requests, and the others are still valid. So return a failure that clients retry.
            MintError::RequestExpired => self.not_serving(
                "a request ID for the key expired just before the write; retry, and check the clocks if this persists",
            ),
            MintError::NotReplaced(failure) => *failure,
            MintError::Storage { detail } => Failure::Storage { detail },
        }
    }

    /// The failure of a write that could not be forwarded to any replica.
    pub(crate) fn no_coordinator(&self, target: &Target, level: Level) -> Failure {
        self.blame_lag(target, unavailable(target, level, self.requirement(target, level)))
    }

    /// The failure of a forwarded write that got no reply.
    pub(crate) fn unknown_outcome(&self, target: &Target, level: Level) -> Failure {
        put_failure(PutError::Unknown(self.requirement(target, level)), target, level)
    }

    /// How many acknowledgements `level` needs, and in which datacenter, when none has arrived.
    fn requirement(&self, target: &Target, level: Level) -> Shortfall {
        let spec = quorum_spec(target, level, self.inner.cluster.own_dc()).ok();
        spec.and_then(|spec| spec.shortfall(&Tally::new(&spec))).unwrap_or(Shortfall {
            dc: None,
            needed: 1,
            have: 0,
        })
    }

    /// The failure of an operation that ends because this node stops.
    pub(in crate::request) fn stopping(&self) -> Failure {
        self.not_serving("it is stopping")
    }

    pub(crate) fn not_serving(&self, reason: &str) -> Failure {
        let view = self.inner.cluster.view();
        match view.node_name(self.inner.cluster.own()) {
            Some(node) => Failure::NotServing { node: node.clone(), reason: reason.to_owned() },
            None => Failure::Internal { detail: "this node is not in its own topology".to_owned() },
        }
    }

    /// Refuses the serial keys of `partition`, or of all partitions, if acknowledged writes may be lost.
    pub(crate) fn check_doubts(
        &self,
        keyspace: &Keyspace,
        partition: Option<Partition>,
    ) -> Result<(), Failure> {
        if !self.inner.cluster.is_in_doubt(keyspace.id, partition) {
            return Ok(());
        }
        Err(self.not_serving(&format!(
            "serial keyspace `{}` may have lost acknowledged writes, because too many replicas lost their data. Check it with reads at \
             ONE, stop its lease holders, and run `atoll topology acknowledge-loss`",
            keyspace.name
        )))
    }
}
