//! Atoll's pure core: the protocol's data types and state machines.
//!
//! It has no I/O, clocks, async code or threads, and never iterates over an unordered map. Time and randomness are arguments. The
//! node (`crates/node`), the client SDK and the simulator drive the same state machines.
//!
//! Modules are in layer order: a module uses only modules listed below itself.

#![forbid(unsafe_code)]
#![deny(missing_docs)]

pub mod report;
pub mod dispatch;
pub mod forward;
pub mod health;
pub mod local_reads;
pub mod get;
pub mod put;
pub mod pubsub;
pub mod wan;
pub mod mirror;
pub mod feed;
pub mod index;
pub mod transaction;
pub mod quota;
pub mod wire;
pub mod serial;
pub mod redis;
pub mod patch;
pub mod types;
mod outcome;
pub mod change;
pub mod ballot;
pub mod directory;
pub mod purge;
pub mod record;
pub mod session;
pub mod version;
pub mod merkle;
pub mod scan;
pub mod keyspace;
pub mod topology;
pub mod quorum;
pub mod scale;
pub mod bottleneck;
pub mod placement;
pub mod token;
pub mod identity;
pub mod frame;
mod tagged;
pub mod codec;
pub mod trace;
pub mod clocks;
pub mod ids;
pub mod limits;
pub mod admission;
pub mod sharing;
pub mod burst;
pub mod backoff;
pub mod time;
pub mod units;
pub mod shell;
mod json;
mod text;
#[doc(hidden)]
pub mod collections;
#[doc(hidden)]
pub mod mutants;
