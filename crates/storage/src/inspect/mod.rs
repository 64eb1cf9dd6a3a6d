//! Offline inspection of a store, without opening an engine: [`verify_store`] and [`dump_file`].
//!
//! Used by `atoll storage`, for a store whose node is stopped, and for single files of any store.
//!
//! 1. `verify.rs` reads all live files and reports damage.
//! 2. `dump.rs` lists the structures of one file.
//!
//! Invariants
//! - Nothing is changed: no recovery, no truncation, no removal, not even a lock file where there is none.
//! - Damage is part of the result. An error means that the inspection could not run.

mod dump;

mod verify;

mod log;

mod report;

mod error;

pub use dump::{FileFormat, dump_file};
pub use error::InspectError;
pub use report::{Checked, StoreReport};
pub use verify::verify_store;
