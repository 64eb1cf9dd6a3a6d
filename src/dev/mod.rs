//! A whole cluster on one machine: `atoll dev`, and the faults that can be done to it.
//!
//! ```text
//!                     ┌ prepare.rs: topology, addresses, certificates, configurations ┐
//!  atoll dev ─▶ run.rs┤                                                               ├─▶ DIR (layout.rs)
//!                     └ cluster.rs ─▶ supervisor.rs ─▶ process.rs: one process per node┘
//!                            ▲             ▲ life.rs decides
//!  atoll demo ───────────────┘             │
//!  atoll dev kill|start|stop ─▶ control.rs ┘          atoll fault ─▶ faults.rs ─▶ every node concerned
//!  atoll dev add|remove ─▶ grow.rs, control.rs, and the topology of the cluster that runs
//!  a node that scales ─▶ atoll dev provide ─▶ provide.rs
//! ```
//!
//! 1. Make the folder complete; what is there is kept, so that a second start continues with the data of the first.
//! 2. Start one real process per node, wait until all are connected (`ready.rs`), say where they are (`banner.rs`,
//!    `roster.rs`, `access.rs`).
//! 3. Start nodes that die again, unless the user has killed or stopped them, or the cluster has removed them.
//! 4. Stop everything at the first signal.
//!
//! Invariants
//! - Nodes are processes and know nothing of the supervisor but their stdin, whose end is the supervisor's end.
//! - One supervisor per folder, by its lock.
//!
//! Absent: a cluster over several machines. That is one `atoll node` each, with certificates from `atoll cert`.

mod access;
mod addresses;
mod banner;
mod cluster;
mod control;
mod environment;
mod gateways;
mod error;
mod faults;
mod grow;
mod layout;
mod life;
mod names;
mod prepare;
mod process;
mod provide;
mod ready;
mod removed;
mod roster;
mod run;
mod supervisor;
mod stop;
mod reset;
#[cfg(test)]
mod tests;

pub use cluster::{DevCluster, DevOptions};
pub use error::{DevError, Missing};
pub(crate) use faults::limit_rate;
pub use faults::{FaultError, FaultOrder, FaultReport, Ways, apply, parse_percent, print_reports};
pub use grow::{NewNode, add, add_to, forget};
pub use layout::Layout;
pub use life::{NodeState, Restart, RunState, Verb};
pub use names::UnknownName;
pub use provide::provide;
pub use reset::reset;
pub use roster::RosterEntry;
pub use run::{Interrupts, print_states, run, steer};
pub use stop::stop_all;
pub use supervisor::Event;

pub(crate) use cluster::WORKERS_VARIABLE;
pub(crate) use environment::{Environment, create_password, export};
pub(crate) use gateways::add_gateways;
pub(crate) use run::own_binary;
