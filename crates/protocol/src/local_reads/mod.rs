//! Local reads: one replica in each datacenter, the *holder*, answers linearizable gets of a serial keyspace alone.
//!
//! Driven by `crates/node/src/cluster/leases` and by the coordinator; performs no I/O.
//!
//! 1. While it serves gets, a holder renews a lease with each other replica, the *grantors* (`held.rs`, `grants.rs`).
//! 2. After a quorum get, it *marks* the key with the record's digest and the replicas that had the record (`marks.rs`).
//! 3. It answers alone while it has that record, and the unbroken leases of those replicas form a majority with it.
//! 4. Votes and read replies *name* the holders that have a lease. Before a request reveals a record, each named holder must have
//!    stored it, have forgotten its mark, or have lost its leases from a majority.
//!
//! Invariants
//! - A local get is linearizable, and sees every change that a scan or feed has delivered (I88).
//! - A lease ends at its holder before it ends at its grantor, if both monotonic clocks are within 2% of the true rate.
//!
//! Sources: Baker et al., "Megastore", CIDR 2011, §4.4; Moraru et al., "Paxos Quorum Leases", SoCC 2014;
//! `docs/internals/local-reads.md`.

mod rate;
mod held;
mod grants;
mod marks;
#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::mutants::{Mutant, seeded_bug};

pub use grants::Grants;
pub use held::Held;
pub use marks::{KeyState, Mark, Marks, Ticket, digest_of};
pub use rate::{ClockRate, Reading};

/// The time between a holder's renewals.
pub const RENEWAL_INTERVAL: Duration = Duration::from_millis(100);

/// How much longer than the round trip a lease lasts: it survives three lost or late renewals.
const LEASE_SLACK: Duration = Duration::from_millis(400);

/// The longest lease, which bounds how long a lost holder stalls writes.
const LEASE_MAX: Duration = Duration::from_secs(1);

/// The longest round trip to a holder. Writes wait for it, and a cold one must still fit the default deadline of a second.
pub const HOLDER_RTT_MAX: Duration = Duration::from_millis(400);

/// The length of a lease between nodes with this round-trip time.
pub fn lease_length(rtt: Duration) -> Duration {
    (rtt + LEASE_SLACK).min(LEASE_MAX)
}

/// The time after which every lease has ended that is no longer renewed.
pub fn all_leases_end() -> Duration {
    with_margin(LEASE_MAX)
}

/// How long to wait so that `span` has passed on another node's clock too. Two clocks differ by up to 1.02 / 0.98, or 4.1%.
pub fn with_margin(span: Duration) -> Duration {
    if seeded_bug(Mutant::LeaseWithoutMargin) { span } else { span.saturating_mul(106) / 100 }
}
