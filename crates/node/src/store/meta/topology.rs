//! Metadata for the topology, and this node's vote on the next one.
//!
//! ```text
//! topology            the newest one, as a document
//! epoch, topology/1   the topology of the founding file, as earlier releases store it
//! first-start         how a founder's directory was created
//! refused-peers       the peers that a founder awaits because their release was too old
//! starts-closed       present if a founder's directory has never served a client without a grant
//! vote                what this node has promised and accepted as a voter
//! ```

use std::collections::BTreeMap;

use atoll_protocol::ballot::Vote;
use atoll_protocol::ids::{Epoch, Name};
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

/// Key of the [`RefusedPeers`]. Older releases ignore it.
const REFUSED_PEERS: &str = "refused-peers";

/// Key of a founder's directory that was created from a topology file without `default_access`. Older releases ignore it.
const STARTS_CLOSED: &str = "starts-closed";

/// The peers that were refused as too old and may have the cluster's data, with their epochs. They matter only at epoch 1.
pub(crate) type RefusedPeers = BTreeMap<Name, Epoch>;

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

    pub(crate) fn starts_closed(&self) -> Result<bool, MetaError> {
        Ok(self.read(STARTS_CLOSED)?.unwrap_or_default())
    }

    pub(crate) fn store_starts_closed(&self) -> Result<(), MetaError> {
        self.write(STARTS_CLOSED, &true)
    }

    pub(crate) fn refused_peers(&self) -> Result<RefusedPeers, MetaError> {
        Ok(self.read(REFUSED_PEERS)?.unwrap_or_default())
    }

    pub(crate) fn store_refused_peers(&self, peers: &RefusedPeers) -> Result<(), MetaError> {
        if peers.is_empty() { self.remove(REFUSED_PEERS) } else { self.write(REFUSED_PEERS, peers) }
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
