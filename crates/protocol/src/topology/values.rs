//! Parsing and error messages for individual values of a topology file.
//!
//! These functions serve `check.rs`, and record no problems themselves.

use std::time::Duration;

use crate::ids::Name;
use crate::limits::{PARTITIONS_MAX, REPLICATION_FACTOR_MAX};
use crate::token::Partitions;
use crate::units::parse_span;

/// Longest round-trip time of a link: more than a minute is a typing error.
const RTT_MAX: Duration = Duration::from_secs(60);

/// The error message and fix for an invalid replication factor.
pub(super) fn replication_factor_problem(
    dc: &Name,
    written: i64,
    nodes: usize,
) -> (String, String) {
    let limit = i64::from(REPLICATION_FACTOR_MAX);
    if written < 1 {
        let found = format!("replication factor {written} in `{dc}`");
        (found, "write at least 1, or remove the line for the default of 3".to_owned())
    } else if written > limit {
        let found = format!("replication factor {written} in `{dc}`, the limit is {limit}");
        (found, format!("write at most {}", nodes.min(usize::from(REPLICATION_FACTOR_MAX))))
    } else {
        let found = format!("replication factor {written}, but `{dc}` has {nodes} node(s)");
        (found, format!("write at most {nodes}, or add nodes to `{dc}`"))
    }
}

/// The fix for an invalid partition count, which suggests the nearest powers of two.
pub(super) fn nearest_powers(written: i64) -> String {
    let above = u32::try_from(written).ok().and_then(u32::checked_next_power_of_two);
    match above {
        Some(above) if above > 1 && above <= PARTITIONS_MAX => {
            format!("write {} or {above}", above / 2)
        }
        _ if written < 1 => format!("write 1 or more; the default is {}", Partitions::DEFAULT),
        _ => format!("write {PARTITIONS_MAX} or less; the default is {}", Partitions::DEFAULT),
    }
}

/// A round-trip time of at most a minute.
pub(super) fn parse_rtt(text: &str) -> Option<Duration> {
    parse_span(text).ok().filter(|rtt| *rtt <= RTT_MAX)
}
