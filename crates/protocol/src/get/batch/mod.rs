//! Reads of several keys with the same replicas: one request to each peer, and one reply.
//!
//! The first replica supplies the records, and the others only their digests. A key on which all agree needs no join and no repair,
//! so its get is complete. Every other key continues in its own [`GetMachine`](super::GetMachine).
//!
//! ```text
//! request   u8 form (0 digests, 1 records), then per key: u16 length, stored key        little-endian
//! reply     per key: u8 0 (unknown) | u8 1 (absent) | u8 2, u64 digest | u8 3, u32 length, record
//! ```
//!
//! Invariant: the replicas of a batch meet its level, and are those that a `GetMachine` with the same plan reads first.

#[cfg(test)]
mod tests;

use bytes::{Buf, BufMut, Bytes};
use xxhash_rust::xxh3::xxh3_64;

use super::{GetPlan, enough};
use crate::ids::{DcIndex, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};
use crate::wire::Call;

/// The method of the call.
pub const METHOD: &str = "replica.read";

/// The maximum number of keys in a batch. A replica looks them up in well under a millisecond.
pub const KEYS_MAX: usize = 128;

/// The maximum record bytes in a reply. Further keys are [`Held::Unknown`].
pub const RECORD_BYTES_MAX: usize = 256 << 10;

/// What a replica returns for each key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Form {
    /// The digest of its record.
    Digests = 0,
    /// Its record.
    Records = 1,
}

/// A replica's answer for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Held {
    /// The replica cannot answer immediately. The key must be read on its own, which returns the record or the error.
    Unknown,
    /// The replica has no record.
    Absent,
    /// The [`digest`] of its record.
    Digest(u64),
    /// Its encoded record.
    Record(Bytes),
    /// Its encoded record and the cached [`digest`], so that a comparison need not read the record. It is sent as a `Record`.
    Cached(Bytes, u64),
}

impl Held {
    /// Whether this replica is known to have the same record as the one that answered `first`.
    pub fn confirms(&self, first: &Self) -> bool {
        let is_same = |own: u64, other: u64| own == other || seeded_bug(Mutant::BatchIgnoresDigest);
        match (self, first) {
            (Self::Absent, Self::Absent) => true,
            (Self::Digest(own), Self::Record(record)) => is_same(*own, digest(record)),
            (Self::Digest(own), Self::Cached(_, digest)) => is_same(*own, *digest),
            (Self::Unknown, _) => seeded_bug(Mutant::BatchCountsUnknown),
            _ => false,
        }
    }

    /// Appends this answer to a reply.
    pub fn encode(&self, reply: &mut Vec<u8>) {
        match self {
            Self::Unknown => reply.put_u8(0),
            Self::Absent => reply.put_u8(1),
            Self::Digest(digest) => {
                reply.put_u8(2);
                reply.put_u64_le(*digest);
            }
            Self::Record(record) | Self::Cached(record, _) => {
                assert!(record.len() <= RECORD_BYTES_MAX, "a longer record is read alone");
                reply.put_u8(3);
                reply.put_u32_le(u32::try_from(record.len()).unwrap_or(u32::MAX));
                reply.put_slice(record);
            }
        }
    }
}

/// The digest that the storage engine keeps for an encoded record.
pub fn digest(record: &[u8]) -> u64 {
    xxh3_64(record)
}

/// The replicas to read, beginning with the one that supplies the records. `None` if the gets of `plan` cannot be batched.
///
/// Batches use only replicas in `own_dc`, because a key on which replicas differ needs a second round trip.
pub fn replicas(plan: &GetPlan, own_dc: DcIndex) -> Option<Vec<NodeIndex>> {
    assert!(plan.at_least.is_none() && plan.extension.is_none(), "sessions and touches run alone");
    debug_assert!(
        plan.replicas.iter().all(|replica| replica.partner.is_none()),
        "joint partitions run alone"
    );
    let nodes = enough(&plan.spec, &plan.replicas).ok()?;
    let is_local =
        plan.replicas.iter().all(|replica| replica.dc == own_dc || !nodes.contains(&replica.node));
    let peers = nodes.strip_prefix(&[plan.coordinator]).unwrap_or(&nodes);
    (is_local && !peers.is_empty() && !peers.contains(&plan.coordinator)).then_some(nodes)
}

/// The call that carries a request.
pub fn call() -> Call {
    Call { method: METHOD.to_owned(), params: String::new() }
}

/// The payload of a request.
pub fn encode_request<'a>(form: Form, keys: impl Iterator<Item = &'a [u8]> + Clone) -> Bytes {
    debug_assert!(keys.clone().count() <= KEYS_MAX);
    let mut payload = Vec::with_capacity(1 + keys.clone().map(|key| 2 + key.len()).sum::<usize>());
    payload.put_u8(form as u8);
    for key in keys {
        payload.put_u16_le(u16::try_from(key.len()).expect("keys are shorter"));
        payload.put_slice(key);
    }
    payload.into()
}

/// The form and the stored keys of a request; `None` if it is malformed.
pub fn decode_request(mut payload: Bytes) -> Option<(Form, Vec<Bytes>)> {
    let form = *[Form::Digests, Form::Records].get(usize::from(payload.try_get_u8().ok()?))?;
    let mut keys = Vec::new();
    while !payload.is_empty() && keys.len() < KEYS_MAX {
        let length = payload.try_get_u16_le().ok()?;
        keys.push(split(&mut payload, length.into())?);
    }
    payload.is_empty().then_some((form, keys))
}

/// The answers in a reply for `count` keys; `None` if it is malformed.
pub fn decode_reply(mut payload: Bytes, count: usize) -> Option<Vec<Held>> {
    let mut answers = Vec::with_capacity(count);
    for _ in 0..count {
        answers.push(match payload.try_get_u8().ok()? {
            0 => Held::Unknown,
            1 => Held::Absent,
            2 => Held::Digest(payload.try_get_u64_le().ok()?),
            3 => {
                let length = payload.try_get_u32_le().ok()?;
                Held::Record(split(&mut payload, length as usize)?)
            }
            _ => return None,
        });
    }
    payload.is_empty().then_some(answers)
}

fn split(bytes: &mut Bytes, length: usize) -> Option<Bytes> {
    (length <= bytes.len()).then(|| bytes.split_to(length))
}
