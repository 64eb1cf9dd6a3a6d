//! Distinguishes an expiry that comes from the default TTL of a database from one that a client has set.
//!
//! Redis and memcached clients set whole milliseconds. A default expiry is the last microsecond of a millisecond instead, so the
//! distinction needs no field, and survives backups and older nodes (decision 0055).

use crate::time::WallTime;

const LAST_MICROSECOND: u64 = 999;

/// Marks the expiry `at` as coming from the default TTL, by moving it to the last microsecond of its millisecond.
pub(super) fn as_default(at: WallTime) -> WallTime {
    WallTime::from_micros((at.as_micros() / 1_000 * 1_000).saturating_add(LAST_MICROSECOND))
}

/// Marks the expiry `at` as set by a client, by adding a microsecond if it would otherwise look like a default expiry.
pub(crate) fn as_explicit(at: WallTime) -> WallTime {
    let explicit = WallTime::from_micros(at.as_micros() + u64::from(is_default(at)));
    debug_assert!(!is_default(explicit), "the two kinds are distinct");
    explicit
}

pub(super) fn is_default(at: WallTime) -> bool {
    at.as_micros() % 1_000 == LAST_MICROSECOND
}
