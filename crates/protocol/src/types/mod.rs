//! Typed values: the state of one key, its native edits, and the merge of its siblings. [`crate::redis`] adds commands.
//!
//! ```text
//! serial keyspace      cell ───────────────▶ Key ─ operations ─▶ replies, next cell    (`serial::Proposal`)
//! siblings keyspace    siblings ─ Merged ──▶ Key ─ operations ─▶ replies, put or touch
//! merged keyspace      siblings ─ Tallied ─▶ Key ─ operations ─▶ replies, put          (`Round`)
//! ```

mod round;
mod touches;
mod merge;
mod tallied;
mod inherit;
mod fields;
mod late;
mod edit;
mod part;
pub(crate) mod hyperloglog;
mod key;
mod journal;
mod sums;
mod request_id;
pub(crate) mod default_ttl;
mod rules;
pub(crate) mod value;
pub(crate) mod collection;
pub(crate) mod score_order;
pub mod number;
pub(crate) mod reply;
#[cfg(test)]
pub(crate) mod tests;

pub use edit::{EditAction, Edited, FieldEdit, KeyEdit};
pub use key::{Key, Stamp};
pub use merge::{Merged, Update, portable};
pub use part::{Part, RankOrder};
pub use reply::{Item, ItemStatus, Publishing, Reply, encode_replies};
pub use request_id::{RequestHorizon, RequestId, RequestIdError};
pub use round::{Round, replacement};
pub use rules::{Kind, Requirement, Rules};
pub use value::{elements_of, encode_collection, is_valid};
