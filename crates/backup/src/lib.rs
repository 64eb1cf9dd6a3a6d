//! Incremental, encrypted backups of an Atoll cluster. `docs/operate/backups.md` is the manual, and `docs/internals/formats.md` has the format.
//!
//! A backup is a scan by a client. It compares record digests with those of the previous backup, and stores what differs. A restore
//! sends ordinary puts to a closed keyspace. Nodes never see the key or the store's credentials. Serial keyspaces are saved at a *whole
//! point*, where no transaction is torn.
//!
//! A [`Follower`] also records the change feeds, from which [`restore_at`] restores any time between backups.
//!
//! All I/O goes through [`Transport`], [`Store`] and [`Host`], so the simulator runs the same code as the command line.
//!
//! Invariants
//! - The manifest is written last. Without a manifest there is no backup.
//! - Objects have unique names and never change, so the store needs no conditional put.
//! - Pruning deletes no data while a backup holds a lock.
//! - Pruning keeps the newest intact copy of each keyspace of each cluster, unless a complete backup shows that it was dropped.

#![forbid(unsafe_code)]

mod verify;
mod restore;
mod prune;
mod follow;
mod create;
mod timeline;
mod chain;
mod choice;
mod diff;
mod salvage;
mod feed;
mod whole;
mod sorter;
mod runs;
mod history;
mod clock;
mod repository;
mod format;
mod reader;
mod coverage;
mod record;
mod cluster;
mod rate;
mod store;
mod timestamp;
mod host;
mod error;
pub mod mutants;

#[cfg(test)]
mod tests;

pub use choice::{Choice, KeyspaceSource};
pub use cluster::{Cluster, SendError, Transport, VersionedReply};
pub use create::{CreateOptions, create};
pub use error::{Error, ErrorKind};
pub use follow::{FollowOptions, Follower};
pub use format::{Key, KeyspaceBackup, Manifest, MissingKeyspace, PartialBackup};
pub use host::{Compression, Event, Host};
pub use prune::{PruneMode, PruneOptions, PruneReport, Retention, prune, remove};
pub use repository::Repository;
pub use restore::{
    OnDamage, OnExisting, RestoreOptions, RestoreReport, RestoredCounts, restore, restore_at,
};
pub use sorter::Scratch;
pub use store::{Listed, Location, MemoryStore, Store};
pub use timeline::{KeyspacePoint, RestorePoint, Tear, Window};
pub use timestamp::{RestoreTime, format_time};
pub use verify::{Problem, VerifyReport, compare, verify};
