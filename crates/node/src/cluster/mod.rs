//! Knows and reaches the peers: failure detection, the current topology and keyspaces, connections, features, and clock offsets.

pub mod clocks;
pub mod membership;
pub mod state;
pub mod net;
