//! A node leaves the cluster only when it has delivered its hints: as a fallback of a sloppy put, it may keep one of two copies.
//!
//! Only hints for its own datacenter count: a fallback never stands in for a remote replica, and dropping a hint without a record
//! loses no data. A node can therefore leave while another datacenter is down.

use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::wire::{HintsCommand, HintsWaiting, PeerReply, PeerRequest};

use super::Handoff;
use crate::cluster::net::variant;

impl Handoff {
    /// The hints that wait at `holder`, which may be this node.
    ///
    /// # Errors
    /// A description of the failure, such as no reply within `timeout`.
    pub async fn waiting_at(
        &self,
        holder: NodeIndex,
        timeout: Duration,
    ) -> Result<Vec<HintsWaiting>, String> {
        if holder == self.inner.cluster.own() {
            return Ok(self.status().waiting);
        }
        let deadline = self.inner.env.mono().after(timeout);
        let read = variant!(PeerReply::Hints(status) => status.waiting);
        let request = PeerRequest::Hints(HintsCommand::List);
        self.inner.peers.invoke(holder, &request, deadline).read(read).await
    }
}
