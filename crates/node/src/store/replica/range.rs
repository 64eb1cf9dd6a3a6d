//! Lists the keys of a range for a scan, with their digests, sizes or records.
//!
//! Invariants
//! - A page is limited by the work done, so it may be empty and still have a continuation key.
//! - Nothing beyond the partition in which the range begins is listed, unless the request names several partition ranges
//!   (`spans.rs`).

use std::cell::{Cell, RefCell};
use std::ops::Range;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::limits::Limit;
use atoll_protocol::merkle::record_digest;
use atoll_protocol::record::{PIECE_BYTES_MIN, Record};
use atoll_protocol::scan::Order;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::Partition;
use atoll_protocol::transaction::transaction_of;
use atoll_protocol::wire::{Pace, RangeEntry, RangeReply, RangeRequest, Told};
use atoll_storage::{ScanLimit, ScanPage};
use bytes::Bytes;

use super::{Inner, Replica, ReplicaError, StoredKey};
use crate::runtime::pacer::WorkClass;

/// Listed in place of the digest of a locked record. Even a single replica thereby tells a scan to wait for the transaction.
pub(crate) const LOCKED_DIGEST: u64 = u64::MAX;

/// The maximum number of concurrent listings per node; further ones wait.
pub(super) const LISTS_MAX: usize = 16;

/// The maximum number of keys per page.
pub(crate) const KEYS_MAX: u32 = 4_096;

/// The maximum size of a page. A message is limited to 1 MiB, excluding its payload.
pub(crate) const BYTES_MAX: u32 = 768 * 1_024;

impl Replica {
    /// Lists the keys of a range in `order`. Records, if requested, are returned separately.
    ///
    /// # Errors
    /// As [`read_anywhere`](Replica::read_anywhere), for any key of the list.
    pub(crate) async fn list(
        &self,
        order: Order,
        request: RangeRequest,
        deadline: MonoTime,
    ) -> Result<(RangeReply, Vec<Bytes>), ReplicaError> {
        self.run_listing(request.pace, deadline, move |inner, now| {
            let Some(token) = StoredKey::head(&request.start) else {
                return Ok(Default::default());
            };
            let listed =
                inner.list_through(&request, inner.partitions.partition_of(token), order, now);
            listed.map(|(reply, records, _)| (reply, records))
        })
        .await
    }

    /// Runs `list` where blocking is allowed, if this replica serves reads.
    pub(super) async fn run_listing<T: Send + 'static>(
        &self,
        pace: Pace,
        deadline: MonoTime,
        list: impl FnOnce(&Inner, WallTime) -> Result<T, ReplicaError> + Send + 'static,
    ) -> Result<T, ReplicaError> {
        self.decided(deadline).await;
        self.check_standing(super::ReadSource::Disk)?;
        let (inner, env) = (self.inner.clone(), &self.inner.env);
        let permit = env.until(deadline, inner.lists.clone().acquire_owned()).await;
        let Some(Ok(permit)) = permit else {
            return Err(ReplicaError::Overloaded(Limit::OperationsInflight));
        };
        let (began, now) = (env.mono(), env.wall());
        let listing = move || list(&inner, now);
        let listed = match pace {
            Pace::Prompt => env.blocking(listing).await,
            Pace::Resting => env.background(listing).await,
        };
        drop(permit);
        if pace == Pace::Resting {
            self.pace(WorkClass::Scan, began).await;
        }
        listed
    }
}

impl Inner {
    /// Lists the range up to the end of the partition `through`. Also returns the number of stored keys that it passed over.
    pub(super) fn list_through(
        &self,
        request: &RangeRequest,
        through: Partition,
        order: Order,
        now: WallTime,
    ) -> Result<(RangeReply, Vec<Bytes>, usize), ReplicaError> {
        let RangeRequest { keyspace, start, end, keys, told, keys_max, bytes_max, .. } = request;
        let Some(tokens) = self.partitions.token_range(through) else {
            return Ok(Default::default());
        };
        let within = StoredKey::range(tokens);
        let range = start.as_ref()..within.end.as_slice().min(&end[..]);
        let entries_max = (*keys_max).min(KEYS_MAX) as usize;
        let limit = ScanLimit { entries_max, bytes_max: (*bytes_max).min(BYTES_MAX) as usize };
        // Keys of other keyspaces are not counted: the client may have no right to know of them.
        // The engine may walk the range several times, so `last` keeps a key from being counted twice.
        let (examined, last) = (Cell::new(0_u64), RefCell::new(Vec::<u8>::new()));
        let visited = Cell::new(0);
        let takes = |stored: &[u8]| {
            visited.set(visited.get() + 1);
            let is_own = StoredKey::keyspace_in(stored) == Some(*keyspace);
            if is_own && (examined.get() == 0 || order.compare(stored, &last.borrow()).is_gt()) {
                examined.set(examined.get() + 1);
                stored.clone_into(&mut last.borrow_mut());
            }
            let is_visible = |key| !keyspace.is_serial() || transaction_of(key).is_none();
            is_own
                && StoredKey::key_in(stored).is_some_and(|key| keys.takes(key) && is_visible(key))
        };
        let (mut records, wants) = (Vec::new(), |tag| tag == keyspace.0);
        let engine = self.engine.for_tags(&wants);
        let engine = if order == Order::Reverse { engine.reversed() } else { engine };
        let may_use_index = order == Order::Forward && range.start >= within.start.as_slice();
        let indexed =
            may_use_index.then(|| self.read_indexed(*keyspace, &range, limit, &takes)).flatten();
        let (entries, next) = if *told == Told::Digests && indexed.is_none() {
            let page = engine.scan_digests(range, limit, &takes);
            let page = page.map_err(|error| self.read_error(&error))?;
            let entry = |(key, digest)| RangeEntry { key, digest, bytes: None };
            (page.entries.into_iter().map(entry).collect(), page.next)
        } else {
            let page = indexed.unwrap_or_else(|| engine.scan(range, limit, &takes, None));
            let page = page.map_err(|error| self.read_error(&error))?;
            let entry = |(key, record): (Bytes, Bytes)| {
                let (entry, record) = self.describe(*keyspace, key, record, *told, now)?;
                records.extend(record);
                Ok::<_, ReplicaError>(entry)
            };
            (page.entries.into_iter().map(entry).collect::<Result<_, _>>()?, page.next)
        };
        let (next, examined) = (next.map(Bytes::from), examined.get());
        Ok((RangeReply { entries, next, examined }, records, visited.get()))
    }

    /// The entry of a stored `record` under the name `key`, and the record if it is to be sent.
    pub(super) fn describe(
        &self,
        keyspace: KeyspaceId,
        key: Bytes,
        record: Bytes,
        told: Told,
        now: WallTime,
    ) -> Result<(RangeEntry, Option<Bytes>), ReplicaError> {
        let record = super::read::whole(record)?;
        let is_flagged = keyspace.is_serial() && told != Told::Digests;
        let digest = if is_flagged { self.serial_digest(&record) } else { record_digest(&record) };
        let (bytes, sent) = match told {
            Told::Digests => (None, None),
            Told::Sizes => (value_bytes(record, now)?, None),
            _ if record.len() > PIECE_BYTES_MIN => (None, None),
            Told::Records => (u32::try_from(record.len()).ok(), Some(record)),
        };
        Ok((RangeEntry { key, digest, bytes }, sent))
    }

    /// The digest of a serial record, changed so that the coordinator reads the key with a get if its value may be undecided.
    fn serial_digest(&self, encoded: &Bytes) -> u64 {
        match Record::decode(encoded.clone()) {
            Ok(record) if record.lock().is_some() => LOCKED_DIGEST,
            // This differs from the digests of all other replicas.
            Ok(record) if record.promise().is_some() => {
                record_digest(encoded) ^ self.current.read().incarnation.0
            }
            _ => record_digest(encoded),
        }
    }

    /// Builds the page by looking up the keys in the key index, instead of scanning. Returns `None` if the index does not help.
    pub(super) fn read_indexed(
        &self,
        keyspace: KeyspaceId,
        range: &Range<&[u8]>,
        limit: ScanLimit,
        takes: &dyn Fn(&[u8]) -> bool,
    ) -> Option<Result<ScanPage, atoll_storage::Error>> {
        // A range within one token is a key group. Its keys are stored next to each other, so the index saves nothing.
        if StoredKey::head(range.start) == StoredKey::head(range.end) {
            return None;
        }
        let (mut page, mut bytes) = (ScanPage::default(), 0);
        for key in self.key_index.keys(keyspace, range, KEYS_MAX as usize + 1)? {
            if page.examined == KEYS_MAX as usize
                || !page.entries.is_empty()
                    && (page.entries.len() >= limit.entries_max || bytes >= limit.bytes_max)
            {
                page.next = Some(key.to_vec());
                break;
            }
            page.examined += 1;
            match if takes(&key) { self.engine.get(&key) } else { Ok(None) } {
                Ok(Some(record)) => {
                    bytes += key.len() + record.len();
                    page.entries.push((key, record));
                }
                Ok(None) => {}
                Err(error) => return Some(Err(error)),
            }
        }
        Some(Ok(page))
    }
}

/// The total size of a record's live values; `None` if it has none.
fn value_bytes(record: Bytes, now: WallTime) -> Result<Option<u32>, ReplicaError> {
    let record =
        Record::decode(record).map_err(|error| ReplicaError::Storage(error.to_string()))?;
    Ok(record.value_bytes(now))
}
