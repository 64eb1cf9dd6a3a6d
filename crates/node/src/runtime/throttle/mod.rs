//! Throttles of background work.
//!
//! - [`BackgroundThrottle`]: how long a step rests, by how requests fare.
//! - [`RateLimit`]: how long it pauses, by the bytes that it read or wrote.
//! - [`Traffic`]: whether there are requests at all.
//! - [`WorkTimes`]: how long a step that asks a peer has worked, without the waiting.

mod rate;
mod requests;
mod traffic;
mod work;

pub use rate::RateLimit;
pub use requests::{BackgroundThrottle, SAMPLES_MIN};
pub use traffic::Traffic;
pub use work::{StepTime, WorkTimes};
