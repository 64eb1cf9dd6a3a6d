//! Atoll: a geo-replicated key-value store. This is the node; see `docs/ARCHITECTURE.md` for the picture.
//!
//! Modules are in layer order: a module uses only modules listed below itself. Requests flow downwards (net hands
//! frames to the service through a trait that it defines itself), news flow upwards as returned values.

#![forbid(unsafe_code)]

pub mod cli;
pub mod demo;
pub mod elastic;
pub mod dev;
mod operator;
pub mod node;
pub mod admin;
pub mod service;
pub mod membership;
pub mod coordinator;
pub mod purge;
pub mod changes;
pub mod scale;
pub mod handoff;
pub mod scrub;
pub mod credentials;
pub mod moves;
pub mod epochs;
pub mod directory;
pub mod repair;
pub mod deps;
pub mod frontiers;
pub mod replica;
pub mod cluster;
pub mod meta;
pub mod net;
pub mod cert;
pub mod config;
pub mod clocks;
pub mod conditions;
pub mod workers;
pub mod throttle;
pub mod durations;
pub mod counters;
pub mod telemetry;
pub mod per_node;
pub mod tasks;
pub mod disk;
pub mod env;
pub mod logging;
mod text;
#[doc(hidden)]
pub mod mutants;
