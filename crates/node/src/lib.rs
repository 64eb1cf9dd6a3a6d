//! The Atoll node. `docs/internals/architecture.md` has the overview.
//!
//! The groups are listed in layer order, and so are the modules within a group: code uses only what is listed below it. A lower layer
//! reaches a higher one through return values, or through a trait that the lower layer defines.
//!
//! Applications use `atoll-client`. This crate is for the `atoll` program and the simulator.

#![forbid(unsafe_code)]

pub mod server;
pub mod request;
pub mod control;
pub mod healing;
pub mod deps;
pub mod cluster;
pub mod store;
pub mod telemetry;
pub mod runtime;
pub mod build;
#[doc(hidden)]
pub mod mutants;
