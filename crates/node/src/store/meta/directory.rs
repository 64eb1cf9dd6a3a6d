//! Metadata about data directories: this node's own, and the last known state of each peer's.

use std::collections::BTreeMap;

use atoll_protocol::directory::{Memory, Noted, Remembered, ServingState};
use atoll_protocol::feed::StartHistory;
use atoll_protocol::ids::{DirectoryId, Incarnation, Name};
use atoll_protocol::wire::Features;
use redb::{ReadableDatabase, ReadableTable};
use serde::{Deserialize, Serialize};

use super::fact::{decode, encode};
use super::{FACTS, Meta, MetaError};

/// The key of the entry for this node's directory.
const OWN: &str = "directory";

/// The key of the entry that lists the recent starts of this node on its data directory.
const STARTS: &str = "starts";

/// The key range of the entries for other nodes; `0` is the character after `/`.
const OTHERS: std::ops::Range<&str> = "node/".."node0";

/// This node's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnDirectory {
    /// The directory's ID.
    pub id: DirectoryId,
    /// Incremented each time the directory catches up after being found outdated.
    pub generation: u64,
    /// How many times a node has started on this directory.
    pub starts: u64,
    /// Sequence number that the storage engine had reached at the last start.
    pub sequence: u64,
    /// Whether the replica serves reads.
    pub standing: ServingState,
    /// Whether this node's record of past and present peers is complete.
    pub memory: Memory,
}

/// The stored state of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownNode {
    /// The peer's data directory; `None` until the peer has reported it.
    pub directory: Option<Remembered>,
    /// What the peer has announced. Only release 0.1.4 reads it, after a rollback; after a full stop it is stale.
    pub features: Features,
}

impl OwnDirectory {
    /// Whether the directory was created empty and has never been refilled.
    pub(crate) fn is_original(&self) -> bool {
        self.generation == 0 && self.memory == Memory::Complete
    }

    /// Whether the directory has never served as a replica, so that it holds no record that the cluster may have deleted since.
    pub(crate) fn is_unused(&self) -> bool {
        self.is_original() && self.standing == ServingState::Unconfirmed
    }

    /// The fields that are checked against the storage engine at startup.
    pub fn noted(&self) -> Noted {
        Noted { directory: self.id, sequence: self.sequence, standing: self.standing }
    }
}

impl Meta {
    /// The state of this node's data directory; `None` until a release that assigns directory IDs has started on it.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn directory(&self) -> Result<Option<OwnDirectory>, MetaError> {
        self.read(OWN)
    }

    /// Stores the state of this node's data directory durably.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn store_directory(&self, directory: &OwnDirectory) -> Result<(), MetaError> {
        self.write(OWN, directory)
    }

    /// The recent starts of this node's data directory.
    pub(crate) fn start_history(&self) -> Result<StartHistory, MetaError> {
        Ok(self.read(STARTS)?.unwrap_or_default())
    }

    /// Durably stores the directory's state and its history of node starts, in one transaction.
    pub(crate) fn store_start(
        &self,
        directory: &OwnDirectory,
        history: &StartHistory,
    ) -> Result<(), MetaError> {
        let (directory, history) = (encode(directory)?, encode(history)?);
        self.change(|table| {
            table.insert(OWN, directory.as_slice())?;
            table.insert(STARTS, history.as_slice()).map(|_| ())
        })
    }

    /// Whether a node of any version has ever started on this metadata.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn is_used(&self) -> Result<bool, MetaError> {
        Ok(self.read::<Incarnation>("incarnation")?.is_some())
    }

    /// The stored state of each peer, by name.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn known_nodes(&self) -> Result<BTreeMap<Name, KnownNode>, MetaError> {
        let stored = self.on_database(|database| {
            let transaction = database.begin_read().map_err(redb::Error::from)?;
            let table = transaction.open_table(FACTS).map_err(redb::Error::from)?;
            let facts = table.range(OTHERS).map_err(redb::Error::from)?;
            let copied = facts.map(|fact| {
                fact.map(|(name, value)| (name.value().to_owned(), value.value().to_vec()))
            });
            copied.collect::<Result<Vec<_>, _>>().map_err(|error| redb::Error::from(error).into())
        })?;
        stored.into_iter().map(|(fact, stored)| decode(&fact, &stored)).collect()
    }

    /// Stores the state of the given peers durably.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn store_known_nodes(&self, nodes: &[(Name, KnownNode)]) -> Result<(), MetaError> {
        let facts =
            nodes.iter().map(|node| Ok((format!("{}{}", OTHERS.start, node.0), encode(node)?)));
        let facts: Vec<(String, Vec<u8>)> = facts.collect::<Result<_, MetaError>>()?;
        self.change(|table| {
            let mut facts = facts.iter();
            facts.try_for_each(|(name, bytes)| table.insert(&**name, bytes.as_slice()).map(|_| ()))
        })
    }
}
