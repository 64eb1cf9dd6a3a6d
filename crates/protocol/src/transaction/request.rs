//! A transaction on the wire: a named call with the program as its payload.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Program;
use crate::codec::{CodecError, decode_payload, encode_payload};
use crate::collections::VecSet;
use crate::ids::{KeyspaceId, Name};
use crate::record::Lock;
use crate::serial::Action;
use crate::time::WallTime;
use crate::topology::Right;
use crate::types::RequestId;
use crate::wire::{Effect, Invalid, Method, Rule};

/// Runs the [`Program`] in the payload. The payload of the reply has its [`Results`](super::Results).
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

/// Runs the reads or writes in the payload in several keyspaces. The payload of the reply has their [`Results`](super::Results).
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
    /// For each key, the index of its keyspace in the call.
    pub places: Vec<u8>,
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
        Ok(Self { id, program, payload, places })
    }

    /// The transaction of a `call` with this `payload`.
    ///
    /// # Errors
    /// The program is invalid, or is not what the call has announced.
    pub fn decode(call: &RunTransaction, payload: Bytes) -> Result<Self, Invalid> {
        let transaction = Self::decode_placed(call.id, &[()], Vec::new(), payload)?;
        let program = &transaction.program;
        if program.right() > call.right || program.len() > call.keys.into() {
            return Err(unannounced());
        }
        Ok(transaction)
    }

    /// The same for several keyspaces.
    ///
    /// # Errors
    /// The same.
    pub fn decode_across(call: &RunAcross, payload: Bytes) -> Result<Self, Invalid> {
        let names: Vec<_> = call.keyspaces.iter().map(|(name, _)| name).collect();
        let transaction = Self::decode_placed(call.id, &names, call.places.clone(), payload)?;
        let has_rights = (0..=u8::MAX)
            .zip(&call.keyspaces)
            .all(|(place, (_, right))| transaction.right_in(place) <= *right);
        has_rights.then_some(transaction).ok_or_else(unannounced)
    }

    /// The transaction `id` with the program in `payload`, whose `places` refer to `keyspaces`. With one keyspace, they may be empty.
    ///
    /// # Errors
    /// The program is invalid, or has Redis commands in several keyspaces. A keyspace is repeated, or has no operation.
    pub fn decode_placed<K: Ord>(
        id: RequestId,
        keyspaces: &[K],
        mut places: Vec<u8>,
        payload: Bytes,
    ) -> Result<Self, Invalid> {
        let program: Program = decode_payload(&payload).map_err(malformed)?;
        if places.is_empty() {
            places.resize(program.len(), 0);
        }
        program.check_across(&places)?;
        let distinct: VecSet<_> = keyspaces.iter().collect();
        let used: VecSet<_> = places.iter().map(|place| usize::from(*place)).collect();
        let is_valid = distinct.len() == keyspaces.len()
            && used.iter().copied().eq(0..keyspaces.len())
            && (keyspaces.len() == 1 || matches!(program, Program::Reads(_) | Program::Writes(_)));
        is_valid.then_some(Self { id, program, payload, places }).ok_or_else(unannounced)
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
}

fn unannounced() -> Invalid {
    let detail = "the transaction needs other rights, keyspaces or more keys than announced";
    Invalid::Message { detail: detail.to_owned() }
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
