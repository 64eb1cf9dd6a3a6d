//! The routing and retry decisions of the SDK. `crates/client` drives them over QUIC, and the simulator over its own network.
//!
//! ```text
//! Dispatch::choose ─▶ dial ─▶ probe, if idle ─▶ begin_attempt ─▶ reply ─▶ NodeHealth
//!        ▲                                                         │
//!        └──────────────── should_retry, next_pass ◀── failure ────┘
//! ```
//!
//! Invariant: a write that may have been applied is never sent again.

mod attempts;
mod node_health;
mod retry;
mod routing;

#[cfg(test)]
mod tests;

pub use attempts::{Dispatch, budget_for};
pub use node_health::{NodeHealth, redial_backoff};
pub use retry::{AttemptError, RetryBudget, Silence, shows_old_view};
pub use routing::{Condition, Nodes, Preference, Reach};

/// Whether a request can safely be executed twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// Safe to repeat.
    Read,
    /// Not safe to repeat.
    Write,
}
