//! Membership: who is connected, who is alive, and what all nodes should agree on.
//!
//! ```text
//! dial.rs    a connection to every other node
//! gossip.rs  once a second, to every peer: digests, and the nodes that we do not hear
//! watch.rs   drives the failure detector ─▶ Suspicions (a snapshot), Peers::set_health
//!   └ detector.rs   pure: SWIM in two pools (swim.rs, member.rs, codec.rs), several observers (silence.rs)
//! ```
//!
//! A peer can be asked while a connection to it is open and it is not down. QUIC's idle time-out (4 s) ends a
//! connection on which nothing is heard; the detector marks a dead node down, one of the own datacenter within 5 s, any other
//! within 15 s. What follows from that is decided by the readers of the snapshot: nothing here moves data.

mod dial;
mod gossip;
mod watch;
mod detector;
mod swim;
mod silence;
mod suspicion;
mod codec;
mod member;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::net::{LinkServer, Peers, Transport};
use crate::cluster::state::Cluster;
use crate::runtime::env::Env;
use crate::runtime::tasks::Tasks;
use crate::runtime::workers::Workers;

use gossip::Gossiper;

pub use detector::Input;
pub use suspicion::{Suspicion, Suspicions};
pub use watch::{Detection, Inputs};

/// What membership works with.
#[derive(Clone)]
pub struct Membership {
    /// Time and chance.
    pub env: Env,
    /// Spawner.
    pub tasks: Tasks,
    /// The cluster as this node knows it.
    pub cluster: Arc<Cluster>,
    /// The other nodes.
    pub peers: Arc<Peers>,
    /// Takes links into use.
    pub links: LinkServer,
    /// Connects.
    pub transport: Arc<dyn Transport>,
    /// The door to the failure detector.
    pub detection: Detection,
    /// Random number of this process.
    pub boot: u64,
}

impl Membership {
    /// Starts one dialling task per peer, also for those that join later, gossip and the failure detector.
    pub fn start(&self, workers: &Workers, inputs: Inputs) {
        let mut known = BTreeSet::from([self.cluster.own()]);
        self.connect_to_new(&mut known);
        let membership = self.clone();
        self.tasks.spawn("dial-new-nodes", async move { membership.follow_topology(known).await });
        workers.start(&self.tasks, "gossip", Gossiper::new(self.clone()));
        let membership = self.clone();
        self.tasks.spawn("detector", async move { membership.watch(inputs).await });
    }

    /// Waits; false if the node is stopping.
    async fn pause(&self, span: Duration) -> bool {
        tokio::select! {
            biased;
            () = self.tasks.cancelled() => false,
            () = self.env.sleep(span) => true,
        }
    }
}
