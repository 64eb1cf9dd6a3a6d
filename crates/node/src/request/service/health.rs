//! Whether this node can serve.
//!
//! It speaks of this node alone. If it spoke of the cluster, one lost datacenter would empty every load balancer.

use atoll_protocol::directory::ServingState;

use super::Service;

impl Service {
    /// Why requests should go to other nodes now; empty if this one serves.
    pub fn obstacles(&self) -> Vec<&'static str> {
        let replica = &self.parts.deps.replica;
        let standing = match replica.standing() {
            ServingState::Serving => None,
            ServingState::Undecided => {
                Some("the other nodes have not confirmed the data directory yet")
            }
            ServingState::Unconfirmed => {
                Some("the data directory is new, and no other node has been reached yet")
            }
            ServingState::Filling => Some("the data directory is being filled from other replicas"),
        };
        let draining = self.clients.is_draining().then_some("the node is stopping");
        let disk = replica.is_refusing().then_some("the data directory takes no writes");
        [draining, standing, disk].into_iter().flatten().collect()
    }
}
