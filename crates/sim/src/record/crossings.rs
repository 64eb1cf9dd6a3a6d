//! Counts the published messages that cross between datacenters (I42).

use atoll_protocol::codec;
use atoll_protocol::frame::Frame;
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::pubsub::{Batch, Publication};
use atoll_protocol::wire::Method;

use super::Recorder;
use crate::check::pubsub::message_id;
use crate::check::releases::method_of;

impl Recorder {
    /// Inspects a frame that `from` has sent to `to`.
    pub(super) fn note_crossing(&self, from: NodeIndex, to: &Identity, frame: &Frame) {
        let Role::Node { dc, .. } = &to.role else { return };
        let log = &mut self.state().pubsub;
        // Look up the sender's datacenter through its subscriber. In runs with publishers, every node has one.
        let is_remote = log.subscribers.iter().any(|at| at.node == from && at.dc != *dc);
        if is_remote && method_of(frame).is_some_and(|method| method == Batch::NAME) {
            let batch: Vec<Publication> =
                codec::decode_payload(&frame.payload).expect("a node encoded it");
            for publication in batch {
                log.crossings
                    .entry((message_id(&publication.payload), dc.clone()))
                    .or_default()
                    .push(self.exec.now());
            }
        }
    }
}
