//! Cluster administration, shared by the command line, the HTTP gateway and the web console.
//!
//! **This crate is internal to Atoll and has no stable interface.** Applications use `atoll-client`.
//!
//! It queries and changes a cluster through the SDK, and returns typed results. It never prints.
//!
//! Invariant: the member names of serialized types are stable, because scripts depend on them.
//!
//! Modules are in layer order: a module uses only modules listed below itself.

#![forbid(unsafe_code)]

pub mod status;
pub mod report;
pub mod plan;
pub mod documents;
pub mod operator;
pub mod retry;
pub mod text;
mod error;

pub use error::Error;
