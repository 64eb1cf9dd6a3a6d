//! Node metadata in redb: the node that owns this data directory, its incarnation, topologies, keyspaces.
//!
//! Nothing here is needed to interpret the storage engine's files. Each entry (a *fact*) has its own key in a single table, and a
//! leading version byte, which a migration can check without decoding the value.
//!
//! 1. [`Meta::open`] creates the table on first use.
//! 2. [`Meta::claim`] checks that the directory belongs to the node that opens it; on first use it stores the owner.
//! 3. [`Meta::begin_incarnation`] hands out the incarnation: the stored one if the last stop was clean (and removes the
//!    clean marker, durably, before it returns), a new random one otherwise.
//! 4. [`Meta::replace_incarnation`] stores a new incarnation when a running node has lost records.
//! 5. [`Meta::store_frontiers`] stores the frontiers that deletions are purged under; [`Meta::forget_frontiers`] removes those
//!    that no longer hold.
//! 6. [`Meta::end_incarnation`] writes the clean marker with the counters and the engine's position, after it was closed.
//!
//! Invariants
//! - While a node serves there is no clean marker.
//! - A marker is valid only if it names the engine's last write. If redb finds its last commit damaged, it rolls back to the
//!   previous one, and trusting a marker restored that way would mint dots twice. If the log has a torn tail, the last write is
//!   unknown and the marker is ignored.
//! - A topology is stored durably before it is acted on.
//! - A full disk fails only the current update: the next call reopens the database. An error claims that nothing was written only
//!   if that is certain ([`MetaError::may_have_applied`], `backend.rs`).
//!
//! Every call blocks on disk; the node calls them at start, at stop, when a keyspace is created or the topology changes, and before
//! deletions are purged.

mod audit_gaps;
mod directory;
mod frontiers;
mod fact;
mod backend;
mod cleaning;
mod error;
mod topology;

#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use atoll_protocol::collections::tree_of;
use atoll_protocol::ids::{Incarnation, Name};
use atoll_protocol::keyspace::KeyspaceMap;
use atoll_protocol::token::Partition;
use parking_lot::Mutex;
use redb::backends::FileBackend;
use redb::{Database, ReadableDatabase, ReadableTable, StorageBackend, TableDefinition};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use backend::Counted;
use fact::{decode, encode};

use crate::mutants::{Mutant, seeded_bug};

pub(crate) use audit_gaps::AuditGap;
pub(crate) use cleaning::Cleaning;
pub use directory::{KnownNode, OwnDirectory};
pub use error::MetaError;
pub(crate) use frontiers::PurgeWait;
pub use frontiers::StoredFrontier;
pub(crate) use frontiers::{ReducedFrontier, StoredPartial};
pub use topology::FirstStart;
pub(crate) use topology::RefusedPeers;

/// All metadata entries, by name.
const FACTS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("facts");

/// The key of the clean marker, the entry that shows that the last shutdown was clean.
const CLEAN_STOP: &str = "clean-stop";

/// redb's page cache: metadata is a few hundred kilobytes at most.
const CACHE_BYTES: usize = 1 << 20;

/// The owner of a data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// Cluster.
    pub cluster: Name,
    /// Datacenter.
    pub dc: Name,
    /// Rack.
    pub rack: Name,
    /// Node.
    pub node: Name,
}

impl std::fmt::Display for Owner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}/{}/{}", self.cluster, self.dc, self.rack, self.node)
    }
}

/// How the last process on this data directory ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastStop {
    /// This is the first start.
    FirstBoot,
    /// The process wrote the clean marker.
    Clean,
    /// The process left no valid clean marker.
    Unclean,
}

/// The incarnation to mint under.
#[derive(Clone, Debug)]
pub struct BegunIncarnation {
    /// The incarnation.
    pub incarnation: Incarnation,
    /// The incarnation's highest minted counter in each partition.
    pub minted: BTreeMap<Partition, u64>,
    /// How the last process ended.
    pub last_stop: LastStop,
    /// The purge frontiers.
    pub frontiers: Vec<StoredFrontier>,
}

/// The entry that proves a clean shutdown. It is written when the node stops, and removed at the next start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct CleanMarker {
    incarnation: Incarnation,
    minted: Vec<(u32, u64)>,
    /// Sequence number of the engine's last write.
    sequence: u64,
}

/// Opens the database; called again after a full disk.
type Open = Box<dyn Fn() -> Result<Database, MetaError> + Send + Sync>;

/// Called after an I/O error.
type OnFailure = Box<dyn Fn(&MetaError) + Send + Sync>;

/// The metadata of one node.
pub struct Meta {
    open: Open,
    /// The open database; `None` after a write has failed on a full disk, until it is reopened.
    database: Mutex<Option<Database>>,
    /// The number of successful syncs of the file's header. It shows whether a failed commit may have taken effect.
    syncs: Arc<AtomicU64>,
    on_failure: OnceLock<OnFailure>,
    on_full: OnceLock<OnFailure>,
}

impl Meta {
    /// Opens the metadata file, creating it if need be.
    ///
    /// # Errors
    /// [`MetaError::InUse`] if another process has it open; [`MetaError::Database`] for anything else.
    pub fn open(path: &Path) -> Result<Self, MetaError> {
        let (path, shown) = (path.to_owned(), path.display().to_string());
        let opened = move || {
            let mut options = OpenOptions::new();
            let file = options.read(true).write(true).create(true).truncate(false).open(&path)?;
            Ok(FileBackend::new(file))
        };
        Self::with(opened, move || MetaError::InUse { path: shown.clone() })
    }

    /// Opens metadata on a custom backend, for the simulator.
    ///
    /// # Errors
    /// [`MetaError::Database`].
    pub fn open_on<B: StorageBackend>(
        backend: impl Fn() -> io::Result<B> + Send + Sync + 'static,
    ) -> Result<Self, MetaError> {
        let in_use = || redb::Error::DatabaseAlreadyOpen.into();
        Self::with(move || backend().map_err(redb::Error::Io), in_use)
    }

    /// Registers `stop` to be called after any I/O error except a full disk. redb then rejects all operations, so the node could
    /// neither vote nor follow topology changes. Only the first registration takes effect.
    pub fn on_failure(&self, stop: impl Fn(&MetaError) + Send + Sync + 'static) {
        self.on_failure.get_or_init(|| Box::new(stop));
    }

    /// Registers `make_room` to be called when an operation fails on a full disk, so that a retry can succeed. Only the first
    /// registration takes effect.
    pub fn on_full(&self, make_room: impl Fn(&MetaError) + Send + Sync + 'static) {
        self.on_full.get_or_init(|| Box::new(make_room));
    }

    /// Checks that the directory belongs to `owner`. The first claim sets the owner.
    ///
    /// # Errors
    /// [`MetaError::OtherOwner`], with the stored and the expected owner.
    pub fn claim(&self, owner: &Owner) -> Result<(), MetaError> {
        match self.read::<Owner>("owner")? {
            Some(found) if found == *owner => Ok(()),
            Some(found) => Err(MetaError::OtherOwner {
                found: Box::new(found),
                expected: Box::new(owner.clone()),
            }),
            None => self.write("owner", owner),
        }
    }

    /// Returns the incarnation to mint under: the stored one if the last shutdown was clean and the engine was not written since,
    /// otherwise `fresh`. `sequence` is the sequence number of the engine's last write, or `None` if the log has a torn tail.
    ///
    /// # Errors
    /// [`MetaError`]; nothing may be served then.
    pub fn begin_incarnation(
        &self,
        fresh: Incarnation,
        sequence: Option<u64>,
    ) -> Result<BegunIncarnation, MetaError> {
        let marker = self.read::<CleanMarker>(CLEAN_STOP)?;
        let last = self.read::<Incarnation>("incarnation")?;
        let is_kept = seeded_bug(Mutant::CleanMarkerKept);
        if marker.is_some() && !is_kept {
            self.remove(CLEAN_STOP)?;
        }
        // Both seeded bugs need the marker to be trusted despite later writes.
        let is_unbound = is_kept || seeded_bug(Mutant::CleanMarkerEarly);
        let is_current = |marker: &CleanMarker| Some(marker.sequence) == sequence || is_unbound;
        let (incarnation, minted, last_stop) = match (marker.filter(is_current), last) {
            (Some(marker), Some(last)) if marker.incarnation == last => {
                let minted = marker.minted.into_iter().map(|(p, count)| (Partition(p), count));
                (last, tree_of(minted), LastStop::Clean)
            }
            (_, None) => (fresh, BTreeMap::new(), LastStop::FirstBoot),
            (_, Some(last)) if seeded_bug(Mutant::IncarnationKept) => {
                (last, BTreeMap::new(), LastStop::Unclean)
            }
            (_, Some(_)) => (fresh, BTreeMap::new(), LastStop::Unclean),
        };
        if last_stop != LastStop::Clean {
            self.write("incarnation", &incarnation)?;
        }
        Ok(BegunIncarnation { incarnation, minted, last_stop, frontiers: self.frontiers()? })
    }

    /// Stores `fresh` durably as the current incarnation.
    ///
    /// # Errors
    /// [`MetaError`]; the incarnation is either unchanged or replaced at the next start.
    pub fn replace_incarnation(&self, fresh: Incarnation) -> Result<(), MetaError> {
        self.write("incarnation", &fresh)
    }

    /// Writes the clean marker. The storage engine must be closed already; `sequence` is that of its last write.
    ///
    /// # Errors
    /// [`MetaError`]; the next start will then mint a new incarnation.
    pub fn end_incarnation(
        &self,
        incarnation: Incarnation,
        minted: &BTreeMap<Partition, u64>,
        sequence: u64,
    ) -> Result<(), MetaError> {
        let minted = minted.iter().map(|(partition, count)| (partition.0, *count)).collect();
        self.write(CLEAN_STOP, &CleanMarker { incarnation, minted, sequence })
    }

    /// The stored keyspaces.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn keyspaces(&self) -> Result<Option<KeyspaceMap>, MetaError> {
        self.read("keyspaces")
    }

    /// Stores the keyspaces durably.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn store_keyspaces(&self, keyspaces: &KeyspaceMap) -> Result<(), MetaError> {
        self.write("keyspaces", keyspaces)
    }

    /// The stored certificate revocation lists, in PEM. A node built from commit `3dc9da8` preserves them.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn revoked(&self) -> Result<Option<String>, MetaError> {
        self.read("revoked")
    }

    /// Stores the certificate revocation lists durably.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn store_revoked(&self, lists: &str) -> Result<(), MetaError> {
        self.write("revoked", &lists)
    }

    fn with<B: StorageBackend>(
        backend: impl Fn() -> Result<B, redb::Error> + Send + Sync + 'static,
        in_use: impl Fn() -> MetaError + Send + Sync + 'static,
    ) -> Result<Self, MetaError> {
        let syncs = Arc::new(AtomicU64::new(0));
        let counter = syncs.clone();
        let open: Open = Box::new(move || {
            let backend = Counted::new(backend()?, counter.clone());
            let mut builder = Database::builder();
            match builder.set_cache_size(CACHE_BYTES).create_with_backend(backend) {
                Ok(database) => Ok(database),
                Err(redb::DatabaseError::DatabaseAlreadyOpen) => Err(in_use()),
                Err(error) => Err(MetaError::Database(error.into())),
            }
        });
        let database = open_with_table(&open)?;
        Ok(Self {
            open,
            database: Mutex::new(Some(database)),
            syncs,
            on_failure: OnceLock::new(),
            on_full: OnceLock::new(),
        })
    }

    /// Runs `work` on the database. redb rejects all operations after an I/O error. A full disk is temporary, so in that case the
    /// database is closed and the next call reopens it.
    fn on_database<T>(
        &self,
        work: impl FnOnce(&Database) -> Result<T, MetaError>,
    ) -> Result<T, MetaError> {
        let (mut work, mut output) = (Some(work), None);
        self.with_database(&mut |database| {
            output = Some(work.take().expect("it is called once")(database)?);
            Ok(())
        })?;
        Ok(output.expect("the work has succeeded"))
    }

    /// The part of [`Self::on_database`] that is not generic.
    fn with_database(
        &self,
        work: &mut dyn FnMut(&Database) -> Result<(), MetaError>,
    ) -> Result<(), MetaError> {
        let mut slot = self.database.lock();
        let database = match slot.take() {
            Some(database) => database,
            None => open_with_table(&self.open)?,
        };
        let result = work(&database);
        if !matches!(&result, Err(error) if error.is_full()) {
            *slot = Some(database);
        }
        drop(slot);
        if let (Err(error), Some(make_room)) = (&result, self.on_full.get())
            && error.is_full()
        {
            make_room(error);
        }
        if let (Err(error), Some(stop)) = (&result, self.on_failure.get())
            && error.is_fatal()
        {
            stop(error);
        }
        result
    }

    fn read<F: DeserializeOwned>(&self, fact: &str) -> Result<Option<F>, MetaError> {
        self.read_bytes(fact)?.map(|stored| decode(fact, &stored)).transpose()
    }

    fn read_bytes(&self, fact: &str) -> Result<Option<Vec<u8>>, MetaError> {
        self.on_database(|database| {
            let transaction = database.begin_read().map_err(redb::Error::from)?;
            let table = transaction.open_table(FACTS).map_err(redb::Error::from)?;
            let guard = table.get(fact).map_err(redb::Error::from)?;
            Ok(guard.map(|guard| guard.value().to_vec()))
        })
    }

    fn write<F: Serialize>(&self, fact: &str, value: &F) -> Result<(), MetaError> {
        self.write_bytes(fact, &encode(value)?)
    }

    fn write_bytes(&self, fact: &str, bytes: &[u8]) -> Result<(), MetaError> {
        self.change(|table| table.insert(fact, bytes).map(|_| ()))
    }

    fn remove(&self, fact: &str) -> Result<(), MetaError> {
        self.change(|table| table.remove(fact).map(|_| ()))
    }

    /// Runs `edit` in one durable transaction. If the commit fails before the file's header was synced, nothing has changed.
    /// After that, the outcome is unknown.
    fn change(
        &self,
        edit: impl FnOnce(
            &mut redb::Table<'_, &'static str, &'static [u8]>,
        ) -> Result<(), redb::StorageError>,
    ) -> Result<(), MetaError> {
        self.on_database(|database| {
            let transaction = begin_write(database)?;
            {
                let mut table = transaction.open_table(FACTS).map_err(redb::Error::from)?;
                edit(&mut table).map_err(redb::Error::from)?;
            }
            let synced_before = self.syncs.load(Ordering::Relaxed);
            transaction.commit().map_err(|error| {
                if self.syncs.load(Ordering::Relaxed) == synced_before {
                    MetaError::Database(error.into())
                } else {
                    MetaError::InDoubt(error.into())
                }
            })
        })
    }
}

impl std::fmt::Debug for Meta {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Meta")
    }
}

/// Opens the database and creates the table. This also makes the file's last commit two-phase, even if an older version wrote it.
fn open_with_table(open: &Open) -> Result<Database, MetaError> {
    let database = open()?;
    let transaction = begin_write(&database)?;
    transaction.open_table(FACTS).map_err(redb::Error::from)?;
    transaction.commit().map_err(redb::Error::from)?;
    Ok(database)
}

fn begin_write(database: &Database) -> Result<redb::WriteTransaction, MetaError> {
    let mut transaction = database.begin_write().map_err(redb::Error::from)?;
    transaction.set_two_phase_commit(true);
    Ok(transaction)
}
