//! A holder's marks: the keys whose records a quorum get has confirmed.
//!
//! Invariant: a get that was in flight when its key was forgotten leaves no mark, because it may have read the older record.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::ids::{Epoch, NodeIndex};
use crate::merkle::record_digest;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::Record;
use crate::time::MonoTime;

/// The memory of a mark apart from its key: 88 bytes in the map, a third more for unused room there, and two allocations.
const SLOT_BYTES: usize = 192;

/// The result of a holder's quorum get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The [digest](digest_of) of the record.
    pub digest: u64,
    /// The epoch in which the get was planned.
    pub epoch: Epoch,
    /// When the get began.
    pub began: MonoTime,
    /// The other replicas that had the record.
    pub witnesses: Box<[NodeIndex]>,
}

/// A key that a request is about to reveal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyState {
    /// The hash of the stored key.
    pub hash: u64,
    /// The digest of the revealed record, whose mark may stay; `None` if none may.
    pub digest: Option<u64>,
}

/// The right of a get in flight to mark its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket(u64);

/// Marks by the hashes of their keys. Keys with the same hash displace each other.
#[derive(Debug, Default)]
pub struct Marks {
    slots: BTreeMap<u64, Slot>,
    bytes: usize,
    tickets: u64,
}

#[derive(Debug)]
struct Slot {
    key: Bytes,
    ticket: Ticket,
    mark: Option<Mark>,
}

/// The digest of `record` as the storage engine computes it, or 0 for a key without a record.
pub fn digest_of(record: &Record) -> u64 {
    if record.is_empty() { 0 } else { record_digest(&record.encode()) }
}

impl KeyState {
    /// The state of the stored `key`.
    pub fn new(key: &[u8], digest: Option<u64>) -> Self {
        Self { hash: Self::hash_of(key), digest }
    }

    /// The hash of the stored `key`.
    pub fn hash_of(key: &[u8]) -> u64 {
        xxh3_64(key)
    }
}

impl Marks {
    /// Notes that a quorum get of `key` begins. Drops arbitrary other marks to stay within `bytes_max`.
    pub fn begin(&mut self, key: &Bytes, bytes_max: usize) -> Ticket {
        let hash = KeyState::hash_of(key);
        if let Some(slot) = self.slots.get(&hash).filter(|slot| slot.key == *key) {
            return slot.ticket;
        }
        self.remove(hash);
        self.bytes += SLOT_BYTES + key.len();
        while self.bytes > bytes_max
            && let Some((&next, _)) =
                self.slots.range(hash..).next().or_else(|| self.slots.first_key_value())
        {
            self.remove(next);
        }
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        self.slots.insert(hash, Slot { key: key.clone(), ticket, mark: None });
        ticket
    }

    /// Marks `key`, unless it was forgotten since `ticket` was issued.
    pub fn complete(&mut self, key: &[u8], ticket: Ticket, mark: Mark) {
        let slot = self.slots.get_mut(&KeyState::hash_of(key));
        if let Some(slot) = slot.filter(|slot| slot.ticket == ticket) {
            slot.mark = Some(mark);
        }
    }

    /// Drops the mark of a key, unless it is for the revealed record.
    pub fn forget(&mut self, KeyState { hash, digest }: KeyState) {
        let mark = self.slots.get(&hash).and_then(|slot| slot.mark.as_ref());
        let is_current = mark.is_some_and(|mark| Some(mark.digest) == digest);
        if !is_current && (mark.is_some() || !seeded_bug(Mutant::ForgetSparesGetInFlight)) {
            self.remove(hash);
        }
    }

    /// The mark of `key`.
    pub fn get(&self, key: &[u8]) -> Option<&Mark> {
        self.slots.get(&KeyState::hash_of(key)).filter(|slot| slot.key == key)?.mark.as_ref()
    }

    fn remove(&mut self, hash: u64) {
        self.bytes -= self.slots.remove(&hash).map_or(0, |slot| SLOT_BYTES + slot.key.len());
    }
}
