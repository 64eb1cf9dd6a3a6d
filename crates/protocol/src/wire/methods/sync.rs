//! The calls of `atoll repair sync`: a client starts a sync, and polls any node until it is complete.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::ids::Name;
use crate::wire::{Effect, Method, Rule};

/// Starts copying the writes that a majority in one datacenter has acknowledged to a majority in others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct StartSync {
    /// The source datacenter.
    pub from: Name,
    /// The target datacenters. By default, all others that store data.
    #[serde(default)]
    pub to: BTreeSet<Name>,
}

/// Continues a sync and reports its progress. A sync stops when it is no longer polled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct PollSync {
    /// The random ID of the sync.
    pub id: u64,
    /// The source datacenter.
    pub from: Name,
    /// The target datacenters.
    pub to: BTreeSet<Name>,
}

/// The result of [`PollSync`]. Partitions count once for each target and each set of replication factors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SyncProgress {
    /// The partitions to synchronize.
    pub partitions: u64,
    /// The partitions that are synchronized. The number can decrease when nodes restart or partitions move.
    pub synchronized: u64,
    /// The nodes that block the sync, with the reasons.
    pub blocked_by: BTreeMap<Name, String>,
    /// The keyspaces of the source that have no replicas in some targets, with those targets.
    pub not_replicated: BTreeMap<Name, BTreeSet<Name>>,
}

impl StartSync {
    /// A sync from one datacenter to others.
    pub fn new(from: Name, to: BTreeSet<Name>) -> Self {
        Self { from, to }
    }
}

impl PollSync {
    /// The poll of a validated sync.
    pub fn new(id: u64, from: Name, to: BTreeSet<Name>) -> Self {
        assert!(!to.is_empty(), "a sync has a target");
        assert!(!to.contains(&from), "the source is not a target");
        Self { id, from, to }
    }
}

impl SyncProgress {
    /// Whether the targets have the writes of every keyspace that they replicate.
    pub fn is_complete(&self) -> bool {
        self.synchronized == self.partitions && self.blocked_by.is_empty()
    }
}

impl Method for StartSync {
    const NAME: &'static str = "repair.sync";
    const EFFECT: Effect = Effect::Command;
    type Reply = PollSync;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("synchronizing datacenters")
    }
}

impl Method for PollSync {
    const NAME: &'static str = "repair.sync_poll";
    const EFFECT: Effect = Effect::Report;
    type Reply = SyncProgress;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("synchronizing datacenters")
    }
}
