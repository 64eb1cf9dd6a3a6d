//! Storage quotas: when a keyspace is full, and which writes it still accepts.
//!
//! 1. Each node estimates its live data from a sample of its keys (`sample.rs`, `census.rs`).
//! 2. One node, the collector, combines these figures, and the others copy its totals (`totals.rs`).
//! 3. The node that receives a client's write refuses it if the keyspace is full and the write may add data.
//!
//! Invariant: sizes decide only whether a client's write is admitted. They never affect stored data.

mod census;
mod totals;
mod sample;
#[cfg(test)]
mod tests;

use crate::ids::Name;
use crate::serial::{Action, Change, Precondition};
use crate::wire::{ErrorCode, Failure, Invalid};

pub use census::{Census, Estimate};
pub use sample::{Measurement, Sample, SampleKey};
pub use totals::{Collector, Share, SizeCursor, SizeTable, SizeUpdate};

/// `atoll status` warns once a keyspace has used this percentage of its quota.
pub const WARNING_PERCENT: u8 = 80;

/// How the Redis error of a full keyspace starts.
pub const REDIS_ERROR: &str = "OOM storage quota exceeded";

/// A full keyspace reopens below this share of its quota, so that estimation noise does not open and close it.
const REOPEN_PERCENT: u8 = 95;

/// A full keyspace still accepts lease renewals. A conditional put with a TTL counts as one if its value has at most this size.
const LEASE_BYTES_MAX: usize = 1_024;

/// Whether `bytes` are at least `percent` of `quota`.
pub fn reaches(bytes: u64, quota: u64, percent: u8) -> bool {
    u128::from(bytes) * 100 >= u128::from(quota) * u128::from(percent)
}

/// Whether a keyspace of `bytes` is full. If it was full at the last measurement, `full_at` is the quota that it had then.
pub fn is_full(bytes: u64, quota: u64, full_at: Option<u64>) -> bool {
    reaches(bytes, quota, if full_at == Some(quota) { REOPEN_PERCENT } else { 100 })
}

/// Whether a full keyspace refuses `change` with a value of `value_bytes`.
pub fn refuses(change: &Change, value_bytes: usize) -> bool {
    match (change.action, change.condition) {
        (Action::Read | Action::Delete | Action::Touch(_), _) => false,
        // A put with a TTL and a version condition cannot add a key. Accept it if it is small enough to be a lease renewal.
        (Action::Put(Some(_)), Precondition::Version(_)) => value_bytes > LEASE_BYTES_MAX,
        _ => true,
    }
}

/// The failure of a write to the full keyspace `name`.
pub fn exceeded(name: &Name, bytes: u64, quota: u64) -> Failure {
    let detail = format!(
        "keyspace `{name}` has {bytes} bytes, and its quota is {quota}; delete data until it is below {REOPEN_PERCENT}% of the quota, \
         or run `atoll keyspace alter {name} --quota SIZE`"
    );
    Failure::from(Invalid::Keyspace { detail }).with_code(ErrorCode::QuotaExceeded)
}
