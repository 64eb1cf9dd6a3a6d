//! The routing and retry decisions of the SDK. `crates/client` drives them over QUIC, and the simulator over its own network.
//!
//! ```text
//! Dispatch::choose ─▶ dial ─▶ probe, if idle ─▶ begin_attempt ─▶ reply ─▶ NodeHealth
//!        ▲                                                         │
//!        └──────────────── should_retry, next_pass ◀── failure ────┘
//! ```
//!
//! An attempt must pass the [`LinkGates`] of its connection, and is valid until the deadline. If a read is overdue, the same loop
//! runs beside it as a [`Hedge`]. A request that may be slow on a healthy node is [watched](Dispatch::watched) instead: it is hedged
//! once its node does not even answer a probe.
//!
//! Invariant: a write that may have been applied is never sent again, unless it is watched.

mod attempts;
mod budget;
mod gates;
mod node_health;
mod retry;
mod routing;
mod window;

#[cfg(test)]
mod tests;

pub use attempts::{Dispatch, Hedge, budget_for};
pub use budget::RetryBudget;
pub use gates::{LinkGates, Pass};
pub use node_health::{NodeHealth, Watch, redial_backoff};
pub use retry::{AttemptError, Silence, shows_old_view};
pub use routing::{Condition, Nodes, Preference, Reach};
pub use window::{Feedback, Window, WindowEntry};

/// Whether a request can safely be executed twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// Safe to repeat.
    Read,
    /// Not safe to repeat.
    Write,
}
