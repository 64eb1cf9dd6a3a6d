//! Membership: peer connections, failure detection and gossip.
//!
//! ```text
//! dial.rs    a connection to every other node, a few attempts at a time (dial_pacer)
//! gossip.rs  once a second, to every peer: digests, and the nodes that we do not hear
//! watch.rs   drives the failure detector ─▶ Suspicions (a snapshot), Peers::set_health
//!   └ detector.rs   pure: SWIM in two pools (swim.rs, member.rs, codec.rs), several observers (silence.rs)
//! ```
//!
//! A peer gets requests while it is connected and not down. QUIC's idle timeout (4 s) closes a silent connection. The detector
//! marks a dead node down within 5 s in the local datacenter, and within 15 s elsewhere. Readers of the snapshot decide how to
//! react; this module never moves data.

mod founders;
mod dial;
mod dial_pacer;
mod gossip;
mod abridge;
mod watch;
mod detector;
mod swim;
mod silence;
mod suspicion;
mod codec;
mod member;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use crate::cluster::net::{LinkServer, Peers, Transport};
use crate::cluster::state::Cluster;
use crate::runtime::env::Env;
use crate::runtime::tasks::Tasks;
use crate::runtime::workers::Workers;

use gossip::Gossiper;

pub use detector::Input;
pub use suspicion::{Suspicion, Suspicions};
pub use watch::{Detection, Inputs};

/// The dependencies of the membership tasks.
#[derive(Clone)]
pub struct Membership {
    /// Clocks and randomness.
    pub env: Env,
    /// Spawns tasks.
    pub tasks: Tasks,
    /// The cluster as this node knows it.
    pub cluster: Arc<Cluster>,
    /// The other nodes.
    pub peers: Arc<Peers>,
    /// Serves newly opened links.
    pub links: LinkServer,
    /// Opens connections.
    pub transport: Arc<dyn Transport>,
    /// The handle to the failure detector.
    pub detection: Detection,
    /// The boot ID: a random number that identifies this process.
    pub boot: u64,
}

impl Membership {
    /// Starts gossip, the failure detector, and one dial task per peer, including peers that join later.
    pub fn start(&self, workers: &Workers, inputs: Inputs) {
        self.start_dialling();
        self.tasks.spawn_until_stopped("dial-founders", self.clone().contact_removed_founders());
        workers.start(&self.tasks, "gossip", Gossiper::new(self.clone()));
        let membership = self.clone();
        self.tasks.spawn("detector", async move { membership.watch(inputs).await });
    }
}
