//! Delivers one page of hints: claims (reserves) them, reads their records, sends these by route, and stores the outcomes.
//!
//! Records are read after the claim, so a write that is missed meanwhile is either in the record or keeps the hint.

use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::record::PIECE_BYTES_MIN;
use atoll_protocol::wire::RECORDS_BYTES_MAX;
use bytes::Bytes;

use super::Handoff;
use super::ship::{Keyed, Route, Shipped};
use super::store::Hint;
use super::writer::{Claim, HintEnd, Settled, joined};
use crate::runtime::join::join_all;
use crate::store::replica::{ReadSource, ReplicaError, StoredKey};

/// How long a target that a relay could not reach is left out of deliveries shared with other replicas, so as not to delay them.
const EXCLUSION: Duration = Duration::from_secs(5);

/// The result of delivering one page of hints. The variants are ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Delivery {
    /// Some hints were completed.
    Ended,
    /// Other nodes or workers are delivering the hints.
    Coming,
    Failed,
}

#[derive(Default)]
pub(super) struct Page {
    /// The records to send, grouped by route. Between datacenters they are also grouped by keyspace, because only messages with a
    /// single keyspace are compressed.
    groups: VecMap<(Route, Option<KeyspaceId>), Group>,
    /// The outcomes of the hints for which no record is sent.
    ends: Vec<Settled>,
    /// The hints that were reserved for delivery but did not fit in the page.
    pub(super) surplus: Vec<Settled>,
    /// The last hint that fit in the page.
    pub(super) last: Option<Hint>,
}

#[derive(Default)]
struct Group {
    keys: Vec<StoredKey>,
    records: Vec<Keyed>,
}

impl Handoff {
    /// Reads the records for the reserved hints in `claims`. Each retry (`attempt`) selects the next relay. Blocks on disk.
    pub(super) fn read_page(&self, target: NodeIndex, claims: Vec<Claim>, attempt: usize) -> Page {
        let mut page = Page::default();
        let mut bytes = 0;
        for claim in claims {
            let key = &claim.hint.key;
            let ended = |end| claim.targets.iter().map(move |target| (*target, key.clone(), end));
            if bytes >= RECORDS_BYTES_MAX {
                page.surplus.extend(ended(HintEnd::Kept));
                continue;
            }
            page.last = Some(claim.hint.clone());
            match self.prepare(target, &claim, attempt) {
                Ok((relay, record)) => {
                    // An empty record means that the key's new owner supplies it, so its size is estimated.
                    bytes += if record.is_empty() { RECORDS_BYTES_MAX / 16 } else { record.len() };
                    let keyspace =
                        StoredKey::keyspace_in(key.as_bytes()).filter(|_| self.is_remote(target));
                    let group = page
                        .groups
                        .entry((Route { relay, targets: claim.targets.clone() }, keyspace))
                        .or_default();
                    group.keys.push(key.clone());
                    group.records.push((key.bytes().clone(), record));
                }
                Err(end) => page.ends.extend(ended(end)),
            }
        }
        page
    }

    /// Sends the records of a page, then removes the finished hints and keeps the others for a retry.
    pub(super) async fn ship_page(&self, target: NodeIndex, page: Page) -> Delivery {
        let shipments =
            page.groups.iter().map(|((route, _), group)| self.ship(route, &group.records));
        let results = join_all(shipments.collect::<Vec<_>>()).await;
        let is_coming = results.iter().flatten().any(|result| *result == Shipped::Coming);
        let mut ends = page.ends;
        for (((route, _), group), results) in page.groups.into_iter().zip(results) {
            for (key, result) in group.keys.into_iter().zip(results) {
                for &node in &route.targets {
                    let is_stored = result.is_stored_by(node);
                    if !is_stored && result.is_stored_by(target) {
                        self.inner
                            .backlogs
                            .of(node)
                            .exclude_until(self.inner.env.mono().after(EXCLUSION));
                    }
                    ends.push((
                        node,
                        key.clone(),
                        if is_stored { HintEnd::Delivered } else { HintEnd::Kept },
                    ));
                }
            }
        }
        let delivery = if ends.iter().any(|(node, _, end)| *node == target && *end != HintEnd::Kept)
        {
            Delivery::Ended
        } else if is_coming || ends.is_empty() {
            Delivery::Coming
        } else {
            Delivery::Failed
        };
        if self.settle(ends).await { delivery } else { Delivery::Failed }
    }

    /// Returns the relay and the record for a hint, or the hint's outcome if nothing is to be sent.
    fn prepare(
        &self,
        target: NodeIndex,
        claim: &Claim,
        attempt: usize,
    ) -> Result<(NodeIndex, Bytes), HintEnd> {
        let key = &claim.hint.key;
        let owners = self.owners(key);
        if !owners.contains(&target) {
            // The target no longer owns the key. Keep the hint, so that the next pass forwards it to the current owners.
            return Err(HintEnd::Kept);
        }
        let is_owner = owners.contains(&self.inner.cluster.own());
        let record = self.record_of(claim).map_err(|error| {
            tracing::warn!(target = %self.inner.cluster.view().label(target), %error, "a hinted record cannot be read");
            HintEnd::Kept
        })?;
        let relays = match &record {
            // The record is so large that it must be sent in pieces, which only repair supports.
            Some(record) if record.len() >= PIECE_BYTES_MIN => return Err(HintEnd::Expired),
            Some(_) => self.relays(target, key, &claim.hinted),
            None if is_owner
                || !self.is_remote(target)
                || owners.iter().all(|node| self.is_remote(*node)) =>
            {
                return Err(HintEnd::Superseded);
            }
            None => owners
                .into_iter()
                .filter(|node| !self.is_remote(*node) && self.is_alive(*node))
                .collect(),
        };
        let relay = relays.get(attempt % relays.len().max(1)).ok_or(HintEnd::Kept)?;
        Ok((*relay, record.unwrap_or_default()))
    }

    /// The record to deliver: the one in the hint, if any, merged with this replica's, because a hint also covers later writes.
    fn record_of(&self, claim: &Claim) -> Result<Option<Bytes>, ReplicaError> {
        let key = &claim.hint.key;
        if claim.record.is_empty() {
            return self.inner.replica.read_encoded(key, ReadSource::Disk);
        }
        let is_owner = self.replicates(self.inner.cluster.own(), key);
        let own = is_owner
            .then(|| self.inner.replica.read_encoded(key, ReadSource::Disk).ok()?)
            .flatten();
        let both = own
            .and_then(|own| joined(&claim.record, &own))
            .filter(|both| both.len() < PIECE_BYTES_MIN);
        Ok(Some(both.unwrap_or_else(|| claim.record.clone())))
    }
}
