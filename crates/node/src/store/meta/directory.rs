//! Data directories among the facts: this node's own, and those of others as it remembers them.
//!
//! A node of commit `3dc9da8` does not look at these facts, and leaves them as they are.

use std::collections::BTreeMap;

use atoll_protocol::directory::{Memory, Noted, Remembered, ServingState};
use atoll_protocol::ids::{DirectoryId, Incarnation, Name};
use atoll_protocol::wire::Features;
use redb::ReadableDatabase;
use serde::{Deserialize, Serialize};

use super::fact::{decode, encode};
use super::{FACTS, Meta, MetaError};

/// Name of the own directory's fact.
const OWN: &str = "directory";

/// The range of names of the facts about other nodes; `0` is the character behind `/`.
const OTHERS: std::ops::Range<&str> = "node/".."node0";

/// This node's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnDirectory {
    /// Its id.
    pub id: DirectoryId,
    /// Grows each time that it has caught up after it was found outdated.
    pub generation: u64,
    /// Times that a node was started on it.
    pub starts: u64,
    /// Sequence number that the storage engine had reached at the last start.
    pub sequence: u64,
    /// Whether it answers reads.
    pub standing: ServingState,
    /// Whether it remembers all nodes that there ever were.
    pub memory: Memory,
}

/// What is remembered of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownNode {
    /// Its data directory; `None` until it has named it.
    pub directory: Option<Remembered>,
    /// What it understands.
    pub features: Features,
}

impl OwnDirectory {
    /// What is compared with the store at a start.
    pub fn noted(&self) -> Noted {
        Noted { directory: self.id, sequence: self.sequence, standing: self.standing }
    }
}

impl Meta {
    /// This node's data directory; `None` before the first start of a version that has ids.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn directory(&self) -> Result<Option<OwnDirectory>, MetaError> {
        self.read(OWN)
    }

    /// Stores it, durably.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn store_directory(&self, directory: &OwnDirectory) -> Result<(), MetaError> {
        self.write(OWN, directory)
    }

    /// Whether a node was ever started on this metadata, of whatever version.
    ///
    /// # Errors
    /// [`MetaError`].
    pub fn is_used(&self) -> Result<bool, MetaError> {
        Ok(self.read::<Incarnation>("incarnation")?.is_some())
    }

    /// What is remembered of other nodes, by name.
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

    /// Stores what is remembered of some nodes, durably.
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
