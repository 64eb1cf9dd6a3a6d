//! Knows and reaches the peers: failure detection, the current topology and keyspaces, connections, features, clock offsets, and
//! the leases of local reads.

pub mod leases;
pub mod clocks;
pub mod membership;
pub mod state;
pub mod net;
