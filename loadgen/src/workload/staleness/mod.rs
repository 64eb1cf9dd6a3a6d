//! Detects stale reads from the overlap of consistency levels and the origins of the returned values.
//!
//! Suppose that a put was acknowledged before a get began, and their quorums overlap. The get must return that value or one that
//! superseded it. In an `lww` keyspace, that can be any put that was not yet acknowledged when this one began. The put's *floor* is
//! the lowest sequence number that was then in flight for its key. A reply is stale if it has only values of earlier runs, or
//! acknowledged values of the same process below the floor. A value from another process is inconclusive. So is a key that may
//! have been deleted, because a deletion leaves no value to check.
//!
//! Invariants
//! - There are no false positives, provided that earlier runs on the same keys have ended.
//! - Some violations go undetected: a missing sibling next to a newer or concurrent one, and a stale value from another process.

use atoll_client::Level;

use super::value::{Origin, Writer};

#[cfg(test)]
mod tests;

/// A request's consistency level, and the index of its local datacenter.
pub(crate) type At = (Level, u16);

/// Whether a get at the second level is guaranteed to see every write acknowledged at the first.
pub(crate) fn overlap((put, put_dc): At, (get, get_dc): At) -> bool {
    let has_local =
        |level| matches!(level, Level::LocalQuorum | Level::LocalQuorumPlus(_) | Level::EachQuorum);
    match (put, get) {
        (Level::All, _) | (_, Level::All) => true,
        // A majority in each datacenter is also a global majority, and includes every datacenter's local quorum.
        (Level::EachQuorum | Level::Quorum, Level::EachQuorum | Level::Quorum) => true,
        (Level::EachQuorum, local) | (local, Level::EachQuorum) => has_local(local),
        (put, get) => has_local(put) && has_local(get) && put_dc == get_dc,
    }
}

/// Whether a reply reflects a write that it was required to see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// The reply contains the write, or a value that may have superseded it.
    Fresh,
    /// Only older values, or none at all.
    Stale,
}

/// Decides whether a reply is stale, given the origins of its values. An acknowledged write by `writer` has superseded that
/// writer's values with sequence numbers below `floor`.
pub(crate) fn judge(seen: &[Origin], writer: Writer, floor: u64) -> Freshness {
    let may_supersede = |origin: &Origin| {
        let Writer { run, process } = origin.writer;
        let is_own = process == writer.process;
        run > writer.run || run == writer.run && (!is_own || origin.sequence >= floor)
    };
    if seen.iter().any(may_supersede) { Freshness::Fresh } else { Freshness::Stale }
}
