//! Opens a node's data directory and verifies that it belongs to this node.
//!
//! Shared by `start.rs` and the simulator, so that simulations also test the order of these steps.
//!
//! 1. The engine is opened first: its lock is the data directory's lock. Its disk is metered from the first sync on.
//! 2. The metadata is opened, and its directory entry synced. On first use it is created under a temporary name and records the
//!    directory's owner; later starts verify the owner.
//! 3. The stored topology and keyspaces are read. A new directory gets those that the node was given.
//! 4. The hints are opened; damaged ones are dropped.
//! 5. [`Data::begin_incarnation`], last of all, removes the clean marker and hands out the incarnation.

use std::sync::Arc;

use atoll_protocol::feed::SyncMode;
use atoll_protocol::ids::Epoch;
use atoll_protocol::keyspace::KeyspaceMap;
use atoll_protocol::topology::Topology;
use atoll_storage::{Disk, Durability, Engine, Options};

use super::error::StartError;
use super::opening::{self, StartState};
use crate::control::rebalance::resume_cleaning;
use crate::healing::handoff::HintStore;
use crate::runtime::disk::{DiskFolder, MeteredDisk, SyncMeter};
use crate::runtime::env::Env;
use crate::store::index::IndexFolder;
use crate::store::meta::{FirstStart, LastStop, Meta, MetaError, Owner};
use crate::store::replica::JoinRecords;

/// The name of the metadata file, and its temporary name during creation.
pub(super) const META: &str = "meta.redb";
const META_NEW: &str = "meta.redb.new";

/// The folder of the hint store.
const HINTS: &str = "hints";

/// The open contents of a data directory.
pub struct Data {
    /// The storage engine, open.
    pub engine: Arc<Engine>,
    /// The engine's fsync statistics.
    pub syncs: Arc<SyncMeter>,
    /// The hints for others.
    pub hints: HintStore,
    /// The folder of the secondary indexes, which is opened when there are any.
    pub indexes: IndexFolder,
    /// The metadata, with its owner verified.
    pub meta: Arc<Meta>,
    /// The topology to serve with.
    pub topology: Arc<Topology>,
    /// The keyspaces as stored.
    pub keyspaces: KeyspaceMap,
    /// The directory itself.
    pub root: Arc<dyn Disk>,
    owner: Owner,
    boot: u64,
    sync_mode: SyncMode,
}

/// The disks of a data directory.
pub struct DataDisks {
    /// The directory itself, where the metadata file lies.
    pub root: Arc<dyn Disk>,
    /// The storage engine's directory.
    pub storage: Arc<dyn Disk>,
}

/// The expected owner of a data directory, and its initial topology.
pub struct Claim {
    /// The node.
    pub owner: Owner,
    /// The topology for a directory that has none.
    pub topology: Arc<Topology>,
}

impl Data {
    /// Opens the directory and verifies that it belongs to `claim.owner`. Blocks on disk I/O.
    ///
    /// # Errors
    /// [`StartError`]; nothing of another node's directory was changed.
    pub fn open(
        env: &Env,
        places: DataDisks,
        options: Options,
        meta: impl Fn(&str) -> Result<Meta, MetaError>,
        claim: Claim,
    ) -> Result<Self, StartError> {
        let syncs = Arc::new(SyncMeter::new());
        let disk = Arc::new(MeteredDisk::new(env.clone(), places.storage, syncs.clone()));
        let readers = env.sizing().shards();
        let engine =
            Engine::open_for_readers(disk, options.clone(), Arc::new(JoinRecords), readers);
        let engine = Arc::new(engine?);
        let path = format!("of {}", claim.owner);
        let unusable = |detail| StartError::DataDirectory { path: path.clone(), detail };
        let names = create_meta(&*places.root, &meta, unusable)?;
        let meta = Arc::new(meta(META)?);
        // On a full disk, release the engine's reserved space: erasing and purging must write metadata before they free any.
        let reserve = Arc::downgrade(&engine);
        meta.on_full(move |_| _ = reserve.upgrade().map(|engine| engine.release_reserve()));
        meta.claim(&claim.owner)?;
        let topology = match meta.topology()? {
            Some(stored) => Arc::new(stored),
            None => {
                if claim.topology.epoch() == Epoch(1) && meta.first_start()?.is_none() {
                    meta.store_first_start(FirstStart::FromFile)?;
                }
                meta.store_topology(&claim.topology)?;
                claim.topology
            }
        };
        let keyspaces = match meta.keyspaces()? {
            Some(keyspaces) => keyspaces,
            None => {
                let keyspaces = KeyspaceMap::new(&topology);
                meta.store_keyspaces(&keyspaces)?;
                keyspaces
            }
        };
        places.root.create_dir(HINTS).map_err(|error| unusable(error.to_string()))?;
        let folder: Arc<dyn Disk> = Arc::new(DiskFolder::new(places.root.clone(), HINTS));
        let hints = HintStore::open(&folder, &options).map_err(|error| match error {
error if error.is_failed_read() => unusable(format!(
"in its folder `{HINTS}`, {error}. If the volume works and this error stays, delete that folder: anti-entropy replaces the hints"
)),
error => error.into(),
})?;
        resume_cleaning(&meta, [&engine, hints.engine()])?;
        Ok(Self {
            engine,
            syncs,
            hints,
            indexes: IndexFolder::new(places.root.clone(), &names, &options),
            meta,
            topology,
            keyspaces,
            root: places.root,
            owner: claim.owner,
            boot: env.random_u64(),
            sync_mode: match options.durability {
                Durability::Fsync => SyncMode::Always,
                Durability::Periodic => SyncMode::Periodic,
            },
        })
    }

    /// The random boot ID that the directory records for this start. The node must run under it.
    pub fn boot(&self) -> u64 {
        self.boot
    }

    /// Begins a new incarnation (`opening.rs`). Call this after every other step that can fail, so that a failed start does not
    /// count as a run.
    ///
    /// # Errors
    /// [`StartError`]; nothing may be served then.
    pub fn begin_incarnation(&self, env: &Env) -> Result<StartState, StartError> {
        let beginning = opening::begin(env, &self.engine, &self.meta, self.boot, self.sync_mode)?;
        let life = &beginning.life;
        let (node, incarnation) = (&self.owner, life.incarnation);
        match life.last_stop {
            LastStop::FirstBoot => tracing::info!(%node, %incarnation, "first boot"),
            LastStop::Clean => tracing::info!(%node, %incarnation, "last stop was clean"),
            LastStop::Unclean => {
                tracing::warn!(%node, %incarnation, "last stop was unclean: new incarnation");
            }
        }
        Ok(beginning)
    }
}

/// Creates the metadata file if it is missing. It is built under a temporary name, because redb cannot open a file whose creation
/// was interrupted. The directory is synced too, since redb syncs only the file. Returns the names that it had before.
pub(super) fn create_meta(
    root: &dyn Disk,
    open: impl Fn(&str) -> Result<Meta, MetaError>,
    unusable: impl Fn(String) -> StartError,
) -> Result<Vec<String>, StartError> {
    let failed = |error: std::io::Error| unusable(error.to_string());
    let names = root.list("").map_err(failed)?;
    let has = |name: &str| names.iter().any(|found| found == name);
    if !has(META) {
        if has(META_NEW) {
            root.remove(META_NEW).map_err(failed)?;
        }
        drop(open(META_NEW)?);
        root.rename(META_NEW, META).map_err(failed)?;
    }
    root.sync_dir("").map_err(|error| unusable(error.to_string()))?;
    Ok(names)
}
