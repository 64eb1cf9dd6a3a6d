//! Makes a node treat frames as its release would, and reports those that the release cannot decode (I36).
//!
//! An old node runs the current code with fewer features. That code would answer and send probes that the release does not have, so
//! their message is erased: the receiver rejects it as malformed, and the sender falls back to the older protocol.

use atoll_protocol::frame::Frame;
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::Kind;

use super::Recorder;
use crate::check::releases::{
    DECODABLE, SDK_REQUEST_IDS, describe, has_ignored_payload, is_after_fifth, is_probe, needs_wan,
    required_by,
};
use crate::plan::Release;

/// The name of the invariant.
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

    /// Checks a frame from a peer that arrives at `node`, which runs `release`.
    pub(super) fn receive_as(&self, node: NodeIndex, release: Release, frame: &mut Frame) {
        if release == Release::First {
            // The first release has a fixed topology. Hide later epochs, which the current code would fetch.
            frame.epoch = Epoch(1);
        }
        if release < Release::Eighth && has_ignored_payload(frame) {
            frame.payload.clear();
        }
        let is_erased = frame.meta.is_empty();
        let is_known = match release {
            Release::Current => true,
            Release::Fourth | Release::Fifth if required_by(frame) > Release::Sixth => false,
            Release::Fifth => !is_after_fifth(frame),
            Release::Fourth => !needs_wan(frame) && !is_after_fifth(frame),
            _ => false,
        };
        if is_known || is_erased || required_by(frame) <= release {
            return;
        }
        if is_probe(frame) {
            frame.meta.clear();
            return self.reach("probe rejected by an older release");
        }
        self.report_undecodable(&format!("node {} runs {release} and", node.0), frame);
    }

    /// Adds a frame from a bundle to the trace.
    pub(super) fn note_unbundled(&self, node: NodeIndex, frame: &Frame) {
        let numbers = [node.0.into(), frame.kind.into(), frame.encoded_len() as u64, 0];
        self.exec.notes().note("unbundle", numbers, || {
            format!("→ {}: #{} {}", node.0, frame.request, describe(frame))
        });
    }

    /// Checks a frame that a node of `release` sends.
    pub(super) fn send_as(&self, release: Release, frame: &mut Frame) {
        if Kind::from_byte(frame.kind) == Some(Kind::Reply) {
            // Of the simulated clients, only the SDK accepts extensions, so replies to the others must not contain any.
            if frame.request < SDK_REQUEST_IDS && required_by(frame) > Release::Third {
                self.report_undecodable("a released client", frame);
            }
        } else if release != Release::Current && is_probe(frame) && required_by(frame) > release {
            frame.meta.clear();
        }
    }

    /// Reports an undecodable frame. Only the first in a run is reported, because senders retry.
    fn report_undecodable(&self, receiver: &str, frame: &Frame) {
        let is_first =
            self.state().history.findings.iter().all(|found| found.invariant != DECODABLE);
        if is_first {
            let detail = format!(
                "{receiver} was sent {}, which needs {}",
                describe(frame),
                required_by(frame)
            );
            self.find(DECODABLE, detail);
        }
    }
}
