//! The commands of Redis and memcached: each is a function from the state of one key to a new state and a reply.
//!
//! Invariants
//! - An operation has no effect outside its [`Key`](crate::types::Key), so a proposer can run it again.
//! - An operation keeps the promise of Redis 7.0, or is refused before it changes anything.

mod flow;
mod part;
mod payload;
mod run;
mod commands;
mod value_use;
mod operation;
mod script;
mod across;
mod command;
mod table;
pub mod cache;
mod sorted_sets;
mod ranges;
mod lists;
mod sets;
mod hashes;
mod bitmaps;
mod strings;
mod entries;
mod keys;
mod scan;
#[cfg(test)]
mod tests;

pub use across::{ACROSS_COMMANDS, AcrossCommand, keys_of};
pub use command::{Command, KeyPositions, accepts_count};
pub(crate) use commands::Restrictions;
pub use commands::{Call, Commands};
pub use flow::{Flow, Halt, READ_TIMEOUT, WRITE_TIMEOUT};
pub use operation::{Operation, Step};
pub use payload::{decode_operations, encode_operations};
pub use run::{Run, Runs};
pub use scan::{ScanOptions, glob_matches};
pub use script::{NoScripts, Script, ScriptEngine};
pub use table::COMMANDS;
