//! What a group stores in each of its keyspaces, and what it adds for backups (`docs/internals/transactions.md`).
//!
//! Invariant: a part has the keys, cells and results of its own keyspace only.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::Xxh3;

use super::group::{Group, Key, Listing};
use super::{BYTES_MAX, Form, JobResults};
use crate::collections::{VecMap, sort};
use crate::ids::{KeyspaceId, ReaderId};
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, Checked, CheckedCell, Holder, PartState, StoredResult, Verdict};
use crate::transaction::Answer;

/// The size above which a value that is only read is copied once per version, and not into each decision.
const COPIED_ONCE_BYTES: usize = 4 << 10;

/// The versions that a driver remembers having copied. Each takes 16 bytes.
const COPIES_MAX: usize = 1 << 16;

/// The backup programs of the keyspaces that have any.
pub type Readers = VecMap<KeyspaceId, Vec<ReaderId>>;

/// The large values that a driver's committed decisions have included for backups, by a hash of their keys and versions.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Copies(BTreeSet<u128>);

impl Copies {
    /// Remembers the values that the decision of a committed `group` includes.
    pub(super) fn add(&mut self, group: &Group) {
        let copied = group.keys.iter().filter(|key| key.listing == Listing::Included);
        for key in copied.filter(|key| key.bytes() > COPIED_ONCE_BYTES && !key.lacks_value()) {
            if self.0.len() >= COPIES_MAX {
                self.0.clear();
            }
            self.0.insert(fingerprint(key));
        }
    }
}

impl Group {
    /// Takes the effects of the programs, and lists the keys that the writing members have only read.
    pub(super) fn take_results(&mut self, JobResults { results, writes, writers }: JobResults) {
        for (index, results) in results {
            self.members.get_mut(index).expect("it is a member").results.get_or_insert(results);
        }
        self.leave_if(&Answer::Lost(None), &|_, member| member.results.is_none());
        self.keys.iter_mut().zip(writes).for_each(|(key, write)| key.write = write);
        for member in writers.iter().filter_map(|index| self.members.get(*index)) {
            self.concerns_backups |= !member.transaction.program.has_only_single_keys();
            for index in &member.keys {
                let key = self.keys.get_mut(*index).expect("the index names a key");
                if key.write.is_none() && !seeded_bug(Mutant::PartOmitsReadKeys) {
                    key.listing = Listing::Omitted;
                }
            }
        }
    }

    /// Lists all keys that are locked and not written, so that a resolver can probe them.
    pub(super) fn list_all(&mut self) {
        for key in self.keys.iter_mut().filter(|key| key.users > 0 && key.write.is_none()) {
            key.listing = Listing::Omitted;
        }
    }

    /// Undoes [`take_results`](Self::take_results), so that the programs can run again.
    pub(super) fn forget_results(&mut self) {
        if !seeded_bug(Mutant::GuessedRepliesCount) {
            self.members.iter_mut().for_each(|member| member.results = None);
        }
        self.keys.iter_mut().for_each(|key| (key.write, key.listing) = (None, Listing::Unlisted));
        self.concerns_backups = false;
    }

    /// Chooses the listed keys whose cells the decision includes, smallest first. Returns those that must be fetched, and their size.
    pub(super) fn plan_copies(
        &mut self,
        readers: &Readers,
        copies: &Copies,
    ) -> (Vec<usize>, usize) {
        if readers.is_empty() || !self.concerns_backups {
            return (Vec::new(), 0);
        }
        let written = self.keys.iter().filter_map(|key| key.write.as_ref());
        let mut room = BYTES_MAX.saturating_sub(written.map(Cell::value_bytes).sum());
        let is_wanted = |(_, key): &(usize, &mut Key)| {
            key.listing == Listing::Omitted && readers.contains_key(&key.name.keyspace)
        };
        let mut wanted: Vec<_> = self.keys.iter_mut().enumerate().filter(is_wanted).collect();
        sort::by_key(&mut wanted, |(_, key)| key.bytes());
        let (mut lacking, mut bytes) = (Vec::new(), 0);
        for (index, key) in wanted {
            if key.bytes() > COPIED_ONCE_BYTES && copies.0.contains(&fingerprint(key)) {
                key.listing = Listing::Earlier;
            } else if let Some(left) = room.checked_sub(key.bytes()) {
                (key.listing, room) = (Listing::Included, left);
                if key.lacks_value() {
                    lacking.push(index);
                    bytes += key.bytes();
                }
            }
        }
        (lacking, bytes)
    }

    pub(super) fn has_writes(&self) -> bool {
        self.keys.iter().any(|key| key.write.is_some())
    }

    /// The part in `keyspace` for the results and writes of the remaining members.
    pub(super) fn part(
        &self,
        keyspace: KeyspaceId,
        holder: Holder,
        form: Form,
        readers: &Readers,
    ) -> Verdict {
        let Holder { lock, driver, .. } = holder;
        let (mut results, mut kept_until) = (Vec::new(), lock.proof_ends());
        for member in self.members.iter().filter(|member| member.transaction.is_deduplicated()) {
            let stored = |own| member.transaction.to_stored(keyspace, own);
            results.extend(member.results.as_ref().map(stored));
            kept_until = kept_until.max(member.transaction.id.deadline());
        }
        if form == Form::Lone {
            kept_until = lock.id().deadline();
        }
        let keys = || self.keys.iter().filter(|key| key.name.keyspace == keyspace);
        let cells: Vec<_> =
            keys().filter_map(|key| Some((key.name.key.clone(), key.write.clone()?))).collect();
        let (state, keyspaces) = match self.keyspaces() {
            [_] if cells.is_empty() => (PartState::Done, Vec::new()),
            [_] => (PartState::Committed, Vec::new()),
            all @ [first, ..] if *first == keyspace => (PartState::Committed, all.to_vec()),
            all => (PartState::Prepared, all.to_vec()),
        };
        let own = || readers.get(&keyspace).cloned().unwrap_or_default();
        let (mut readers, mut checked) =
            (self.concerns_backups.then(own), keys().filter_map(listed).collect());
        if driver.is_none() {
            results = vec![StoredResult { id: 0, ..results.pop().unwrap_or_default() }];
            (readers, checked) = (Some(Vec::new()), Vec::new());
        }
        let (attempt, is_v4) = (lock.attempt, driver.is_none());
        Verdict { attempt, is_v4, kept_until, state, keyspaces, readers, results, cells, checked }
    }
}

fn listed(key: &Key) -> Option<Checked> {
    let found = &key.locked.as_ref()?.cell;
    let cell = match key.listing {
        Listing::Unlisted => return None,
        Listing::Included if !key.lacks_value() => CheckedCell::Included(found.clone()),
        Listing::Omitted | Listing::Included => CheckedCell::Omitted,
        Listing::Earlier => CheckedCell::Earlier,
    };
    Some(Checked::new(key.name.key.clone(), found.timestamp, cell))
}

fn fingerprint(key: &Key) -> u128 {
    let version = key.locked.as_ref().map_or(0, |locked| locked.cell.timestamp.0);
    let mut hash = Xxh3::new();
    hash.update([key.name.keyspace.0, version].map(u64::to_le_bytes).as_flattened());
    hash.update(&key.name.key);
    hash.digest128()
}
