//! A load beyond the capacity of the disks or of a link.

use std::fmt::{self, Display, Formatter};
use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The number of puts that one log sync commits on a node with a single write queue (stripe).
const PUTS_PER_SYNC: u64 = 256;

/// The size of a value that crosses a limited link.
const LINK_VALUE_BYTES: usize = 1_000;

/// The bytes that one such put takes on the link: `LINK_VALUE_BYTES`, about 150 bytes of key, version and framing, and 4% for
/// packet headers.
const LINK_PUT_BYTES: u64 = 1_200;

/// An open-loop load of puts to the first datacenter that exceeds the cluster's capacity. It lasts for the safety phase, or until
/// the joining node has finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Overload {
    /// The resource that limits the cluster's throughput.
    pub bottleneck: Bottleneck,
    /// The offered load, as a multiple of the capacity.
    pub multiple: u64,
    /// Whether a node joins during the overload.
    pub has_join: bool,
}

/// Twice the load that the cluster can handle, for a part of the safety phase and beside the plan's faults. Unlike in an
/// [`Overload`], the throughput is not judged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Flood {
    /// The resource that limits the throughput meanwhile. A link must be limited by `knobs.wan`.
    pub bottleneck: Bottleneck,
    /// The period of the flood, in milliseconds.
    pub during_ms: Range<u64>,
}

/// The resource that sets the capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum Bottleneck {
    /// Slow log syncs on every node limit the throughput.
    Disk {
        /// The duration of a sync.
        sync_ms: u64,
    },
    /// The bandwidth between two datacenters limits the throughput.
    Link {
        /// The rate of each direction.
        bytes_per_second: u64,
    },
}

impl Overload {
    /// The shortest overload, in milliseconds: shedding begins within two seconds, and is reported after three to five more.
    pub(super) const SPAN_MS_MIN: u64 = 7_000;

    /// An overload without a join.
    pub fn new(bottleneck: Bottleneck, multiple: u64) -> Self {
        Self { bottleneck, multiple, has_join: false }
    }
}

impl Flood {
    /// A flood of `bottleneck`.
    pub fn new(bottleneck: Bottleneck, during_ms: Range<u64>) -> Self {
        Self { bottleneck, during_ms }
    }

    /// The load during the flood.
    pub(crate) fn overload(&self) -> Overload {
        Overload::new(self.bottleneck, 2)
    }
}

impl Bottleneck {
    /// The number of puts per second that this bottleneck allows.
    pub(crate) fn capacity(self) -> u64 {
        match self {
            Self::Disk { sync_ms } => PUTS_PER_SYNC * 1_000 / sync_ms.max(1),
            Self::Link { bytes_per_second } => bytes_per_second / LINK_PUT_BYTES,
        }
    }

    /// The size of the values that are written.
    pub(crate) fn value_bytes(self) -> usize {
        match self {
            Self::Disk { .. } => 8,
            Self::Link { .. } => LINK_VALUE_BYTES,
        }
    }
}

impl Display for Overload {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (multiple, capacity) = (self.multiple, self.bottleneck.capacity());
        let limit = match self.bottleneck {
            Bottleneck::Disk { sync_ms } => format!("syncs of {sync_ms} ms"),
            Bottleneck::Link { bytes_per_second } => format!("a link of {bytes_per_second} B/s"),
        };
        let join = if self.has_join { ", while a node joins" } else { "" };
        write!(f, "{multiple} times the capacity of {capacity} puts/s, with {limit}{join}")
    }
}
