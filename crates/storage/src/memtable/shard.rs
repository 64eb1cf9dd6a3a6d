//! [`Shard`]: the entries of one range of a memtable's keys.
//!
//! 1. Entries are appended to one vector. Each links to the previous entry of its key, so an overwrite needs no list of its own.
//! 2. A hash index leads from a key to its *chain*, which names the newest link.
//! 3. Keys are sorted only when a scan or a flush needs their order, and each key only once.
//! 4. Every [`CHAIN_FOLD_LENGTH`] operands, the writer stores the join so far in the newest link. This bounds the number of
//!    operands that a read of a hot key has to join.
//!
//! Invariants
//! - Chains and links keep their positions. The only modification of a link is storing a join in the newest one.
//! - The hash index is never iterated, so its layout affects no result.

use std::sync::Arc;

use bytes::Bytes;
use hashbrown::{HashTable, hash_table};
use parking_lot::Mutex;

use crate::codec::{key_prefix, length_u32};
use crate::entry::{Entry, Fetch, Pointer, Value};
use crate::error::Error;
use crate::fold::{Floor, Fold, Stack};
use crate::merge::MergeOperator;
use crate::sstable::KeyHash;

/// A key's chain stores the merged result after every this many operands. A read then joins at most 17 entries, and only one
/// write in 16 pays for a join.
const CHAIN_FOLD_LENGTH: u32 = 16;

/// Keys and their entries.
#[derive(Default)]
pub(super) struct Shard {
    /// Positions in `chains`, by the hash of the key.
    index: HashTable<u32>,
    chains: Vec<Chain>,
    links: Vec<Link>,
    /// Indexes into `chains`, sorted by key. Keys added since the last sort are not included yet. It has its own lock, so that
    /// sorting does not block point reads.
    order: Mutex<Arc<[u32]>>,
}

/// A key and the head of the list of its entries.
pub(super) struct Chain {
    key: Bytes,
    /// The key's first eight bytes. Hashed keys differ in these, so sorting compares integers and does not follow pointers.
    prefix: u64,
    hash: KeyHash,
    /// The index of the key's newest entry in the shard's `links`.
    newest: u32,
    /// The number of merge operands since the last put, delete or precomputed merge result.
    unfolded: u32,
}

/// One entry of a key.
struct Link {
    entry: Entry,
    /// The index of the key's previous entry in the shard's `links`.
    older: Option<u32>,
    /// The precomputed join of this entry with the older ones, back to the last put or delete or the start of the chain.
    folded: Option<Box<Value>>,
}

impl Chain {
    pub(super) fn key(&self) -> &Bytes {
        &self.key
    }

    /// Sorts like the key. The full key breaks ties between equal prefixes, including ties caused by padding.
    fn sort_key(&self) -> (u64, &[u8]) {
        (self.prefix, &self.key)
    }
}

impl Shard {
    /// Adds the newest entry of `key`. If this also precomputes the merge of the key's operands, returns the result's size, or
    /// else 0.
    pub(super) fn insert(&mut self, key: Bytes, entry: Entry, merge: &dyn MergeOperator) -> u64 {
        debug_assert!(self.links.last().is_none_or(|last| last.entry.sequence < entry.sequence));
        let (hash, newest) = (KeyHash::of(&key), length_u32(self.links.len()));
        let chains = &mut self.chains;
        let slot = self.index.entry(
            hash.bits(),
            |position| item(chains, *position).key == key,
            |position| item(chains, *position).hash.bits(),
        );
        let (position, older) = match slot {
            hash_table::Entry::Occupied(slot) => {
                (*slot.get(), Some(item(chains, *slot.get()).newest))
            }
            hash_table::Entry::Vacant(slot) => {
                let position = *slot.insert(length_u32(chains.len())).get();
                chains.push(Chain { prefix: key_prefix(&key), key, hash, newest, unfolded: 0 });
                (position, None)
            }
        };
        let chain: &mut Chain = item_mut(chains, position);
        let is_due = chain.unfolded >= CHAIN_FOLD_LENGTH;
        chain.newest = newest;
        chain.unfolded = if entry.value.is_base() { 0 } else { chain.unfolded + 1 };
        self.links.push(Link { entry, older, folded: None });
        if is_due { self.fold(position, merge) } else { 0 }
    }

    /// The chain of `key`, whose hash is `hash`.
    pub(super) fn find(&self, key: &[u8], hash: KeyHash) -> Option<&Chain> {
        debug_assert!(hash == KeyHash::of(key), "the hash is of this key");
        let chain = |position: &u32| item(&self.chains, *position);
        self.index.find(hash.bits(), |position| chain(position).key == key).map(chain)
    }

    /// The chains of the keys from `start` on, in key order.
    pub(super) fn chains_from(&self, start: &[u8]) -> impl Iterator<Item = &Chain> + use<'_> {
        let order: Arc<[u32]> = self.order();
        let first = self.count_below(&order, (key_prefix(start), start));
        (first..).map_while(move |rank| Some(item(&self.chains, *order.get(rank)?)))
    }

    /// The key that lies `count` keys before `end`, or the first one if there are fewer; `None` if none is before `end`.
    pub(super) fn key_before(&self, end: &[u8], count: usize) -> Option<Bytes> {
        let order: Arc<[u32]> = self.order();
        let below = self.count_below(&order, (key_prefix(end), end));
        let position: &u32 = order.get(below.saturating_sub(count)..below)?.first()?;
        Some(item(&self.chains, *position).key.clone())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.links.is_empty()
    }

    /// The payload bytes of each entry of `chain`, newest first.
    pub(super) fn payload_sizes(&self, chain: &Chain) -> Vec<u64> {
        self.links_of(chain).map(|link| link.entry.value.payload_bytes()).collect()
    }

    /// Pushes the entries that are visible at `sequence` onto `stack`, newest first, until older ones cannot affect the value.
    pub(super) fn push_visible(&self, chain: &Chain, sequence: u64, stack: &mut Stack) {
        for entry in self.visible(chain, sequence) {
            if stack.is_settled() {
                break;
            }
            stack.push(entry);
        }
    }

    /// The entries that a reader at `sequence` needs, newest first, ending with a put, a delete or a precomputed join.
    pub(super) fn visible(&self, chain: &Chain, sequence: u64) -> impl Iterator<Item = Entry> {
        let newest = self.links_of(chain).find(|link| link.entry.sequence <= sequence);
        let needed = std::iter::successors(newest, |link| {
            self.older(link).filter(|_| link.folded.is_none() && !link.entry.value.is_base())
        });
        needed.map(|link| Entry {
            sequence: link.entry.sequence,
            value: link.folded.as_deref().unwrap_or(&link.entry.value).clone(),
        })
    }

    fn links_of(&self, chain: &Chain) -> impl Iterator<Item = &Link> + use<'_> {
        std::iter::successors(Some(item(&self.links, chain.newest)), |link| self.older(link))
    }

    fn older(&self, link: &Link) -> Option<&Link> {
        link.older.map(|position| item(&self.links, position))
    }

    /// Merges the entries of the key at `position` in `chains`, and stores the result with its newest entry. Returns the result's
    /// size, or 0 if the merge operator fails.
    fn fold(&mut self, position: u32, merge: &dyn MergeOperator) -> u64 {
        let mut stack = Stack::default();
        self.push_visible(item(&self.chains, position), u64::MAX, &mut stack);
        let chain: &mut Chain = item_mut(&mut self.chains, position);
        let Ok(Fold::One(joined)) = stack.fold(&chain.key, Floor::Maybe, merge, &InMemory) else {
            return 0;
        };
        chain.unfolded = 0;
        item_mut(&mut self.links, chain.newest)
            .folded
            .insert(Box::new(joined.value))
            .payload_bytes()
    }

    /// The positions of all chains, in key order.
    ///
    /// Cost: sorts the keys that were added since the last call. If there are any, also copies four bytes per older key.
    fn order(&self) -> Arc<[u32]> {
        let mut order = self.order.lock();
        if order.len() < self.chains.len() {
            let sort_key = |position: &u32| item(&self.chains, *position).sort_key();
            let mut added: Vec<_> =
                (length_u32(order.len())..length_u32(self.chains.len())).collect();
            added.sort_unstable_by_key(sort_key);
            let mut merged: Vec<u32> = Vec::with_capacity(self.chains.len());
            let mut rest: &[u32] = &order;
            for position in added {
                let (below, above) = rest.split_at(self.count_below(rest, sort_key(&position)));
                merged.extend_from_slice(below);
                merged.push(position);
                rest = above;
            }
            merged.extend_from_slice(rest);
            *order = merged.into();
        }
        Arc::clone(&order)
    }

    /// How many of the chains at the `sorted` positions are below `sort_key`.
    fn count_below(&self, sorted: &[u32], sort_key: (u64, &[u8])) -> usize {
        sorted.partition_point(|position| item(&self.chains, *position).sort_key() < sort_key)
    }
}

fn item<T>(items: &[T], position: u32) -> &T {
    items.get(position as usize).expect("nothing is removed from a shard")
}

fn item_mut<T>(items: &mut [T], position: u32) -> &mut T {
    items.get_mut(position as usize).expect("nothing is removed from a shard")
}

/// A `Fetch` that is never called, because a memtable holds all its values in memory.
struct InMemory;

impl Fetch for InMemory {
    fn fetch(&self, pointer: &Pointer) -> Result<Bytes, Error> {
        unreachable!("a memtable has no pointers, such as {pointer:?}")
    }
}
