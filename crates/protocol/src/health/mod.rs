//! Detects nodes that are alive but should not coordinate requests.
//!
//! A node detects its own stalled disk ([`StallDetector`]) and isolation ([`is_isolated`]), and announces that it is impaired.
//! Clients and forwarding nodes also learn from failed requests ([`Avoidance`]).
//!
//! Invariant: health only changes which node is preferred, or rejects a request before it has any effect. Safety never depends on it.

mod avoidance;
mod isolation;
mod stall;

#[cfg(test)]
mod tests;

pub use avoidance::Avoidance;
pub use isolation::{Contact, is_isolated, is_partly_isolated};
pub use stall::{DiskState, IoCount, SAMPLE_INTERVAL, StallDetector};
