//! A transaction on the wire: a named call with the program as its payload.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::{Program, Results};
use crate::codec::{CodecError, decode_payload, encode_payload};
use crate::ids::{KeyspaceId, Name};
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Lock, StoredResult, Verdict};
use crate::serial::{Action, Needs};
use crate::time::WallTime;
use crate::topology::Right;
use crate::types::RequestId;
use crate::wire::{Effect, Failure, Invalid, Method, Rule};

/// Runs the [`Program`] in the payload. The payload of the reply has its [`Results`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RunTransaction {
    /// A serial keyspace.
    pub keyspace: Name,
    /// Identifies all sendings of this transaction.
    #[serde(with = "id_as_text")]
    pub id: RequestId,
    /// The grant that the program needs.
    pub right: Right,
    /// The number of its keys, for admission.
    pub keys: u16,
}

/// The reply to [`RunTransaction`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TransactionReply {
    /// The keyspace in which it ran, which is part of the contexts of its keys.
    pub keyspace: KeyspaceId,
}

/// Runs the reads or writes in the payload in several keyspaces. The payload of the reply has their [`Results`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RunAcross {
    /// Two to [`KEYSPACES_MAX`](super::KEYSPACES_MAX) serial keyspaces, each with the grant that its operations need.
    pub keyspaces: Vec<(Name, Right)>,
    /// For each operation, the index of its keyspace.
    pub places: Vec<u8>,
    /// Identifies all sendings of this transaction.
    #[serde(with = "id_as_text")]
    pub id: RequestId,
}

/// The reply to [`RunAcross`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AcrossReply {
    /// The IDs of the call's keyspaces, in its order.
    pub keyspaces: Vec<KeyspaceId>,
}

/// Asks which transaction has locked a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetLock {
    /// The keyspace.
    pub keyspace: Name,
    /// The key.
    pub key: Vec<u8>,
}

/// The lock of a key, according to the replicas that have answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LockReport {
    /// The ID of its group, or the request ID of a lone transaction.
    #[serde(with = "id_as_text")]
    pub transaction: RequestId,
    /// How long ago that attempt began, in milliseconds.
    pub age_ms: u64,
}

/// A program with its identity.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Transaction {
    /// Its request ID.
    pub id: RequestId,
    /// What it does.
    pub program: Program,
    /// The encoded program.
    pub payload: Bytes,
    /// The keys of the program, each with what its lock must return.
    pub keys: Vec<(Bytes, Needs)>,
    /// For each key, the index of its keyspace in the call.
    pub places: Vec<u8>,
    pub(super) digest: u128,
}

impl Method for RunTransaction {
    const NAME: &'static str = "transaction.run";
    // The request ID makes it safe to repeat.
    const EFFECT: Effect = Effect::Report;
    type Reply = TransactionReply;

    fn rule(&self) -> Rule<'_> {
        Rule::Grant(&self.keyspace, self.right)
    }
}

impl Method for RunAcross {
    const NAME: &'static str = "transaction.run-across";
    const EFFECT: Effect = Effect::Report;
    type Reply = AcrossReply;

    // The node checks the other keyspaces in the same way.
    fn rule(&self) -> Rule<'_> {
        self.keyspaces.first().map_or(Rule::Anyone, |(name, right)| Rule::Grant(name, *right))
    }
}

impl Method for GetLock {
    const NAME: &'static str = "transaction.lock";
    const EFFECT: Effect = Effect::Report;
    type Reply = Option<LockReport>;

    fn rule(&self) -> Rule<'_> {
        Rule::Grant(&self.keyspace, Right::Read)
    }
}

impl TransactionReply {
    /// The reply from `keyspace`.
    pub fn new(keyspace: KeyspaceId) -> Self {
        Self { keyspace }
    }
}

impl AcrossReply {
    /// The reply from `keyspaces`.
    pub fn new(keyspaces: Vec<KeyspaceId>) -> Self {
        Self { keyspaces }
    }
}

impl GetLock {
    /// Asks for the lock of `key`.
    pub fn new(keyspace: Name, key: &[u8]) -> Self {
        Self { keyspace, key: key.to_vec() }
    }
}

impl LockReport {
    /// Describes `lock` at the time `now`.
    pub fn new(lock: Lock, now: WallTime) -> Self {
        Self {
            transaction: lock.id(),
            age_ms: now.as_micros().saturating_sub(lock.attempt.time.0) / 1_000,
        }
    }
}

impl Transaction {
    /// The transaction `id`.
    ///
    /// # Errors
    /// The program is [invalid](Program::check).
    pub fn new(id: RequestId, program: Program) -> Result<Self, Invalid> {
        let places = vec![0; program.len()];
        Self::across(id, program, places)
    }

    /// The transaction `id`, whose operations are in the keyspaces with these indices.
    ///
    /// # Errors
    /// The program is [invalid](Program::check), or has too many keyspaces.
    pub fn across(id: RequestId, program: Program, places: Vec<u8>) -> Result<Self, Invalid> {
        program.check_across(&places)?;
        let payload = encode_payload(&program).map_err(malformed)?;
        Ok(Self::of(id, program, payload, places))
    }

    /// The transaction of a `call` with this `payload`.
    ///
    /// # Errors
    /// The program is invalid, or is not what the call has announced.
    pub fn decode(call: &RunTransaction, payload: Bytes) -> Result<Self, Invalid> {
        let program: Program = decode_payload(&payload).map_err(malformed)?;
        program.check()?;
        if program.right() > call.right || program.len() > call.keys.into() {
            let detail = "the transaction needs another right or more keys than announced";
            return Err(Invalid::Message { detail: detail.to_owned() });
        }
        let places = vec![0; program.len()];
        Ok(Self::of(call.id, program, payload, places))
    }

    fn of(id: RequestId, program: Program, payload: Bytes, places: Vec<u8>) -> Self {
        let keys = program.keys().into_iter().map(|(key, .., needs)| (key, needs)).collect();
        Self { id, program, keys, places, digest: xxh3_128(&payload), payload }
    }

    /// The call that runs it in `keyspace`.
    pub fn call(&self, keyspace: Name) -> RunTransaction {
        let keys = u16::try_from(self.program.len()).unwrap_or(u16::MAX);
        RunTransaction { keyspace, id: self.id, right: self.program.right(), keys }
    }

    /// The call that runs it in `keyspaces`, to which its [places](Self::places) refer.
    pub fn call_across(&self, keyspaces: Vec<Name>) -> RunAcross {
        let keyspaces = (0..).zip(keyspaces).map(|(place, name)| (name, self.right_in(place)));
        RunAcross { keyspaces: keyspaces.collect(), places: self.places.clone(), id: self.id }
    }

    /// The grant that it needs in the keyspace `place`. Checks alone need only a read grant.
    fn right_in(&self, place: u8) -> Right {
        let Program::Writes(writes) = &self.program else { return self.program.right() };
        let mut own = writes.iter().zip(&self.places).filter(|(_, own)| **own == place);
        if own.all(|(write, _)| write.change.action == Action::Read) {
            Right::Read
        } else {
            Right::Write
        }
    }

    /// Whether all its sendings must get one result. Reads have no effect, and Redis commands are sent once.
    pub fn is_deduplicated(&self) -> bool {
        matches!(self.program, Program::Writes(_))
    }

    /// What a decision stores of its `results`.
    pub(super) fn to_stored(&self, results: &Results) -> StoredResult {
        let encoded = encode_payload(results).expect("a result without values is small");
        StoredResult { id: self.id.0, digest: self.digest, encoded }
    }

    /// Its results, if `verdict` has any for its ID. They are an error if that was used for another request.
    pub(super) fn results_in(&self, verdict: &Verdict) -> Option<Result<Results, Failure>> {
        let is_own = |stored: &&StoredResult| {
            verdict.is_v4 || stored.id == self.id.0 || seeded_bug(Mutant::ResultOfAnotherMember)
        };
        let stored = verdict.results.iter().find(is_own)?;
        if stored.digest != self.digest {
            let detail = "the request ID was already used for another transaction; create a new ID for each one";
            return Some(Err(Invalid::Message { detail: detail.to_owned() }.into()));
        }
        let decoded = decode_payload(&stored.encoded);
        Some(decoded.map_err(|error| Failure::Internal { detail: error.to_string() }))
    }
}

fn malformed(error: CodecError) -> Invalid {
    Invalid::Message { detail: format!("the transaction cannot be encoded or decoded: {error}") }
}

mod id_as_text {
    use serde::{Deserialize, Deserializer, Serializer};

    use crate::types::RequestId;

    pub(super) fn serialize<S: Serializer>(id: &RequestId, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(id)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<RequestId, D::Error> {
        String::deserialize(from)?.parse().map_err(serde::de::Error::custom)
    }
}
