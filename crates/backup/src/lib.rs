//! Incremental, encrypted backups of an Atoll cluster. `docs/backups.md` is the manual, and `docs/formats.md` has the format.
//!
//! A backup is a scan by a client. It compares record digests with those of the previous backup, and stores what differs. A restore
//! sends ordinary puts to a closed keyspace. Nodes keep no state for either, and never see the key or the store's credentials.
//!
//! All I/O goes through [`Transport`], [`Store`] and [`Host`], so the simulator runs the same code as the command line.
//!
//! Invariants
//! - The manifest is written last. Without a manifest there is no backup.
//! - Objects have unique names and never change, so the store needs no conditional put.
//! - Pruning deletes no data while a backup holds a lock.

#![forbid(unsafe_code)]

mod verify;
mod restore;
mod prune;
mod create;
mod diff;
mod runs;
mod repository;
mod format;
mod cluster;
mod rate;
mod store;
mod host;
mod error;
pub mod mutants;

#[cfg(test)]
mod tests;

pub use cluster::{Cluster, SendError, Transport};
pub use create::{CreateOptions, create};
pub use error::{Error, ErrorKind};
pub use format::{Key, KeyspaceBackup, Manifest};
pub use host::{Compression, Event, Host};
pub use prune::{PruneMode, PruneOptions, PruneReport, Retention, prune};
pub use repository::Repository;
pub use restore::{RestoreOptions, RestoreReport, RestoredCounts, restore};
pub use store::{Listed, Location, MemoryStore, Store};
pub use verify::{Problem, VerifyReport, compare, verify};
