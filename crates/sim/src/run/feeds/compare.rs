//! Compares a consumer's copy with a scan at `ALL`, after writes have stopped.

use std::collections::BTreeSet;

use atoll_protocol::quorum::Level;
use atoll_protocol::scan::{KeyFilter, Segment};
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::{Pace, Reply, Request, ScanRequest, TypedRead, Wanted};
use bytes::Bytes;

use super::consumer::{Consumer, PAUSE};
use crate::check::levels::fewest;
use crate::check::promise;

/// The number of failed page requests after which a consumer stops using its datacenter, which may have been removed.
const FAILURES_MAX: u32 = 12;

/// Keys with each of their values and its expiry.
type Values = BTreeSet<(Bytes, Bytes, Option<WallTime>)>;

impl Consumer {
    pub(super) async fn compare_with_scan(&mut self) {
        if self.may_have_lost_a_quorum() {
            return;
        }
        // The first scan makes the replicas equal, but a value can still expire afterwards. So repeat until the scans before and
        // after a pass over the feed agree.
        let mut scanned = self.scan().await;
        let copy = loop {
            self.complete_new_pass().await;
            // The cursor may expire during the scan, which discards the copy.
            let copy = self.copy.clone();
            if std::mem::replace(&mut scanned, self.scan().await) == scanned {
                if self.copy.len() < copy.len() {
                    self.recorder.reach("feed cursor expired during the last scan");
                }
                break copy;
            }
        };
        let copied = copy.values().flat_map(|state| {
            state
                .values
                .iter()
                .map(|(cell, value)| (state.key.clone(), value.clone(), cell.expires_at))
        });
        let copied: Values = copied.collect();
        let extra = copied.difference(&scanned).find(|(_, _, expiry)| expiry.is_none());
        if let Some((key, ..)) = extra.or_else(|| scanned.difference(&copied).next()) {
            let of_key = |values: &Values| {
                values
                    .iter()
                    .filter(|value| value.0 == key)
                    .map(|(_, value, expiry)| (value.slice(..value.len().min(64)), *expiry))
                    .collect::<Vec<_>>()
            };
            let detail = format!(
                "at rest, a copy at {} has {key:?} as {:?}, and a scan as {:?}",
                self.level,
                of_key(&copied),
                of_key(&scanned)
            );
            self.recorder.find(promise::FEED, detail);
        }
        self.recorder.reach("feed copy compared");
    }

    /// Whether enough nodes have lost data to form a quorum. The cluster may then have lost a write that the feed already
    /// delivered.
    fn may_have_lost_a_quorum(&self) -> bool {
        let history = &self.recorder.state().history;
        let lost: BTreeSet<_> =
            history.forgettings.iter().map(|forgetting| forgetting.node).collect();
        let counts = history.keys.iter().flat_map(|key| key.all_counts());
        let mut quorums =
            counts.filter_map(|counts| fewest(counts, (self.level, self.coordinator().1)));
        quorums.any(|quorum| usize::from(quorum) <= lost.len())
    }

    async fn complete_new_pass(&mut self) {
        let mut marks = 1 + u32::from(self.pass_began.is_some());
        let mut failures = 0;
        while marks > 0 {
            match self.read_page().await {
                Some(is_complete) => marks -= u32::from(is_complete),
                None if failures == FAILURES_MAX && self.level.is_local() => {
                    self.restart(Level::Quorum)
                }
                None => failures += 1,
            }
        }
    }

    async fn scan(&mut self) -> Values {
        let mut found = Values::new();
        let mut node = self.node;
        let mut request = ScanRequest {
            keyspace: self.request.keyspace.clone(),
            keys: KeyFilter::default(),
            segment: Segment::default(),
            pace: Pace::Prompt,
            level: Level::All,
            cursor: None,
            items_max: 0,
            wanted: Wanted::Values,
        };
        loop {
            let scan = Request::Typed(TypedRead::Scan(request.clone()));
            let Some((Reply::Page { items, cursor, .. }, mut values)) =
                self.admin.ask(node, &scan, Bytes::new()).await
            else {
                node = self.admin.prng.index(self.nodes.len());
                self.admin.env.sleep(PAUSE).await;
                continue;
            };
            for item in items {
                found.extend(item.cells.iter().map(|cell| {
                    (item.key.clone(), values.split_to(cell.length as usize), cell.expires_at)
                }));
            }
            if cursor.is_none() {
                return found;
            }
            request.cursor = cursor;
            // Keep reading the feed during the scan, so that the feed's cursor does not expire.
            self.read_page().await;
        }
    }
}
