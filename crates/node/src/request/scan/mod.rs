//! Scans: a page of the keys of a keyspace, in the order in which they are stored.
//!
//! ```text
//! range ─▶ a window of partitions ─▶ listing.rs: each node lists its keys ─▶ resolve.rs: answered, or read like any key
//! ```
//!
//! 1. A page ends when it is full, at the end of the range, or after [`WORK_MAX`]. It may be empty.
//! 2. While partitions yield few keys, each round covers more of them. If the level needs another datacenter, the second
//!    round queries as many as are likely to fit, because each round costs a round trip.
//! 3. A reasonably full page ends at a partition boundary. The client then asks a replica of the next partition, so values cross
//!    the network only once.
//! 4. If a partition other than the first cannot be read, the page ends before it, and the next page reports the error.
//! 5. A reverse scan covers one group, and so one partition. Its rounds move the end of the range instead of the start.
//! 6. A query of a secondary index is a scan in another order (`query.rs`).
//!
//! Invariants
//! - A page contains every key in the range that it covers, except keys that a get at its level would not find.
//! - A cursor reveals nothing about other keyspaces (`request/place.rs`).

mod query;
mod resolve;
mod compare;
mod listing;
mod call;
mod listers;
mod window;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::get::enough;
use atoll_protocol::ids::DcIndex;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{PIECE_BYTES_MIN, Record};
use atoll_protocol::scan::{KeyFilter, Order};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Token;
use atoll_protocol::wire::{Failure, Pace, Told, Wanted};
use bytes::Bytes;

use super::coordinator::{Coordinator, Target, quorum_spec};
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::place;
use crate::store::replica::StoredKey;
use crate::telemetry::counters::Counter;

use window::Window;

pub(crate) use call::ListEntries;
pub(crate) use query::Query;

/// The time budget of one page, which keeps scans responsive.
const WORK_MAX: Duration = Duration::from_millis(50);

/// Bytes of keys and records after which a page ends.
const BYTES_MAX: usize = 768 * 1_024;

/// The assumed minimum size of a listed key. The page size divided by this limits the number of keys in a listing, even one with
/// only digests.
const LISTED_BYTES_MIN: usize = 192;

/// From this size, a page ends at the next partition boundary. Sending it takes several times as long as requesting another page.
const BYTES_ENOUGH: usize = 192 * 1_024;

/// The overhead of an item in the reply, in addition to its key and record.
const ITEM_BYTES: usize = 64;

/// The maximum number of partitions in a round. A request then has at most 56 KiB of partition ranges.
const WINDOW_MAX: usize = 4_096;

/// Limits how fast the rounds of a scan grow: a round covers at most this multiple of the partitions read so far for the page.
const WINDOW_GROWTH: usize = 16;

/// The number of rounds that a scan needs to grow from one partition per round to [`WINDOW_MAX`].
const GROWING_ROUNDS: u32 = 4;

/// The target for the number of stored keys that one round examines, matching or not. This many take a few milliseconds.
const WINDOW_KEYS: usize = 8_192;

/// The maximum number of partitions in a round if they are large, or if each needs its own requests.
const PARTITIONS_AT_ONCE: usize = 16;

/// The limit that replaces `PARTITIONS_AT_ONCE` if a scan queries other datacenters. This many requests fill a sixteenth of a
/// peer's outbox.
const PARTITIONS_AT_ONCE_FAR: usize = 256;

/// The round-trip time from which a replica counts as distant. At most ten such round trips fit in [`WORK_MAX`].
const FAR_RTT: Duration = Duration::from_millis(5);

/// Round trips to the farthest replica that a page may take beyond [`WORK_MAX`].
const ROUND_TRIPS: u32 = 4;

/// A listing request may return twice its proportional share of a page's keys, plus this many.
const ITEMS_SLACK: usize = 16;

/// Serves scans. The keys on which replicas differ are read by the coordinator.
pub(crate) struct Scans<'a> {
    pub(crate) deps: &'a Deps,
    pub(crate) coordinator: &'a Coordinator,
}

/// A request for one page.
#[derive(Clone)]
pub(crate) struct Scan {
    /// The keyspace.
    pub(crate) keyspace: Arc<Keyspace>,
    /// The remaining range of stored keys; never empty.
    pub(crate) range: Range<Vec<u8>>,
    /// The filter for the keys in the range.
    pub(crate) keys: KeyFilter,
    /// Whether to return values, or only keys.
    pub(crate) wanted: Wanted,
    /// The kind of consumer.
    pub(crate) purpose: ScanPurpose,
    /// How many replicas must answer.
    pub(crate) level: Level,
    /// The datacenter that `LOCAL` means.
    pub(crate) local: DcIndex,
    /// The maximum number of items.
    pub(crate) items_max: usize,
    /// Whether the scan yields to other requests.
    pub(crate) pace: Pace,
    /// When the client stops waiting.
    pub(crate) deadline: MonoTime,
}

/// The kind of consumer that a scan serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScanPurpose {
    /// An application: it gets the keys that have a value now.
    Application,
    /// A backup: it gets every record, and with [`Wanted::Keys`] no replica reads a value.
    Backup,
}

impl Scan {
    /// The level of detail that at least one replica's listing must have.
    fn told(&self) -> Told {
        match (self.wanted, self.purpose) {
            (Wanted::Values, _) => Told::Records,
            (Wanted::Keys, ScanPurpose::Application) => Told::Sizes,
            (Wanted::Keys, ScanPurpose::Backup) => Told::Digests,
        }
    }

    /// The size to report for a key whose live values have `bytes`; `None` leaves the key out.
    fn reported(&self, bytes: Option<u32>) -> Option<u32> {
        bytes.or((self.purpose == ScanPurpose::Backup).then_some(0))
    }
}

/// A key that a scan returns.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    /// The key.
    pub(crate) stored: StoredKey,
    /// The record that a get would return; `None` if only keys are wanted.
    pub(crate) record: Option<Record>,
    /// Bytes of its values.
    pub(crate) value_bytes: u32,
    /// The digest of its record.
    pub(crate) digest: u64,
}

/// A page of a scan.
#[derive(Clone, Debug, Default)]
pub(crate) struct ScanPage {
    /// The keys, in order.
    pub(crate) items: Vec<Found>,
    /// The stored key at which the next page starts; `None` at the end.
    pub(crate) next: Option<Vec<u8>>,
    /// The number of stored keys examined.
    pub(crate) examined: u64,
}

/// An amount of page capacity.
#[derive(Clone, Copy, Debug)]
struct PageBudget {
    items: usize,
    bytes: usize,
}

impl PageBudget {
    fn is_used_up(self) -> bool {
        self.items == 0 || self.bytes == 0
    }
}

/// A page that is being filled.
struct Filling {
    page: ScanPage,
    order: Order,
    /// The capacity of an empty page.
    whole: PageBudget,
    used: PageBudget,
    /// Partitions that were read to their end.
    partitions: usize,
    /// The number of rounds that stopped before the end of their partitions. Each raises the item limit of later requests.
    short_lists: u32,
}

impl Filling {
    fn new(order: Order, next: Option<Vec<u8>>, whole: PageBudget) -> Self {
        let (page, used) =
            (ScanPage { next, ..ScanPage::default() }, PageBudget { items: 0, bytes: 0 });
        Self { page, order, whole, used, partitions: 0, short_lists: 0 }
    }

    fn room(&self) -> PageBudget {
        let Self { whole, used, .. } = self;
        PageBudget {
            items: whole.items - used.items,
            bytes: whole.bytes.saturating_sub(used.bytes),
        }
    }

    /// The limits of a request that lists `count` of the round's `at_once` partitions. The item limit grows after each round that
    /// ended early, which can happen when many keys are deleted.
    fn limit(&self, count: usize, at_once: usize) -> PageBudget {
        let room = self.room();
        let share = |all: usize, slack: usize| all.min(2 * (all * count).div_ceil(at_once) + slack);
        let items =
            share(room.items, ITEMS_SLACK).saturating_mul(1 << (2 * self.short_lists).min(12));
        let bytes = share(room.bytes, ITEMS_SLACK * self.used.bytes / self.used.items.max(1));
        PageBudget { items: items.min(self.whole.bytes / LISTED_BYTES_MIN), bytes }
    }

    /// Estimates how many partitions fit after `window`, from their average size so far. If the round-trip time `rtt` is short, the
    /// number of large partitions at most doubles per round.
    fn partitions_that_fit(&self, rtt: Duration) -> usize {
        let fit = |room: usize, used: usize| {
            room.saturating_mul(self.partitions).checked_div(used).unwrap_or(usize::MAX)
        };
        let mut most = if rtt < FAR_RTT {
            PARTITIONS_AT_ONCE.min(self.partitions + 1)
        } else {
            PARTITIONS_AT_ONCE_FAR
        };
        let examined = usize::try_from(self.page.examined).unwrap_or(usize::MAX);
        let small = fit(BYTES_ENOUGH, self.used.bytes).min(fit(WINDOW_KEYS, examined));
        most = most.max(small.min(WINDOW_GROWTH * self.partitions).min(WINDOW_MAX));
        let room = self.room();
        most.min(fit(room.items, self.used.items)).min(fit(room.bytes, self.used.bytes))
    }

    /// Appends an item, or ends the page before it and returns false. In a query, its position is `entry` instead of its key.
    fn push(&mut self, found: Found, entry: Option<&[u8]>) -> bool {
        let record = found.record.as_ref().map_or(0, Record::encoded_len);
        // A record that may fill a frame gets a page of its own.
        if record > PIECE_BYTES_MIN && self.used.items > 0 || self.room().is_used_up() {
            self.used = self.whole;
            self.page.next = Some(self.order.position_of(entry.unwrap_or(found.stored.as_bytes())));
            return false;
        }
        self.used.items += 1;
        self.used.bytes += ITEM_BYTES + found.stored.as_bytes().len() + record;
        self.page.items.push(found);
        true
    }

    /// Appends the results of one window; `behind` is the position after it. Returns whether the page includes the whole window.
    fn add(&mut self, part: ScanPage, behind: Option<Vec<u8>>) -> bool {
        self.page.examined += part.examined;
        self.page.items.reserve(part.items.len());
        if !part.items.into_iter().all(|found| self.push(found, None)) {
            return false;
        }
        let is_whole = part.next.is_none();
        self.short_lists += u32::from(!is_whole);
        self.page.next = part.next.or(behind);
        is_whole
    }
}

impl Scans<'_> {
    /// A page of a scan in `order`. The range of a reverse scan must lie within one group.
    ///
    /// # Errors
    /// As for a get, but only if nothing could be read.
    pub(crate) async fn page(&self, order: Order, scan: Scan) -> Result<ScanPage, Failure> {
        let _slot = self.coordinator.enter()?;
        let mut page = self
            .fill_page(order, &scan)
            .await
            .map_err(|failure| self.blame_stale_topology(failure))?;
        let beginning = order.beginning(&scan.range);
        let reached = page.items.last().map_or(beginning, |last| last.stored.as_bytes());
        let partitions = self.deps.replica.partitions();
        page.next = page.next.take().map(|next| place::for_client(next, reached, partitions));
        debug_assert!(page.next.as_ref().is_none_or(|next| order.compare(next, beginning).is_gt()));
        self.deps.counters.increment(Counter::ScanPages);
        self.deps.counters.add(Counter::ScanKeysExamined, page.examined);
        Ok(page)
    }

    /// Reads `keys` in order as `scan` would return them, until the page is full.
    ///
    /// # Errors
    /// Those of a get.
    pub(crate) async fn keys(
        &self,
        scan: &Scan,
        keys: Vec<StoredKey>,
    ) -> Result<Vec<Found>, Failure> {
        let _slot = self.coordinator.enter()?;
        let target = self.target_at(scan, &[]);
        let read = self.read_keys(scan, &target, &keys, resolve::READS_AT_ONCE).await;
        let mut filling = Filling::new(
            Order::Forward,
            None,
            PageBudget { items: scan.items_max, bytes: BYTES_MAX },
        );
        for found in read.map_err(|failure| self.blame_stale_topology(failure))? {
            if !filling
                .add(ScanPage { items: found.into_iter().collect(), ..ScanPage::default() }, None)
            {
                break;
            }
        }
        Ok(filling.page.items)
    }

    /// Replaces `Unavailable` with `NotServing` if this node's topology is stale: single-key reads may have asked former owners.
    fn blame_stale_topology(&self, failure: Failure) -> Failure {
        self.coordinator
            .blame_basis(&self.coordinator.plan_basis(&self.deps.cluster.view(), []), failure)
    }

    async fn fill_page(&self, order: Order, scan: &Scan) -> Result<ScanPage, Failure> {
        let env = &self.deps.env;
        let began = env.mono();
        let step =
            self.deps.replica.pacer().step_bytes(began).filter(|_| scan.pace == Pace::Resting);
        let bytes = step.map_or(BYTES_MAX, |bytes| bytes as usize);
        let whole = PageBudget { items: scan.items_max.max(1), bytes };
        let mut filling = Filling::new(order, Some(order.beginning(&scan.range).to_vec()), whole);
        let rtt = self.round_trip_at(scan, &scan.range.start);
        let latest = began.after(scan.deadline.since(began) / 3);
        let soon = began.after(WORK_MAX + rtt * ROUND_TRIPS).min(latest);
        let (mut at_once, mut rounds, mut clearings) = (1, 0, Vec::new());
        let partitions = self.deps.replica.partitions();
        while let Some(position) = filling.page.next.clone() {
            let rest: Range<Vec<u8>> = order.remainder(scan.range.clone(), position);
            let window = Window::new(partitions, rest.clone(), at_once);
            let part = match self.scan_window(scan, &window, &filling, &mut clearings).await {
                Ok(part) => part,
                Err(failure) if rounds == 0 => return Err(failure),
                Err(_) => break,
            };
            if part.items.is_empty() && seeded_bug(Mutant::EmptyPageIsTheEnd) {
                return Ok(ScanPage { next: None, ..filling.page });
            }
            let finished = window.count_before(part.next.as_deref());
            let behind = (window.range.end < rest.end).then(|| window.range.end.clone());
            let is_whole = filling.add(part, behind);
            filling.partitions += finished;
            let fitting = filling.partitions_that_fit(rtt);
            at_once = if is_whole { fitting } else { fitting.min(finished) };
            let is_enough = is_whole && filling.used.bytes >= BYTES_ENOUGH;
            rounds += 1;
            // Allow more time while the partitions are nearly empty. With slow replicas, a page would otherwise cover only one.
            let is_sparse = is_whole && filling.page.examined <= filling.partitions as u64;
            let until = if is_sparse && rounds < GROWING_ROUNDS { latest } else { soon };
            // Do not end an empty page after an incomplete first round, even if time is up. That round may have stopped at a key
            // of another keyspace, and successive cursors would converge on that key and reveal it.
            let is_late =
                env.mono() >= until && (is_whole || rounds > 1 || !filling.page.items.is_empty());
            if is_enough || filling.room().is_used_up() || is_late {
                break;
            }
        }
        for clearing in clearings {
            clearing.await?;
        }
        Ok(filling.page)
    }

    /// The round trip to the farthest replica that the level of `scan` needs at the position `start`.
    fn round_trip_at(&self, scan: &Scan, start: &[u8]) -> Duration {
        let target = self.target_at(scan, start);
        let Ok(spec) = quorum_spec(&target, scan.level, scan.local) else { return Duration::ZERO };
        let replicas = self.coordinator.nearest_first(&target, self.deps.env.mono());
        let asked = enough(&spec, &replicas).unwrap_or_default();
        asked.into_iter().filter_map(|node| self.deps.peers.rtt(node)).max().unwrap_or_default()
    }

    /// The replicas of the partition that contains the position `start`.
    fn target_at(&self, scan: &Scan, start: &[u8]) -> Target {
        let place = StoredKey::before(StoredKey::head(start).unwrap_or(Token(0)), scan.keyspace.id);
        Target::at((self.deps.cluster.view(), Arc::clone(&scan.keyspace)), Bytes::new(), place)
    }
}
