//! `loadgen`: the load generator of Atoll. Open loop, free of coordinated omission, with exact histograms.
//!
//! ```text
//! cli ─▶ sweep ─▶ controller ─▶ agent ─▶ driver ─▶ store         act
//!          │         │         │
//!       search    report    draws, workload, arrivals, measure     decide
//! ```
//!
//! 1. `cli` turns arguments into a checked `plan`; `controller` runs it in one process or several (`agent`).
//! 2. Each process reports its measurements every second. They are summed exactly, and percentiles are computed at the end.
//! 3. `report` keeps everything in one document, and makes the other formats from it.
//!
//! Invariants
//! - The request schedule never depends on replies, except in a closed loop, which the report flags.
//! - Everything below `driver` in this list is pure, except `system`, `interrupt`, `console` and `clock`.
//!
//! Modules are in layer order: a module uses only modules listed below itself.

#![forbid(unsafe_code)]

mod cli;
mod controller;
mod agent;
mod driver;
mod judge;
mod report;
mod stats;
mod slo;
mod search;
mod draws;
mod plan;
mod system;
mod measure;
mod workload;
mod arrivals;
mod traffic;
mod endpoint;
mod units;
mod interrupt;
mod console;
mod error;
mod clock;

pub use cli::{command, run};
