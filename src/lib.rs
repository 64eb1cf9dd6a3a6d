//! The `atoll` program: the command line, the local development cluster and the demo.
//!
//! The node is in `atoll-node`. Applications use the SDK, `atoll-client`, which is the only library with a stable interface.
//! See `docs/internals/architecture.md`.
//!
//! Modules are in layer order: a module uses only modules listed below itself.

#![forbid(unsafe_code)]

pub mod cli;
pub mod demo;
pub mod dev;
mod databases;
mod join;
