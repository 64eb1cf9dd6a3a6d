//! Reads the topologies that nodes send each other, as whole documents or as differences from one that was seen earlier.
//!
//! Reports
//! - `I9 one history of epochs`: Each epoch has one topology, which follows from the one before.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::topology::{Topology, difference};
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Recorder;

#[derive(Default)]
pub(super) struct Documents {
    by_checksum: BTreeMap<u64, Bytes>,
    /// The hashes of the updates already decoded. Most nodes receive identical updates.
    read: BTreeSet<u64>,
    sent: u64,
}

impl Recorder {
    /// How often a node has sent its topology to a peer.
    pub(crate) fn topologies_sent(&self) -> u64 {
        self.state().documents.sent
    }

    /// Keeps the document of a new epoch as a base for differences.
    pub(super) fn note_document(&self, topology: &Topology) {
        if topology.has_placeholders() {
            self.reach("placeholders in the topology");
        }
        if let Ok(document) = topology.to_document() {
            self.state().documents.by_checksum.insert(difference::checksum(&document), document);
        }
    }

    /// Decodes and records a topology `update` that a node sends to a peer. `known` is the checksum of the document that the peer
    /// already has. If the update is a difference from a document that the recorder never saw, the topology is instead recorded
    /// when the nodes are next sampled.
    pub(super) fn on_topology_sent(&self, known: Option<u64>, update: &Bytes) {
        self.state().documents.sent += 1;
        let base = known.and_then(|known| self.state().documents.by_checksum.get(&known).cloned());
        let hash = xxh3_64_with_seed(update, base.as_deref().map_or(0, difference::checksum));
        if update.is_empty() || !self.state().documents.read.insert(hash) {
            return;
        }
        let document = difference::apply(&base.clone().unwrap_or_default(), update);
        if document.as_ref().is_ok_and(|document| document != update) {
            self.reach("topology difference sent");
        }
        match document.and_then(|document| Topology::from_document(&document)) {
            Ok(topology) => self.note_topology(&topology),
            Err(error) if base.is_some() => {
                let detail = format!("an update does not fit the receiver's topology: {error}");
                self.find("I9 one history of epochs", detail);
            }
            Err(_) => {}
        }
    }
}
