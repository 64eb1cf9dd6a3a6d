//! The data model of Redis and memcached: each command is a function from the state of one key to a new state and a reply.
//!
//! ```text
//! serial database      cell ───────────────▶ Key ─ operations ─▶ replies, next cell    (`serial::Proposal`)
//! available database   siblings ─ Merged ──▶ Key ─ operations ─▶ replies, put or touch
//! with data types      siblings ─ Tallied ─▶ Key ─ operations ─▶ replies, put          (`Round`)
//! ```
//!
//! Invariants
//! - An operation has no effect outside its [`Key`], so a proposer can run it again.
//! - An operation keeps the promise of Redis 7.0, or is refused before it changes anything.

mod round;
mod merge;
mod tallied;
mod inherit;
mod fields;
mod payload;
mod operation;
mod edit;
mod script;
mod command;
mod table;
pub mod cache;
mod sorted_sets;
mod ranges;
mod lists;
mod sets;
mod hashes;
mod hyperloglog;
mod bitmaps;
mod strings;
mod entries;
mod keys;
mod scan;
mod key;
mod journal;
mod sums;
mod request_id;
pub(crate) mod default_ttl;
mod rules;
mod value;
mod collection;
pub mod number;
mod reply;
#[cfg(test)]
mod tests;

pub use command::{Command, KeyPositions, accepts_count};
pub use edit::{EditAction, Edited, FieldEdit, KeyEdit};
pub use key::{Key, Stamp};
pub use merge::{LineageVersion, Merged, Update, portable};
pub use operation::{Operation, Step};
pub use payload::{decode_operations, encode_operations};
pub use reply::{Item, ItemStatus, Reply, encode_replies};
pub use request_id::{RequestId, RequestIdError};
pub use round::{Round, replacement};
pub use rules::{Kind, Requirement, Rules};
pub use scan::{ScanOptions, glob_matches};
pub use script::{NoScripts, Script, ScriptEngine};
pub use table::COMMANDS;
pub use value::{elements_of, encode_collection, is_valid};
