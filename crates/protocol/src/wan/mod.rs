//! Replication between datacenters: scheduling, flow control, bandwidth limits and lag (`docs/internals/wan.md`).
//!
//! A node has one [`Path`] to each remote datacenter. It queues frames by [`Class`], and releases them in [bundles](Bundle) as the
//! connections and the bandwidth limit allow.

mod path;
mod bundle;
mod bandwidth;
mod lag;
mod progress;
mod traffic;

pub use bandwidth::{UNMET_DEMAND, fair_share};
pub use bundle::{BODY_BYTES_MAX, BUNDLE_KIND, Bundle, BundleHeader, Channel, Codec, Reassembler};
pub use lag::{DrainRate, ReplicaSets};
pub use path::{Outgoing, Path, QueueFull, RequestBacklog};
pub use progress::{PROBE_INTERVAL, PeerProgress};
pub use traffic::{Class, Scope, Traffic};
