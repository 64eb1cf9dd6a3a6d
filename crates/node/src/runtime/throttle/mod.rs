//! Accounting for background work. The [`Pacer`](super::pacer::Pacer) decides its share of the time.
//!
//! - [`RateLimit`]: a configured limit in bytes per second.
//! - [`WorkTimes`]: the duration of a step that calls a peer, excluding waits.

mod rate;
mod work;

pub use rate::RateLimit;
pub use work::{StepTime, WorkTimes};
