//! Links between datacenters with a limited rate, and a steady load on them.

use serde::{Deserialize, Serialize};

/// The links between datacenters, from the start of the faults until the backlog has drained.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct WanLinks {
    /// The rate of each direction.
    pub bytes_per_second: u64,
    /// The first datacenter's write load, as a percentage of `bytes_per_second`. The values are incompressible.
    pub load_percent: u64,
    /// The period during which the links run at a sixth of their rate, in milliseconds.
    pub slow_ms: std::ops::Range<u64>,
}

impl WanLinks {
    /// Links of this rate and load, which are slow during `slow_ms`.
    pub fn new(bytes_per_second: u64, load_percent: u64, slow_ms: std::ops::Range<u64>) -> Self {
        Self { bytes_per_second, load_percent, slow_ms }
    }
}
