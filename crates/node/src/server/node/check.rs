//! Finds the problems that would prevent a node from starting, without starting it.
//!
//! It runs the startup checks in the same order, but continues after a failure where it can.
//!
//! Invariants
//! - Nothing is written, locked or listened on.

use atoll_protocol::time::WallTime;
use atoll_protocol::topology::Problem;

use super::StartError;
use super::start::load_credentials;
use super::topology::{find_own, load_topology};
use crate::server::config::Config;

/// The result of the checks.
#[derive(Debug)]
pub struct Checked {
    /// Errors that would prevent startup.
    pub problems: Vec<StartError>,
    /// Settings that are valid but probably unintended.
    pub warnings: Vec<Problem>,
}

/// Checks the topology file, this node's entry in it, and the validity of the credentials at `now`.
pub fn check(config: &Config, now: WallTime) -> Checked {
    let topology = match load_topology(&config.topology) {
        Ok(topology) => topology,
        // Stop here: the certificate cannot be checked without the topology, which determines its expected identity.
        Err(error) => return Checked { problems: vec![error], warnings: Vec::new() },
    };
    // A joining node need not be listed in the topology file, because it is added to the running cluster instead.
    let own = if config.join { None } else { find_own(config, &topology).err() };
    let credentials = load_credentials(now, config, &topology).err();
    Checked {
        problems: own.into_iter().chain(credentials).collect(),
        warnings: topology.warnings(),
    }
}
