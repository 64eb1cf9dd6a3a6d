//! Edits of the tagged sections of the topology document.
//!
//! They travel as JSON in [`InternalEdit::Section`], so a new section changes neither the positional wire format nor a type that the
//! SDK exposes.

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};

use super::definitions::Keyspace;
use super::{
    ClusterVersion, DefaultAccess, Doubts, Edit, InternalEdit, LinkChange, Loss, Refusal,
    ResidencyEdit, TableEdit, Topology,
};
use crate::ids::{KeyspaceId, Name};

/// A change of one section.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum SectionEdit {
    /// Changes the settings of a link between datacenters.
    Link(LinkChange),
    /// Changes the address of a node within its datacenter.
    LocalAddress {
        /// The node.
        node: Name,
        /// `host:port`, or `None` to remove it.
        address: Option<String>,
    },
    /// Changes who may use new keyspaces.
    DefaultAccess {
        /// The new default.
        access: DefaultAccess,
        /// The keyspaces that keep their access.
        existing: BTreeSet<KeyspaceId>,
    },
    /// Changes the rate limit of a client.
    RateLimit {
        /// The client name.
        client: Name,
        /// The limit at each node, or `None` to remove it.
        requests_per_second: Option<NonZeroU32>,
    },
    /// Raises the cluster version, and assigns the cluster ID if there is none.
    Finalize {
        /// The new version.
        version: ClusterVersion,
    },
    /// Creates a keyspace, and opens its placement tables.
    Define(Keyspace),
    /// Changes the placement tables that the topology maintains.
    Tables(TableEdit),
    /// Records that a majority of the replicas of some keys was declared lost.
    LostMajority(Loss),
    /// Records that serial keys may have lost acknowledged writes.
    Doubts(Doubts),
    /// Changes a residency rule, or the progress of its adoption.
    Residency(ResidencyEdit),
}

impl SectionEdit {
    /// The topology edit that carries it.
    pub fn to_edit(&self) -> Edit {
        let json = serde_json::to_string(self).expect("the keys of its maps are strings");
        debug_assert_eq!(Self::parse(&json).as_ref(), Ok(self), "voters read what was proposed");
        Edit::Internal(InternalEdit::Section { json })
    }

    fn parse(json: &str) -> Result<Self, Refusal> {
        serde_json::from_slice(json.as_bytes()).map_err(|error| {
            Refusal::new(format!("unsupported topology edit: {error}"), "upgrade this node")
        })
    }
}

impl Topology {
    pub(super) fn change_section(&mut self, json: &str) -> Result<(), Refusal> {
        match SectionEdit::parse(json)? {
            SectionEdit::Finalize { version } => self.finalize(version),
            SectionEdit::Define(keyspace) => self.define(keyspace),
            SectionEdit::Tables(edit) => self.change_tables(edit),
            SectionEdit::LostMajority(loss) => self.record_lost_majority(loss),
            SectionEdit::Doubts(doubts) => self.record_doubts(doubts),
            SectionEdit::Residency(edit) => self.change_residency(edit),
            SectionEdit::Link(change) => self.change_link(&change),
            SectionEdit::DefaultAccess { access, existing } => {
                self.set_default_access(access, &existing);
                Ok(())
            }
            SectionEdit::RateLimit { client, requests_per_second } => {
                self.set_rate_limit(client, requests_per_second)
            }
            SectionEdit::LocalAddress { node, address } => {
                self.set_local_address(&node, address.as_deref())
            }
        }
    }
}
