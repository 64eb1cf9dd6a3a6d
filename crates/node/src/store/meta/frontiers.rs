//! Metadata for purging: at most one whole and one partial frontier per keyspace and partition, and the purges that wait to use them.

use std::ops::Range;
use std::time::Duration;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::purge::{PartialFrontier, PurgeFrontier};
use atoll_protocol::token::Partition;
use redb::{ReadableDatabase, ReadableTable};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::fact::{decode, encode};
use super::{FACTS, Meta, MetaError};

/// The key range of purge frontiers; `0` is the character after `/`.
const FRONTIERS: Range<&str> = "purged/".."purged0";

/// A purge frontier with its keyspace and partition.
pub type StoredFrontier = ((KeyspaceId, Partition), PurgeFrontier);

/// The key range of partial frontiers, which exist from cluster version 7.
const PARTIAL_FRONTIERS: Range<&str> = "partly-purged/".."partly-purged0";

/// A partial frontier with its keyspace and partition.
pub(crate) type StoredPartial = ((KeyspaceId, Partition), PartialFrontier);

/// What remains of the frontiers of a keyspace in a partition.
#[derive(Clone, Debug)]
pub(crate) struct ReducedFrontier {
    pub(crate) place: (KeyspaceId, Partition),
    pub(crate) whole: Option<PurgeFrontier>,
    pub(crate) partial: Option<PartialFrontier>,
}

/// The key range of waiting purges.
const WAITS: Range<&str> = "purge-wait/".."purge-wait0";

/// A purge that the owners have agreed on, but that is delayed until the keyspace's `keep_deletions` period has passed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PurgeWait {
    pub(crate) keyspaces: Vec<KeyspaceId>,
    pub(crate) keep_deletions: Duration,
    pub(crate) partition: Partition,
    pub(crate) frontier: PurgeFrontier,
    pub(crate) remaining: Duration,
}

impl Meta {
    /// The stored purge frontiers.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn frontiers(&self) -> Result<Vec<StoredFrontier>, MetaError> {
        self.read_range(FRONTIERS)
    }

    pub(crate) fn partial_frontiers(&self) -> Result<Vec<StoredPartial>, MetaError> {
        self.read_range(PARTIAL_FRONTIERS)
    }

    pub(crate) fn purge_waits(&self) -> Result<Vec<PurgeWait>, MetaError> {
        self.read_range(WAITS)
    }

    /// Replaces all waiting purges.
    pub(crate) fn store_purge_waits(&self, waits: &[PurgeWait]) -> Result<(), MetaError> {
        let facts: Vec<Vec<u8>> = waits.iter().map(encode).collect::<Result<_, _>>()?;
        self.change(|table| {
            table.retain_in(WAITS, |_, _| false)?;
            facts.iter().enumerate().try_for_each(|(index, fact)| {
                table.insert(&*format!("{}{index}", WAITS.start), fact.as_slice()).map(drop)
            })
        })
    }

    fn read_range<F: DeserializeOwned>(&self, names: Range<&str>) -> Result<Vec<F>, MetaError> {
        let stored = self.on_database(|database| {
            let transaction = database.begin_read().map_err(redb::Error::from)?;
            let table = transaction.open_table(FACTS).map_err(redb::Error::from)?;
            let facts = table.range(names.clone()).map_err(redb::Error::from)?;
            let copied = facts.map(|fact| {
                fact.map(|(name, value)| (name.value().to_owned(), value.value().to_vec()))
            });
            copied.collect::<Result<Vec<_>, _>>().map_err(|error| redb::Error::from(error).into())
        })?;
        stored.into_iter().map(|(fact, stored)| decode(&fact, &stored)).collect()
    }

    /// Replaces the purge frontiers of the given keyspaces and partitions, atomically and durably.
    ///
    /// # Errors
    /// [`MetaError`]; nothing may be purged under them then.
    pub fn store_frontiers(&self, frontiers: &[StoredFrontier]) -> Result<(), MetaError> {
        let facts = frontiers.iter().map(|fact| Ok((fact_name(FRONTIERS, fact.0), encode(fact)?)));
        let facts: Vec<_> = facts.collect::<Result<_, MetaError>>()?;
        self.change(|table| {
            let mut facts = facts.iter();
            facts.try_for_each(|(name, bytes)| table.insert(&**name, bytes.as_slice()).map(|_| ()))
        })
    }

    /// Removes purge frontiers, whole and partial, durably.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn forget_frontiers(&self, of: &[(KeyspaceId, Partition)]) -> Result<(), MetaError> {
        let none = |place: &_| ReducedFrontier { place: *place, whole: None, partial: None };
        self.replace_frontiers(&of.iter().map(none).collect::<Vec<_>>())
    }

    /// Replaces or removes both frontiers of each place, atomically and durably.
    pub(crate) fn replace_frontiers(&self, all: &[ReducedFrontier]) -> Result<(), MetaError> {
        let mut facts = Vec::new();
        for ReducedFrontier { place, whole, partial } in all {
            let whole = whole.as_ref().map(|whole| encode(&(place, whole))).transpose()?;
            let partial = partial.as_ref().map(|partial| encode(&(place, partial))).transpose()?;
            facts.push((fact_name(FRONTIERS, *place), whole));
            facts.push((fact_name(PARTIAL_FRONTIERS, *place), partial));
        }
        self.change(|table| {
            facts.iter().try_for_each(|(name, fact)| match fact {
                Some(bytes) => table.insert(&**name, bytes.as_slice()).map(drop),
                None => table.remove(&**name).map(drop),
            })
        })
    }
}

fn fact_name(kind: Range<&str>, (keyspace, partition): (KeyspaceId, Partition)) -> String {
    format!("{}{:016x}/{}", kind.start, keyspace.0, partition.0)
}
