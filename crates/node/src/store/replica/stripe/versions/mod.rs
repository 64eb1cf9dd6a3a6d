//! A cache of the versions of recently written keys, so that an overwrite needs no read.
//!
//! | cached | saves |
//! |---|---|
//! | a serial key's last accepted round | the read before a vote for a later round |
//! | a digest of an overwritten key's version vector | the read before a put with that context, and the merge of such a put from a peer |
//!
//! Invariant: if a key is cached, its stored record has no write, round or promise beyond the cached version. Every write of the stripe
//! updates the cache. An ingestion or a failed write clears it. Other changes only remove records.

#[cfg(test)]
mod tests;

use atoll_protocol::ids::Incarnation;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::record::{Cell, CellBody, Record, RoundId};
use atoll_protocol::time::WallTime;
use atoll_protocol::version::Timestamp;
use bytes::Bytes;
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

use super::super::{DELTA_BASE_BYTES_MIN, MintRequest, StoredKey};
use super::{Draft, Stripe, Write};
use crate::mutants::{Mutant, seeded_bug};

/// What the cache knows about a stored record.
#[derive(Clone, Copy)]
pub(super) enum Version {
    /// The last accepted Paxos round of a serial record that has no pending promise and no lock.
    Round(RoundId),
    /// A record with one plain value, which is too short to be the base of a delta. A put that replaces it needs only these fields.
    /// `expires_at` is [`WallTime::MAX`] if it never expires.
    Value { vector: u64, timestamp: Timestamp, expires_at: WallTime },
    /// Any other record of a keyspace with siblings. `vector` is the digest of its version vector.
    Cells { vector: u64 },
}

impl Version {
    /// The version of a record with `length` encoded bytes. A key that was never overwritten is not cached, so that a bulk load
    /// neither fills the cache nor evicts other keys.
    pub(super) fn of(record: &Record, length: usize) -> Option<Self> {
        if record.is_serial() {
            return record
                .accepted()
                .filter(|_| record.promise().is_none() && record.lock().is_none())
                .map(Self::Round);
        }
        record.floors().next()?;
        let (vector, mut cells) = (digest(record.counters()), record.cells().map(|(_, cell)| cell));
        Some(match (cells.next(), cells.next()) {
            (Some(&Cell { timestamp, expires_at, body: CellBody::Value(_) }), None)
                if length < DELTA_BASE_BYTES_MIN =>
            {
                Self::Value { vector, timestamp, expires_at: expires_at.unwrap_or(WallTime::MAX) }
            }
            _ => Self::Cells { vector },
        })
    }
}

impl Stripe {
    /// Updates the cache for a write of `key`. Returns whether the key was cached.
    pub(super) fn note_version(&mut self, key: &StoredKey, write: &Write) -> bool {
        let version: Option<Version> = match write {
            Write::Whole(image) => image.version,
            Write::Operand(_) | Write::Purge => None,
        };
        let keeps_stale: Mutant = match write.image() {
            Some(image) if image.is_serial => Mutant::CachedRoundHidesPromise,
            _ => Mutant::CachedVersionHidesSibling,
        };
        (version.is_some() || !seeded_bug(keeps_stale)) && self.versions.set(key, version)
    }

    /// Returns a placeholder for the stored record if the cache shows that `offer` has a later round. The stored value is about to
    /// be replaced, so only its round matters.
    pub(super) fn superseded_by_offer(
        &self,
        draft: &Draft,
        key: &StoredKey,
        offer: &Record,
    ) -> Option<Record> {
        let Version::Round(round) = self.version(draft, key)? else { return None };
        let cell = Cell { timestamp: round.term.time, expires_at: None, body: CellBody::Tombstone };
        (offer.accepted()? > round).then(|| Record::proposing(round, cell, []))
    }

    /// Returns a placeholder for the stored record if the cache shows that `put` has exactly its context.
    pub(super) fn superseded_by_put(
        &self,
        draft: &Draft,
        key: &StoredKey,
        put: &MintRequest,
    ) -> Option<Record> {
        let Version::Value { vector, timestamp, expires_at } = self.version(draft, key)? else {
            return None;
        };
        let body = CellBody::Value(Bytes::new());
        let cell = Cell { timestamp, expires_at: Some(expires_at), body };
        (put.conflict == Conflict::Siblings && digest(put.context.entries()) == vector)
            .then(|| Record::placeholder(&put.context, cell))
    }

    /// Whether the cache shows that `incoming` supersedes every stored write of `key`. Their join is then `incoming` itself.
    pub(super) fn is_superseded(&self, draft: &Draft, key: &StoredKey, incoming: &Record) -> bool {
        match self.version(draft, key) {
            Some(Version::Value { vector, .. } | Version::Cells { vector }) => {
                digest(incoming.floors()) == vector
            }
            Some(Version::Round(_)) | None => false,
        }
    }

    /// The cached version of `key`, unless the key has a write that is not stored yet.
    fn version(&self, draft: &Draft, key: &StoredKey) -> Option<Version> {
        let version: Version = self.versions.get(key)?;
        (draft.get(key).is_none() && !self.unwritten.contains_key(key)).then_some(version)
    }
}

/// The digest of a version vector. It is compared only with those of the same key.
fn digest(vector: impl Iterator<Item = (Incarnation, u64)>) -> u64 {
    let entries: SmallVec<[[u8; 8]; 2], 8> =
        vector.map(|(writer, counter)| [writer.0, counter].map(u64::to_le_bytes)).collect();
    xxh3_64(entries.as_flattened().as_flattened())
}
