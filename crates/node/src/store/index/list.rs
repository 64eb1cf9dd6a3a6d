//! Lists a range of an index for a query, with the digest or the record of each key.
//!
//! 1. Follow the main store up to its sequence number at the arrival of the request.
//! 2. A locked key may have committed a value that no cell shows. Wait for the locks that exist now, and follow again.
//! 3. List the entries of the requested partitions, and report the locks that have remained.
//!
//! Invariant: a list is complete up to its end, or it is reported as unbuilt.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_protocol::collections::VecSet;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::index::IndexId;
use atoll_protocol::limits::Limit;
use atoll_protocol::record::Lock;
use atoll_protocol::scan::Order;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::{Partition, Token};
use atoll_protocol::wire::Told;
use atoll_storage::{ScanLimit, ScanPage};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::OwnedMutexGuard;

use super::layout::{self, HEAD_BYTES, Section};
use super::store::{IndexError, LocalIndex, Store};
use super::{Indexes, Open};
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::{
    LIST_BYTES_MAX, LIST_KEYS_MAX, ReplicaError, Span, SpanLists, StoredKey,
};

/// The most entries and deleted entries that one listing passes. They take a few milliseconds.
const EXAMINED_MAX: usize = 32_768;

/// The smallest page of entries. The engine passes 16 deleted ones for each, so a page without any entry is long enough for a gap.
const PAGE_ENTRIES_MIN: usize = 16;

/// The most pages of a pass that one job does. Between jobs, the deadline is checked.
const FOLLOWED_PAGES_MAX: usize = 4;

/// How often a listing looks at the locks that it waits for.
const LOCK_CHECKS: u32 = 8;

/// The most locks that a listing reports. The coordinator gets each of these keys.
const LOCKED_KEYS_MAX: usize = 4_096;

/// A coordinator's request for entries.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct EntryRequest {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) index: IndexId,
    pub(crate) range: Range<Bytes>,
    pub(crate) order: Order,
    /// The token of all keys, in a query of one group.
    pub(crate) group: Option<Token>,
    /// The partitions, in ascending order.
    pub(crate) spans: Vec<Span>,
    pub(crate) keys_max: u32,
    pub(crate) bytes_max: u32,
    /// How long to wait for locks; `None` if the level ignores them.
    pub(crate) lock_wait: Option<Duration>,
}

/// The answer to an [`EntryRequest`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct EntryLists {
    /// As for a scan, with entries in place of stored keys.
    pub(crate) listed: SpanLists,
    /// The lists that have a partition which is not built.
    pub(crate) unbuilt: Vec<u16>,
    /// The stored keys whose locks have outlasted the wait.
    pub(crate) locked: Vec<Bytes>,
}

/// A listing between two jobs.
struct Listing {
    request: EntryRequest,
    /// The sequence number that the index must have reached.
    sequence: u64,
    /// The locks that it waits for, once it has first caught up.
    locks: Option<BTreeMap<StoredKey, Lock>>,
    checks_left: u32,
}

/// Held by the one listing that runs passes. The others wait without a thread, so that scans and disk reads continue.
type Follower = Option<OwnedMutexGuard<()>>;

enum Turn {
    /// Continue after this pause.
    Wait(Duration),
    /// None of the requested lists can be made.
    Unbuilt,
    Done(EntryLists),
}

impl EntryRequest {
    fn span_of(&self, partition: Partition) -> Option<&Span> {
        let span = self.spans.get(self.spans.partition_point(|span| span.last < partition))?;
        (span.first <= partition).then_some(span)
    }

    fn all_unbuilt(&self) -> EntryLists {
        EntryLists {
            unbuilt: self.spans.iter().map(|span| span.list).collect(),
            ..EntryLists::default()
        }
    }
}

impl Indexes {
    /// Lists entries, once the index has every write that this replica has now.
    pub(crate) async fn list(
        &self,
        request: EntryRequest,
        deadline: MonoTime,
    ) -> Result<EntryLists, ReplicaError> {
        let (env, replica) = (&self.inner.env, &self.inner.replica);
        let sequence = if seeded_bug(Mutant::QuerySkipsCatchUp) { 0 } else { replica.sequence() };
        let mut listing =
            Box::new(Listing { request, sequence, locks: None, checks_left: LOCK_CHECKS });
        while env.mono() < deadline {
            let indexes = self.clone();
            let Some(follower) = self.await_follower(listing.sequence, deadline).await else {
                break;
            };
            let job = move || Ok((indexes.take_turn(&mut listing, follower)?, listing));
            let turn;
            (turn, listing) = replica.run_index_listing(deadline, job).await?;
            match turn {
                Turn::Done(lists) => return Ok(lists),
                Turn::Unbuilt => return Ok(listing.request.all_unbuilt()),
                Turn::Wait(Duration::ZERO) => {}
                Turn::Wait(pause) => {
                    env.sleep(pause).await;
                    listing.sequence = replica.sequence();
                }
            }
        }
        Err(ReplicaError::Overloaded(Limit::OperationsInflight))
    }

    /// Waits until the position has reached `sequence`, or this listing is the one that may follow. `None` after the deadline.
    async fn await_follower(&self, sequence: u64, deadline: MonoTime) -> Option<Follower> {
        let is_behind = || {
            let open = self.inner.open.try_read();
            let position =
                open.and_then(|it| Some(it.as_ref()?.store.position.load(Ordering::Acquire)));
            position.is_none_or(|position| position < sequence)
        };
        if !is_behind() {
            return Some(None);
        }
        let guard =
            self.inner.env.until(deadline, self.inner.follower.clone().lock_owned()).await?;
        Some(is_behind().then_some(guard))
    }

    fn take_turn(&self, listing: &mut Listing, follower: Follower) -> Result<Turn, ReplicaError> {
        let open = self.inner.open.read();
        let Some(open) = &*open else { return Ok(Turn::Unbuilt) };
        self.list_when_ready(open, listing, follower).or_else(|error| match self.noted(error) {
            IndexError::Records(error) => Err(error),
            // The node itself works, so the query must blame its index.
            IndexError::Store(_) | IndexError::Folder(_) => Ok(Turn::Unbuilt),
        })
    }

    fn list_when_ready(
        &self,
        open: &Open,
        listing: &mut Listing,
        follower: Follower,
    ) -> Result<Turn, IndexError> {
        let (store, id) = (&open.store, listing.request.index);
        let Some(local) = store.find(id) else {
            return Ok(Turn::Unbuilt);
        };
        let is_behind = || store.position.load(Ordering::Acquire) < listing.sequence;
        for _ in (0..FOLLOWED_PAGES_MAX).take_while(|_| follower.is_some() && is_behind()) {
            self.follow(&mut open.writer.lock(), listing.sequence)?;
        }
        drop(follower);
        if is_behind() {
            return Ok(Turn::Wait(Duration::ZERO));
        }
        let mut locked = Vec::new();
        if let Some(wait) =
            listing.request.lock_wait.filter(|_| !seeded_bug(Mutant::QueryIgnoresLocks))
        {
            let locks = self.remaining_locks(store, &local, listing);
            if !locks.is_empty() && listing.checks_left > 0 {
                (listing.locks, listing.checks_left) = (Some(locks), listing.checks_left - 1);
                return Ok(Turn::Wait(wait / LOCK_CHECKS));
            }
            if locks.len() > LOCKED_KEYS_MAX {
                return Err(ReplicaError::Overloaded(Limit::OperationsInflight).into());
            }
            locked = locks.keys().map(|key| key.bytes().clone()).collect();
        }
        let request = &listing.request;
        let is_incomplete = |partition| request.span_of(partition).map(|span| span.list);
        let mut unbuilt: VecSet<u16> =
            local.unbuilt.lock().iter().filter_map(is_incomplete).collect();
        if seeded_bug(Mutant::BuildingNodeAnswers) {
            unbuilt = VecSet::new();
        }
        if request.spans.iter().all(|span| unbuilt.contains(&span.list)) {
            return Ok(Turn::Unbuilt);
        }
        let listed = self.read_entries(open, &local, request)?;
        // The entries may have been dropped meanwhile.
        if !store.find(id).is_some_and(|current| Arc::ptr_eq(&current, &local)) {
            return Ok(Turn::Unbuilt);
        }
        Ok(Turn::Done(EntryLists { listed, unbuilt: unbuilt.into_iter().collect(), locked }))
    }

    /// The locks of the requested keys that the listing has waited for so far; at first, all of them.
    fn remaining_locks(
        &self,
        store: &Store,
        local: &LocalIndex,
        listing: &mut Listing,
    ) -> BTreeMap<StoredKey, Lock> {
        let (request, current) = (&listing.request, store.locks.lock());
        if let Some(mut awaited) = listing.locks.take() {
            awaited.retain(|key, lock| current.get(key) == Some(lock));
            return awaited;
        }
        let (first, last) =
            request.group.map_or((Token(0), Token(u64::MAX)), |token| (token, token));
        let is_requested = |key: &StoredKey| {
            StoredKey::keyspace_in(key.as_bytes()) == Some(request.keyspace)
                && local.index.covers(&key.user_key())
                && request.span_of(key.partition(self.inner.replica.partitions())).is_some()
        };
        let near = current
            .range(StoredKey::before(first, KeyspaceId(0))..)
            .take_while(|(key, _)| key.token() <= last);
        near.filter(|(key, _)| is_requested(key)).map(|(key, lock)| (key.clone(), *lock)).collect()
    }

    fn read_entries(
        &self,
        open: &Open,
        local: &LocalIndex,
        request: &EntryRequest,
    ) -> Result<SpanLists, IndexError> {
        let (replica, index, order) = (&self.inner.replica, &local.index, request.order);
        let mut range =
            layout::range(local.slot, Section::Entries, &request.range.start..&request.range.end);
        let mut keys_left = request.keys_max.clamp(1, LIST_KEYS_MAX) as usize;
        let mut bytes_left = request.bytes_max.clamp(1, LIST_BYTES_MAX) as usize;
        let (mut listed, mut examined, mut found) = (SpanLists::default(), 0, 0);
        while listed.next.is_none() {
            let part = local.gaps.lock().next_part(&mut range, order);
            if part.is_empty() {
                break;
            }
            // One entry more than is wanted shows where the next page starts. Pages grow while they have few requested entries.
            let (page, next) = scan_part(open, local, part, order, keys_left + 1 + found / 4)?;
            (examined, found) = (examined + page.examined, found + page.entries.len());
            for entry in page.entries.into_iter().map(|(key, _)| key.slice(HEAD_BYTES..)) {
                if keys_left == 0 || bytes_left == 0 {
                    listed.next = Some(order.position_of(&entry).into());
                    break;
                }
                let malformed =
                    || ReplicaError::Storage("an index has a malformed entry".to_owned());
                let key =
                    StoredKey::new(index.keyspace, index.key_in(&entry).ok_or_else(malformed)?);
                let Some(span) = request.span_of(key.partition(replica.partitions())) else {
                    continue;
                };
                let Some((entry, record)) = replica.describe(&key, entry, span.told)? else {
                    continue;
                };
                // A record without a size was too large to send. It was still read, so it uses up the limit.
                let unknown = if span.told == Told::Records { LIST_BYTES_MAX } else { 0 };
                bytes_left = bytes_left
                    .saturating_sub(entry.key.len() + entry.bytes.unwrap_or(unknown) as usize);
                keys_left -= 1;
                let (list, records) = listed.lists.entry(span.list).or_default();
                list.entries.push(entry);
                list.examined += 1;
                records.extend(record);
            }
            range = order.remainder(range, next);
            if examined >= EXAMINED_MAX && listed.next.is_none() && !range.is_empty() {
                listed.next = order.beginning(&range).get(HEAD_BYTES..).map(Bytes::copy_from_slice);
            }
        }
        self.inner.counts.entries_examined.fetch_add(examined as u64, Ordering::Relaxed);
        Ok(listed)
    }
}

/// The first entries of `part`, and the position behind them. If it passes only deleted ones, it notes them as a gap.
fn scan_part(
    Open { store, writer }: &Open,
    local: &LocalIndex,
    mut part: Range<Vec<u8>>,
    order: Order,
    entries_max: usize,
) -> Result<(ScanPage, Vec<u8>), IndexError> {
    let entries_max = entries_max.max(PAGE_ENTRIES_MIN);
    let limit = ScanLimit { entries_max, bytes_max: LIST_BYTES_MAX as usize };
    let (sequence, scan) = (store.engine.sequence(), store.engine.for_tags(&|_| true));
    let scan = if order == Order::Reverse { scan.reversed() } else { scan };
    let mut page = scan.scan(&part.start..&part.end, limit, &|_| true, None)?;
    let behind = if order == Order::Reverse { &mut part.start } else { &mut part.end };
    if let Some(next) = page.next.take() {
        *behind = next;
    }
    let behind = behind.clone();
    if page.entries.is_empty()
        && local.gaps.lock().is_worth_adding(&part, page.examined)
        && let Some(_writer) = writer.try_lock()
        && store.engine.sequence() == sequence
    {
        local.gaps.lock().insert(part);
    }
    Ok((page, behind))
}
