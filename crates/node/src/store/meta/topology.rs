//! Metadata for the topology, and this node's vote on the next one.
//!
//! ```text
//! topology            the newest one, as a document
//! epoch, topology/1   the topology of the founding file, as earlier releases store it
//! first-start         how a founder's directory was created
//! vote                what this node has promised and accepted as a voter
//! ```

use atoll_protocol::ballot::Vote;
use atoll_protocol::ids::Epoch;
use atoll_protocol::topology::Topology;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Meta, MetaError, fact};

/// The key of the newest topology.
const NEWEST: &str = "topology";

/// The key of this node's vote on the next topology.
const VOTE: &str = "vote";

/// Key of the [`FirstStart`]. Older releases ignore it.
const FIRST_START: &str = "first-start";

/// How a founder's data directory was created. It matters only at epoch 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum FirstStart {
    /// The directory was created from the topology file, without knowing whether the cluster already exists.
    FromFile,
    /// The operator has declared that the cluster does not exist yet.
    NewCluster,
    /// The node has since met a peer whose release was too old, so only an operator finalizes the cluster.
    WithOlderRelease,
}

impl Meta {
    /// How the directory was created; `None` if the node joined, or an older release created it.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn first_start(&self) -> Result<Option<FirstStart>, MetaError> {
        self.read(FIRST_START)
    }

    /// Durably stores how the directory was created.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn store_first_start(&self, start: FirstStart) -> Result<(), MetaError> {
        self.write(FIRST_START, &start)
    }

    /// The newest stored topology.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn topology(&self) -> Result<Option<Topology>, MetaError> {
        if let Some(document) = self.read::<Bytes>(NEWEST)? {
            let topology = Topology::from_document(&document);
            return topology.map(Some).map_err(|error| damaged(&error));
        }
        let Some(epoch) = self.read::<Epoch>("epoch")? else {
            return Ok(None);
        };
        self.read(&format!("topology/{epoch}"))
    }

    /// Stores a topology durably and makes it the newest.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn store_topology(&self, topology: &Topology) -> Result<(), MetaError> {
        let document = topology.to_document().map_err(|error| damaged(&error))?;
        let bytes = fact::encode_document(NEWEST, &document)?;
        self.change(|table| table.insert(NEWEST, bytes.as_slice()).map(drop))
    }

    /// This node's last promise and accepted proposal as a voter.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn vote(&self) -> Result<Option<Vote>, MetaError> {
        self.read(VOTE)
    }

    /// Stores the vote durably.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn store_vote(&self, vote: &Vote) -> Result<(), MetaError> {
        self.write(VOTE, vote)
    }
}

fn damaged(error: &impl ToString) -> MetaError {
    MetaError::Damaged { fact: NEWEST.to_owned(), detail: error.to_string() }
}
