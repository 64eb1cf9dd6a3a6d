//! Compares the lists of the replicas of one set, for a scan or a query.

use atoll_protocol::scan::{Listed, Listing, Order, merge};
use atoll_protocol::wire::{Failure, RangeEntry};
use bytes::Bytes;

use super::listers::ReplicaList;
use crate::store::replica::LOCKED_DIGEST;

/// The lists of a set, up to the end of the shortest.
pub(super) struct Comparison {
    pub(super) keys: Vec<Compared>,
    /// Where the shortest list ends; `None` at the end of the range.
    pub(super) next: Option<Vec<u8>>,
    pub(super) examined: u64,
}

/// A stored key, or an entry of an index.
pub(super) enum Compared {
    /// All replicas have the same record. It is included if it was requested, and is not too large.
    Same(RangeEntry, Option<Bytes>),
    /// The replicas differ or the key is locked, so only a get can tell its value.
    Unknown(Bytes),
}

/// The failure of a round with a list that cannot be decoded.
pub(super) fn malformed() -> Failure {
    Failure::Storage { detail: "a replica has sent a malformed list".to_owned() }
}

/// Compares `lists`, of which the first has the records.
pub(super) fn compare(lists: Vec<ReplicaList>, order: Order) -> Result<Comparison, Failure> {
    let examined = lists.iter().map(|(reply, _)| reply.examined).max().unwrap_or(0);
    let listings = lists.iter().map(|(reply, _)| Listing {
        keys: reply.entries.iter().map(|entry| (&entry.key[..], entry.digest)).collect(),
        next: reply.next.as_deref(),
    });
    let (listed, next) = merge(order, &listings.collect::<Vec<_>>());
    let (first, records) = lists.into_iter().next().ok_or_else(malformed)?;
    let mut records = records.into_iter();
    let with_record = first.entries.into_iter().map(|entry| {
        let record = entry.bytes.and_then(|_| records.next());
        match entry.digest {
            LOCKED_DIGEST => Compared::Unknown(entry.key),
            _ => Compared::Same(entry, record),
        }
    });
    let mut entries = with_record.enumerate();
    let keys = listed.into_iter().map(|listed| match listed {
        Listed::Different(key) => Some(Compared::Unknown(key)),
        Listed::Same(place) => Some(entries.find(|(index, _)| *index == place)?.1),
    });
    Ok(Comparison { keys: keys.collect::<Option<_>>().ok_or_else(malformed)?, next, examined })
}
