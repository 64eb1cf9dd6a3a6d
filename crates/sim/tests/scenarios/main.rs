//! Hand-written failure scenarios for whole clusters, each run with a few seeds.
//!
//! - `regressions`: what the simulator found once. Each test names the promise and the fix without which it fails.
//! - `processes`, `network`, `clocks`, `detection`, `incidents`, `indexes`, `lifecycle`, `overload`, `pubsub`, `purges`, `upgrades`, `wan`: the promises themselves, one trouble at a time; to be read like documentation.
//! - `clusters`: whole runs with most features in use.
//! - `crash_images`: the storage engine alone, after a crash at every point of a workload.
//! - `large`: small forms of the `large` and `scripted` commands, and large topologies.
//! - `recovery`: overlapping failures, and an operator who follows the manual.
//! - `steady`: recovery while puts continue, and failing disks.
//! - `requests`: situations on the request path that random plans rarely reach.
//! - `builder`: how a scenario is written; `trouble`: names for the faults.
//!
//! A scenario is a fixed plan (`atoll_sim::plan`). The seed determines only the schedule, the latencies and the data that
//! survives a crash. The checkers verify every run; tests add scenario-specific assertions, such as which node should have
//! answered.

mod across;
mod barrier;
mod clocks;
mod clusters;
mod crash_images;
mod data_types;
mod dead_node;
mod detection;
mod doubts;
mod feeds;
mod incidents;
mod indexes;
mod keyspaces;
mod large;
mod lifecycle;
mod local_reads;
mod network;
mod overload;
mod processes;
mod pubsub;
mod purges;
mod quotas;
mod recovery;
mod regressions;
mod requests;
mod residency;
mod scaling;
mod steady;
mod tables;
mod transactions;
mod upgrades;
mod wan;

mod builder;
mod sick;
mod trouble;

/// The simulator's program uses this allocator too, because that of glibc takes a tenth of a run's CPU time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
