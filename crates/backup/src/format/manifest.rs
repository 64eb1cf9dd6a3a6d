//! The manifest: a JSON document that describes one backup, and names every object that it needs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::scan::Segment;
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::{Database, KeyspaceSettings, Right, StoredPassword};
use serde::{Deserialize, Serialize};

use super::entry::{Entry, State};
use super::point::Point;

/// One backup. It shares objects with others, but needs no other manifest.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Manifest {
    /// The start time in UTC and a random suffix.
    pub id: String,
    /// The name of the cluster.
    pub cluster: Name,
    /// The keyspaces that were asked for, sorted; empty for all. In a partial backup, those that it has: to earlier releases it is a
    /// backup of only these.
    pub selection: Vec<Name>,
    /// The consistency level of the scan.
    pub level: String,
    /// Writes that were acknowledged before this time are included.
    pub started: WallTime,
    /// When the scan ended.
    pub finished: WallTime,
    /// The size of the objects that this backup added.
    pub added_bytes: u64,
    /// What was left out or repaired.
    pub warnings: Vec<String>,
    /// The keyspaces.
    pub keyspaces: Vec<KeyspaceBackup>,
    /// Password hashes; only in a backup of all keyspaces.
    pub passwords: Vec<StoredPassword>,
    /// Present if it lacks a keyspace that was asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partial: Option<PartialBackup>,
    /// The datacenters whose `LOCAL_QUORUM` writes a backup at the default level may lack. That does not make it `partial`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub uncovered: BTreeSet<Name>,
    /// Absent before format 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<Origin>,
    /// Present if a follower took it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) anchor: Option<Anchor>,
    /// Only in a follower's catalog: the linked keyspaces that it does not record, with their names unless they are dropped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) unrecorded: Vec<(KeyspaceId, Option<String>)>,
    /// Only in a new backup: the keyspaces whose residency rule excludes its location. The stored manifest has a warning for each.
    #[serde(skip)]
    pub(crate) excluded: Vec<Name>,
    /// Only in a new backup or catalog: whether the cluster's feeds can deliver the parts of transactions.
    #[serde(skip)]
    pub(crate) has_readers: bool,
}

/// What a partial backup lacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PartialBackup {
    /// The keyspaces that were asked for, sorted; empty for all.
    pub requested: Vec<Name>,
    /// Those that could not be read. Empty if only the list of keyspaces may be incomplete.
    pub missing: Vec<MissingKeyspace>,
}

/// A keyspace that a backup could not read.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MissingKeyspace {
    /// Its name.
    pub name: Name,
    /// The error.
    pub reason: String,
}

/// Where and when a backup was taken, independently of names and clocks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// The ID of the first known backup of this cluster.
    pub(crate) first_backup: String,
    /// The IDs of its data directories. Empty if its nodes are too old to report them.
    pub(crate) directories: BTreeSet<u64>,
    pub(crate) datacenters: BTreeSet<Name>,
    /// Earlier backups whose IDs are greater, because one of the two clocks was wrong.
    pub(crate) follows: BTreeSet<String>,
    /// By how many microseconds the machine's clock was ahead of the cluster's at the start. Earlier releases omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) clock_offset: Option<i64>,
}

/// Ties a backup to the last object of the change log that was stored before the backup began.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Anchor {
    pub(crate) chain: String,
    pub(crate) time: WallTime,
    /// The follower's `--keep-changes`, which every prune respects.
    pub(crate) keep: Duration,
}

/// One keyspace in a backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeyspaceBackup {
    /// Its name and settings.
    pub definition: Keyspace,
    /// `None` if it is open to all clients.
    pub grants: Option<BTreeMap<Name, Right>>,
    /// Its Redis database number and modes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database: Option<Database>,
    /// The settings that `definition` has no field for.
    #[serde(default, skip_serializing_if = "KeyspaceSettings::is_empty")]
    pub settings: KeyspaceSettings,
    /// In a serial keyspace, an upper bound for all versions before the backup, if all nodes could report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) version_max: Option<u64>,
    /// The whole point at which a serial keyspace is saved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) point: Option<Point>,
    /// Whether none was found, so that it may have a part of a transaction. Earlier releases did not look for one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_torn: bool,
    /// The names of its linked keyspaces, in the order of [`Point::linked`]; `None` for a dropped one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) linked: Vec<Option<String>>,
    /// The backup that a restore takes it from, if that can differ from the chosen one.
    #[serde(skip)]
    pub(crate) borrowed_from: Option<String>,
    /// They cover all tokens, in order.
    pub(crate) segments: Vec<SegmentBackup>,
}

/// A token range: the unit of parallel work, of resuming, and of rewriting.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SegmentBackup {
    pub(crate) segment: Segment,
    /// Of the merged runs.
    pub(crate) totals: Totals,
    /// Oldest first. The first has all keys, and each later one has changes.
    pub(crate) runs: Vec<Run>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Totals {
    /// Keys with a value.
    pub(crate) keys: u64,
    /// The size of keys and values, including deleted keys.
    pub(crate) bytes: u64,
}

/// The sorted entries that one backup wrote for one segment.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Run {
    /// The size of its keys and values.
    pub(crate) bytes: u64,
    pub(crate) keys: Vec<ObjectRef>,
    pub(crate) values: Vec<ObjectRef>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ObjectRef {
    pub(crate) name: String,
    /// Its size in the store.
    pub(crate) bytes: u64,
}

impl Manifest {
    /// The number of keys with a value.
    pub fn keys(&self) -> u64 {
        self.keyspaces.iter().map(KeyspaceBackup::keys).sum()
    }

    /// The size of all objects that it needs.
    pub fn stored_bytes(&self) -> u64 {
        self.objects().map(|object| object.bytes).sum()
    }

    /// Backups of the same cluster and selection form a series. Retention applies to each series separately.
    pub fn series(&self) -> (&Name, &[Name]) {
        (&self.cluster, self.requested())
    }

    /// The keyspaces that were asked for, sorted; empty for all.
    pub fn requested(&self) -> &[Name] {
        self.partial.as_ref().map_or(&self.selection, |partial| &partial.requested)
    }

    /// The keyspaces that could not be read.
    pub fn missing(&self) -> &[MissingKeyspace] {
        self.partial.as_ref().map_or(&[], |partial| &partial.missing)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Name> {
        self.keyspaces.iter().map(|keyspace| &keyspace.definition.name)
    }

    pub(crate) fn first_backup(&self) -> &str {
        self.origin.as_ref().map_or(&self.id, |origin| &origin.first_backup)
    }

    /// Whether exactly these keyspaces were asked for, in any order.
    pub(crate) fn has_selection(&self, keyspaces: &[Name]) -> bool {
        BTreeSet::from_iter(keyspaces).into_iter().eq(self.requested())
    }

    pub(crate) fn keyspace(&self, name: &Name) -> Option<&KeyspaceBackup> {
        self.keyspaces.iter().find(|keyspace| keyspace.definition.name == *name)
    }

    pub(crate) fn keyspace_by_id(&self, id: KeyspaceId) -> Option<&KeyspaceBackup> {
        self.keyspaces.iter().find(|keyspace| keyspace.definition.id == id)
    }

    pub(crate) fn objects(&self) -> impl Iterator<Item = &ObjectRef> {
        self.keyspaces.iter().flat_map(KeyspaceBackup::objects)
    }
}

impl KeyspaceBackup {
    /// Whether it is serial and not saved at a whole point, for whatever reason.
    pub fn may_be_torn(&self) -> bool {
        self.definition.id.is_serial() && self.point.is_none()
    }

    /// The number of keys with a value, including expired ones that the cluster had not purged.
    pub fn keys(&self) -> u64 {
        self.segments.iter().map(|segment| segment.totals.keys).sum()
    }

    /// The uncompressed size of keys and values.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.totals.bytes).sum()
    }

    pub(crate) fn objects(&self) -> impl Iterator<Item = &ObjectRef> {
        self.segments.iter().flat_map(SegmentBackup::objects)
    }
}

impl SegmentBackup {
    pub(crate) fn objects(&self) -> impl Iterator<Item = &ObjectRef> {
        self.runs.iter().flat_map(|run| run.keys.iter().chain(&run.values))
    }
}

impl Run {
    /// Its size in the store.
    pub(crate) fn stored_bytes(&self) -> u64 {
        self.keys.iter().chain(&self.values).map(|object| object.bytes).sum()
    }
}

impl Totals {
    pub(crate) fn remove(&mut self, entry: &Entry) {
        let mut own = Self::default();
        own.add(entry);
        self.keys -= own.keys;
        self.bytes -= own.bytes;
    }

    pub(crate) fn add(&mut self, entry: &Entry) {
        self.keys += u64::from(entry.state == State::Live);
        self.bytes += entry.size * u64::from(entry.state != State::Removed);
    }
}
