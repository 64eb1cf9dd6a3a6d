//! Seeded random numbers: the only generators of the simulator, the load generator, the transport, the SDK and the tests.
//!
//! | type | draws with | for |
//! |---|---|---|
//! | [`Prng`] | `&mut self` | simulations, workloads, tests: a stream for every purpose |
//! | [`SplitMix64`] | `&self` | what several threads draw from: connection ids, lost packets, the choice of a node |
//!
//! Invariants
//! - The same seed gives the same numbers on every machine and in every release: simulated runs and the keys of a workload
//!   depend on them, and tests have the first ones.
//! - None of them is secret: keys and certificates never come from here.

#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod json;

mod stream;
mod splitmix;

#[cfg(test)]
mod tests;

pub use json::JsonProfiles;
pub use splitmix::{SplitMix64, mix};
pub use stream::Prng;
