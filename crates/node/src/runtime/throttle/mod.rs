//! Throttling of background work.
//!
//! - [`BackgroundThrottle`]: the pause after a step, based on request latency.
//! - [`RateLimit`]: the pause after a step, based on the bytes that it read or wrote.
//! - [`Traffic`]: whether the node is receiving requests.
//! - [`WorkTimes`]: the duration of a step that calls a peer, excluding waits.

mod rate;
mod requests;
mod traffic;
mod transfer;
mod work;

pub use rate::RateLimit;
pub use requests::{BackgroundThrottle, SAMPLES_MIN};
pub use traffic::Traffic;
pub use work::{StepTime, WorkTimes};
