//! Queries: a page of the entries of a secondary index, checked against their records.
//!
//! 1. One round lists all partitions, or that of a group, at as many replicas as the level needs (`listing.rs`).
//! 2. All lists are cut where the first one ends, or where the page is full.
//! 3. A key on which the replicas agree has its record in the first list. Other keys, and those that a replica reports as locked,
//!    are read like any key.
//! 4. The rows are computed from these records. Those between the cursor and the cut form the page.
//!
//! Invariants
//! - A page has every row in the range that it covers. If any partition cannot be listed, the round fails.
//! - A cursor is a position among entries, so it is valid on every node, and after a move or a rebuild.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_protocol::index::Index;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::scan::Order;
use atoll_protocol::time::WallTime;
use atoll_protocol::token::Token;
use atoll_protocol::wire::{Failure, Wanted};
use bytes::Bytes;

use super::compare::{Compared, Comparison, compare, malformed};
use super::resolve::READS_AT_ONCE;
use super::window::{Entries, Window};
use super::{BYTES_MAX, Filling, Found, PageBudget, ROUND_TRIPS, Scan, ScanPage, Scans, WORK_MAX};
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::{Clearing, Lagging, Revealing, Target};
use crate::store::replica::StoredKey;

/// A round ends after this many gets for keys on which replicas differ.
const READS_MAX: usize = 1_024;

/// How long replicas wait for locks in addition to [`ROUND_TRIPS`]: the syncs of a transaction.
const LOCK_WAIT_MIN: Duration = Duration::from_millis(8);

/// A request for one page of a query.
pub(crate) struct Query {
    /// Its range is one of entries, and its filter is not used.
    pub(crate) scan: Scan,
    pub(crate) index: Arc<Index>,
    pub(crate) order: Order,
    /// The token of all keys, in a query of one group.
    pub(crate) group: Option<Token>,
    /// The time at which values must be live.
    pub(crate) now: WallTime,
}

/// An entry that a replica has listed.
struct Candidate {
    entry: Bytes,
    /// Its record and that record's digest, if all replicas have the same.
    agreed: Option<(Bytes, u64)>,
}

/// The rows of one round.
struct Rows<'a> {
    query: &'a Query,
    /// The entries that the round covers. It shrinks when rows are left to the next one.
    range: Range<Vec<u8>>,
    /// Where the next round starts; `None` at the end of the query.
    cut: Option<Vec<u8>>,
    found: BTreeMap<Vec<u8>, Found>,
}

impl From<Compared> for Candidate {
    fn from(compared: Compared) -> Self {
        match compared {
            Compared::Same(entry, record) => {
                Self { entry: entry.key, agreed: record.map(|record| (record, entry.digest)) }
            }
            Compared::Unknown(entry) => Self { entry, agreed: None },
        }
    }
}

impl Rows<'_> {
    /// Ends the round at `position`, unless it ends earlier.
    fn cut_at(&mut self, position: Vec<u8>) {
        let order = self.query.order;
        if self.cut.as_ref().is_some_and(|cut| order.compare(cut, &position).is_le()) {
            return;
        }
        match order {
            Order::Reverse => {
                self.found = self.found.split_off(&position);
                self.range.start.clone_from(&position);
            }
            _ => {
                self.found.split_off(&position);
                self.range.end.clone_from(&position);
            }
        }
        self.cut = Some(position);
    }

    fn covers(&self, entry: &[u8]) -> bool {
        (&self.range.start[..]..&self.range.end[..]).contains(&entry)
    }

    /// Adds the rows of a key.
    fn add(&mut self, found: Found) {
        let Query { index, now, .. } = self.query;
        let key = found.stored.user_key();
        let mut rows =
            found.record.as_ref().map_or_else(Vec::new, |record| index.rows(&key, record, *now));
        rows.retain(|row| self.covers(row));
        let last = rows.pop();
        self.found.extend(rows.into_iter().map(|row| (row, found.clone())));
        self.found.extend(last.map(|row| (row, found)));
    }

    /// Leaves the rows to the next round that no page can have, so that the memory of a round is bounded.
    fn trim(&mut self) {
        let (order, mut bytes) = (self.query.order, 0);
        let mut is_beyond = |(_, found): &(&Vec<u8>, &Found)| {
            let is_full = bytes >= BYTES_MAX;
            bytes += found.value_bytes as usize;
            is_full
        };
        let mut rows = self.found.iter();
        let first = if order == Order::Reverse {
            rows.rfind(&mut is_beyond)
        } else {
            rows.find(&mut is_beyond)
        };
        if let Some(position) = first.map(|(row, _)| order.position_of(row)) {
            self.cut_at(position);
        }
    }
}

impl Scans<'_> {
    /// A page of a query.
    ///
    /// # Errors
    /// As for a get, but only if nothing could be read.
    pub(crate) async fn query(&self, query: Query) -> Result<ScanPage, Failure> {
        let _slot = self.coordinator.enter()?;
        let wanted = query.scan.wanted;
        // Every row is checked against its value.
        let query = Query { scan: Scan { wanted: Wanted::Values, ..query.scan }, ..query };
        let mut page =
            self.fill_query(&query).await.map_err(|failure| self.blame_stale_topology(failure))?;
        if wanted == Wanted::Keys {
            page.items.iter_mut().for_each(|found| found.record = None);
        }
        self.deps.indexes.counts().pages.fetch_add(1, Ordering::Relaxed);
        Ok(page)
    }

    async fn fill_query(&self, query: &Query) -> Result<ScanPage, Failure> {
        let (Query { scan, order, .. }, env) = (query, &self.deps.env);
        let whole = PageBudget { items: scan.items_max.max(1), bytes: BYTES_MAX };
        let mut filling = Filling::new(*order, Some(order.beginning(&scan.range).to_vec()), whole);
        let keys = StoredKey::range(
            query.group.map_or((Token(0), Token(u64::MAX)), |token| (token, token)),
        );
        let waited = self.round_trip_at(scan, &keys.start) * ROUND_TRIPS;
        let (began, left) = (env.mono(), scan.deadline.since(env.mono()));
        let is_linearizable =
            scan.keyspace.id.is_serial() && !matches!(scan.level, Level::One | Level::LocalOne);
        let lock_wait = is_linearizable.then(|| (waited + LOCK_WAIT_MIN).min(left / 4));
        let mut window = Window::new(self.deps.replica.partitions(), keys, usize::MAX);
        let (mut is_first, mut clearings) = (true, Vec::new());
        while let Some(position) = filling.page.next.clone() {
            let range = order.remainder(scan.range.clone(), position);
            window.entries = Some(Entries {
                index: query.index.id,
                range: range.clone(),
                group: query.group,
                lock_wait,
            });
            let mut rows = Rows { query, range, cut: None, found: BTreeMap::new() };
            match self.query_round(&window, &mut filling, &mut rows, &mut clearings).await {
                Ok(()) => {}
                Err(failure) if is_first => return Err(failure),
                Err(_) => break,
            }
            filling.page.next = rows.cut;
            let mut found: Vec<_> = rows.found.into_iter().collect();
            if *order == Order::Reverse {
                found.reverse();
            }
            let is_whole = found.into_iter().all(|(row, found)| filling.push(found, Some(&row)));
            if !is_whole
                || filling.room().is_used_up()
                || env.mono().since(began) >= (WORK_MAX + waited).min(left / 3)
            {
                break;
            }
            (is_first, filling.short_lists) = (false, filling.short_lists + 1);
        }
        for clearing in clearings {
            clearing.await?;
        }
        Ok(filling.page)
    }

    /// Lists `window`, and fills `rows`. They must not be revealed before the `clearings` have ended.
    async fn query_round(
        &self,
        window: &Window,
        filling: &mut Filling,
        rows: &mut Rows<'_>,
        clearings: &mut Vec<Clearing>,
    ) -> Result<(), Failure> {
        let Query { scan, index, order, now, .. } = rows.query;
        let (target, lists) = self.list_everywhere(scan, window, filling).await?;
        let mut candidates = Vec::new();
        for (_, lists) in lists.parts {
            let Comparison { keys, next, examined } = compare(lists, *order)?;
            filling.page.examined += examined;
            candidates.extend(keys.into_iter().map(Candidate::from));
            next.into_iter().for_each(|next| rows.cut_at(next));
        }
        candidates.sort_by(|left, right| order.compare(&left.entry, &right.entry));
        // After a round with too few rows, many candidates may be deleted or expired.
        if let Some(first) = candidates.get(filling.limit(1, 1).items) {
            rows.cut_at(order.position_of(&first.entry));
        }
        candidates.retain(|candidate| rows.covers(&candidate.entry));

        let key_of = |entry: &[u8]| {
            index.key_in(entry).map(|key| StoredKey::new(index.keyspace, key)).ok_or_else(malformed)
        };
        let locked: BTreeSet<StoredKey> =
            lists.locked.into_iter().filter_map(StoredKey::parse).collect();
        let (mut taken, mut unread) = (locked.clone(), Vec::new());
        let mut same = Vec::with_capacity(candidates.len());
        for Candidate { entry, agreed } in candidates {
            let key = key_of(&entry)?;
            match agreed {
                Some((record, digest)) => same.push((key, record, digest)),
                None => unread.extend(taken.insert(key.clone()).then_some((entry, key))),
            }
        }
        let mut revealed = Vec::with_capacity(same.len());
        for (stored, record, digest) in same.into_iter().filter(|(key, ..)| !taken.contains(key)) {
            let record = Record::decode(record).map_err(|_| malformed())?;
            let Some(value_bytes) = record.value_bytes(*now) else { continue };
            revealed.push((stored.bytes().clone(), digest));
            rows.add(Found { stored, record: Some(record), value_bytes, digest });
        }
        let revealed = revealed.iter().map(|(key, digest)| (&key[..], *digest));
        let lagging = Lagging::of_page(&target.view, &scan.keyspace, scan.level, revealed);
        let request = Revealing::of(&target, self.deps.env.mono(), scan.deadline);
        clearings.extend(self.coordinator.clear_page(request, scan.level, lagging)?);
        self.read_rows(&target, unread, locked.into_iter().collect(), rows).await
    }

    /// Gets the first keys of `unread`, which has the first entry of each, and all `locked` keys, whose entries are unknown.
    async fn read_rows(
        &self,
        target: &Target,
        unread: Vec<(Bytes, StoredKey)>,
        locked: Vec<StoredKey>,
        rows: &mut Rows<'_>,
    ) -> Result<(), Failure> {
        let Query { scan, order, .. } = rows.query;
        let keys: Vec<_> = unread.iter().take(READS_MAX).map(|(_, key)| key.clone()).collect();
        let read = self.read_keys(scan, target, &keys, READS_AT_ONCE).await?;
        if let Some((postponed, _)) = unread.get(read.len()) {
            rows.cut_at(order.position_of(postponed));
        }
        let count = read.len() + locked.len();
        for (found, (entry, _)) in read.into_iter().zip(&unread) {
            match found {
                Some(found) if seeded_bug(Mutant::RowNotVerified) => {
                    _ = rows.found.insert(entry.to_vec(), found)
                }
                found => found.into_iter().for_each(|found| rows.add(found)),
            }
        }
        let mut locked = &locked[..];
        while !locked.is_empty() {
            let read = self.read_keys(scan, target, locked, READS_AT_ONCE).await?;
            locked = locked.get(read.len()..).unwrap_or_default();
            read.into_iter().flatten().for_each(|found| rows.add(found));
            rows.trim();
        }
        self.deps.indexes.counts().second_reads.fetch_add(count as u64, Ordering::Relaxed);
        Ok(())
    }
}
