//! Reports frames that their receiver cannot decode (I36), and a finalization that no operator has asked for (I46).

use atoll_protocol::frame::Frame;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::Kind;

use super::Recorder;
use crate::check::releases::{DECODABLE, SDK_REQUEST_IDS, describe, has_extensions, is_known};
use crate::plan::Release;

/// In a cluster that had an older release, no node proposes or stores a cluster version beyond that
/// release until an operator asks. Voters do not spread earlier, and no index or patch is accepted.
pub(crate) const REVERSIBLE: &str =
    "I46 an upgrade can be rolled back until an operator finalizes it";

impl Recorder {
    /// Checks that `node` may propose or store `version`: an operator has asked for it, or all founders started with support for it.
    pub(crate) fn check_may_finalize(&self, node: NodeIndex, version: ClusterVersion) {
        if Some(version) <= self.state().founding_version {
            return;
        }
        let founders = std::mem::take(&mut self.state().reversible);
        // It is no violation if all founders have lost their data, because they then create a new cluster.
        if founders.iter().any(|founder| !self.state().history.has_forgotten(*founder)) {
            self.find(
                REVERSIBLE,
                format!("node {} finalizes version {version} without an operator", node.0),
            );
        }
    }

    /// Checks that a node may accept `request`, which needs the latest cluster version.
    pub(crate) fn check_may_accept(&self, request: &str) {
        let founders = self.state().reversible.clone();
        if founders.iter().any(|founder| !self.state().history.has_forgotten(*founder)) {
            self.find(REVERSIBLE, format!("{request} is accepted before the finalization"));
        }
    }

    /// Checks a frame from a peer that arrives at `node`, which runs `release`.
    pub(super) fn receive_as(&self, node: NodeIndex, release: Release, frame: &Frame) {
        if release == Release::Previous && !is_known(frame) {
            self.report_undecodable(&format!("node {} runs {release} and", node.0), frame);
        }
    }

    /// Adds a frame from a bundle to the trace.
    pub(super) fn note_unbundled(&self, node: NodeIndex, frame: &Frame) {
        let numbers = [node.0.into(), frame.kind.into(), frame.encoded_len() as u64, 0];
        self.exec.notes().note("unbundle", numbers, || {
            format!("→ {}: #{} {}", node.0, frame.request, describe(frame))
        });
    }

    /// Checks a frame that a node sends. Of the simulated clients, only the SDK accepts extensions.
    pub(super) fn check_sent(&self, frame: &Frame) {
        let is_reply = Kind::from_byte(frame.kind) == Some(Kind::Reply);
        if is_reply && frame.request < SDK_REQUEST_IDS && has_extensions(frame) {
            self.report_undecodable("a client that accepts no extensions", frame);
        }
    }

    /// Reports an undecodable frame. Only the first in a run is reported, because senders retry.
    fn report_undecodable(&self, receiver: &str, frame: &Frame) {
        let is_first =
            self.state().history.findings.iter().all(|found| found.invariant != DECODABLE);
        if is_first {
            self.find(DECODABLE, format!("{receiver} was sent {}", describe(frame)));
        }
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::Epoch;
    use atoll_protocol::wire::methods::GetBuild;
    use atoll_protocol::wire::{self, Call, Envelope, PeerRequest};
    use bytes::Bytes;

    use super::*;
    use crate::run::tests::{assert_clean, assert_reported, plan, started};

    #[test]
    fn a_new_method_at_the_previous_release_is_reported() {
        let world = started(&plan(1, 1));
        let call = Call::named("node.later", &GetBuild::default());
        let envelope = Envelope { request: 1, epoch: Epoch(1), budget: None };
        let frame = wire::to_frame(&PeerRequest::Call(call), Bytes::new(), envelope).unwrap();
        world.recorder.receive_as(NodeIndex(0), Release::Current, &frame);
        assert_clean(&world);
        world.recorder.receive_as(NodeIndex(0), Release::Previous, &frame);
        assert_reported("I36 the previous release can decode what it is sent", &world);
    }
}
