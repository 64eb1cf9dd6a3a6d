//! Turns the lists of one round of a scan into items.
//!
//! If the listings of all queried replicas agree on a key, the first replica's record is a valid get result. Any other key is
//! read by a regular get, with its usual merge, read repair and write-back.

use std::sync::Arc;

use atoll_protocol::merkle::record_digest;
use atoll_protocol::record::Record;
use atoll_protocol::scan::Order;
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::{Failure, RangeEntry, Wanted};
use futures_util::stream::{FuturesOrdered, StreamExt};

use super::compare::{Compared, Comparison, compare, malformed};
use super::listing::Lists;
use super::window::Window;
use super::{BYTES_MAX, Filling, Found, Scan, ScanPage, Scans, place};
use crate::request::coordinator::{Clearing, Get, Lagging, Revealing, Target};
use crate::store::replica::StoredKey;
use crate::telemetry::Arrival;

/// The maximum number of concurrent gets for keys on which replicas differ.
pub(super) const READS_AT_ONCE: usize = 64;

/// A round of a scan ends after this many gets for keys on which replicas differ.
const READS_MAX: usize = 256;

/// `READS_AT_ONCE` and `READS_MAX` are multiplied by the number of partitions in a round, but at most by this factor.
const READING_PARTITIONS_MAX: usize = 4;

/// The bytes that the concurrent gets of one scan are expected to return.
const READ_BYTES_MAX: usize = 3 << 20;

impl Scans<'_> {
    /// Scans `window`. The page may end before it does. It must not be revealed before the `clearings` have ended.
    pub(super) async fn scan_window(
        &self,
        scan: &Scan,
        window: &Window,
        filling: &Filling,
        clearings: &mut Vec<Clearing>,
    ) -> Result<ScanPage, Failure> {
        let (target, lists) = self.list_everywhere(scan, window, filling).await?;
        // A key that the first list lacks is read by a get.
        let firsts = lists.parts.iter().filter_map(|(_, lists)| lists.first());
        let listed = firsts.flat_map(|(list, _)| &list.entries).map(|it| (&it.key[..], it.digest));
        let lagging = Lagging::of_page(&target.view, &scan.keyspace, scan.level, listed);
        let request = Revealing::of(&target, self.deps.env.mono(), scan.deadline);
        clearings.extend(self.coordinator.clear_page(request, scan.level, lagging)?);
        let order: Order = filling.order;
        let (mut page, mut unread) =
            combine(lists, window, scan, order, self.deps.env.wall()).ok_or_else(malformed)?;
        let width = window.numbers.len().min(READING_PARTITIONS_MAX);
        unread.sort_unstable_by(|a, b| order.compare(a.as_bytes(), b.as_bytes()));
        let listed_until: Option<Vec<u8>> = page.next.take();
        unread.retain(|key| {
            listed_until.as_deref().is_none_or(|next| order.has_passed(next, key.as_bytes()))
        });
        let some: &[StoredKey] = unread.get(..width * READS_MAX).unwrap_or(&unread);
        let read = self.read_keys(scan, &target, some, width * READS_AT_ONCE).await?;
        let postponed = unread.get(read.len()).map(|key| order.position_of(key.as_bytes()));
        page.items.extend(read.into_iter().flatten());
        if let Some(next) = postponed.or(listed_until) {
            page.items.retain(|found| order.has_passed(&next, found.stored.as_bytes()));
            page.next = place::in_keyspace(next, scan.keyspace.id, &window.range.end);
        }
        page.items.sort_by(|a, b| order.compare(a.stored.as_bytes(), b.stored.as_bytes()));
        Ok(page)
    }

    /// Reads the first of `keys`, until their records fill a page. The larger they are, the fewer of `at_once` run concurrently.
    pub(super) async fn read_keys(
        &self,
        scan: &Scan,
        target: &Target,
        keys: &[StoredKey],
        at_once: usize,
    ) -> Result<Vec<Option<Found>>, Failure> {
        let (mut waiting, mut reads) = (keys.iter(), FuturesOrdered::new());
        let (mut results, mut bytes, mut largest) = (Vec::new(), 0, None);
        while bytes < BYTES_MAX {
            let expected = largest.unwrap_or(scan.keyspace.record_bytes_max).max(1);
            while reads.len() < (READ_BYTES_MAX / expected as usize).clamp(1, at_once)
                && let Some(key) = waiting.next()
            {
                reads.push_back(self.read_one(scan, target, key.clone()));
            }
            let Some(found) = reads.next().await.transpose()? else { break };
            largest = largest.max(Some(found.as_ref().map_or(0, |found| found.value_bytes)));
            bytes += found
                .as_ref()
                .and_then(|found| found.record.as_ref())
                .map_or(0, Record::encoded_len);
            results.push(found);
        }
        Ok(results)
    }

    /// Reads a key of which replicas have different records; `None` if the scan leaves it out.
    async fn read_one(
        &self,
        scan: &Scan,
        target: &Target,
        stored: StoredKey,
    ) -> Result<Option<Found>, Failure> {
        let located = (Arc::clone(&target.view), Arc::clone(&target.keyspace));
        let target = Target::at(located, stored.user_key(), stored.clone());
        let arrival = Arrival { at: self.deps.env.mono(), trace: None };
        let get = Get::plain(target, scan.level, scan.local, scan.deadline, arrival);
        let found = self.coordinator.await_get(get).await?;
        let value_bytes = scan.reported(found.record.value_bytes(self.deps.env.wall()));
        let digest = record_digest(&found.record.encode());
        let record = (scan.wanted == Wanted::Values).then_some(found.record);
        Ok(value_bytes.map(|value_bytes| Found { stored, record, value_bytes, digest }))
    }
}

/// The results of [`agreed`] for all parts, unsorted. They are complete only up to the page's `next`, the earliest end of any list.
fn combine(
    lists: Lists,
    window: &Window,
    scan: &Scan,
    order: Order,
    now: WallTime,
) -> Option<(ScanPage, Vec<StoredKey>)> {
    debug_assert!(
        order == Order::Forward || window.numbers.len() == 1,
        "a group has one partition"
    );
    let next = lists.failed.map(|partition| window.start_of(partition));
    let (mut page, mut unread) = (ScanPage { next, ..ScanPage::default() }, Vec::new());
    for (first, lists) in lists.parts {
        if page.next.as_ref().is_some_and(|next| *next <= window.start_of(first)) {
            break;
        }
        let (part, different) = agreed(compare(lists, order).ok()?, scan, now)?;
        page.items.extend(part.items);
        page.examined += part.examined;
        page.next = page.next.into_iter().chain(part.next).min();
        unread.extend(different);
    }
    Some((page, unread))
}

/// Returns a page of the keys on which the replicas agree, and the other keys in its range, which need a get. Returns `None` if a
/// listing is malformed.
fn agreed(
    Comparison { keys, next, examined }: Comparison,
    scan: &Scan,
    now: WallTime,
) -> Option<(ScanPage, Vec<StoredKey>)> {
    let mut page = ScanPage { items: Vec::with_capacity(keys.len()), next, examined };
    let mut unread = Vec::new();
    for key in keys {
        match key {
            Compared::Same(entry, record) if record.is_some() || scan.wanted != Wanted::Values => {
                let record = record.map(Record::decode).transpose().ok()?;
                let bytes = record.as_ref().map_or(entry.bytes, |record| record.value_bytes(now));
                let (stored, digest) = (StoredKey::parse(entry.key)?, entry.digest);
                let found = |value_bytes| Found { stored, record, value_bytes, digest };
                page.items.extend(scan.reported(bytes).map(found));
            }
            Compared::Same(RangeEntry { key, .. }, _) | Compared::Unknown(key) => {
                unread.push(StoredKey::parse(key)?);
            }
        }
    }
    Some((page, unread))
}
