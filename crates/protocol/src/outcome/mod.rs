//! How a request ends: with a failure, or with the acknowledgement of its write. `wire` exports these types.
//!
//! They are below `wire` because native edits return them. Like those in `wire/released`, **their encodings are frozen.**

mod codes;
mod failure;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use codes::ErrorCode;
pub use failure::{Failure, Invalid};

/// A put that reached its level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acknowledged {
    /// Context that covers the write: pass it to the put that follows.
    pub context: Bytes,
    /// The number of distinct values at the coordinator, including this write. More than 1 means that there are siblings.
    pub siblings: u16,
    /// Replicas that hold the write durably.
    pub acked: u16,
    /// Fallbacks that hold it durably for replicas that do not; 0 unless the put was sloppy.
    pub held: u16,
}
