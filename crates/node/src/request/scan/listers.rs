//! Chooses the replicas that list the partitions of one replica set.
//!
//! 1. The nearest one lists keys with records, the others with digests.
//! 2. If a replica fails or is overdue, others are asked in addition, in other racks and datacenters if possible. Replacements list
//!    with records, so that any set of answers that meets the level has one such list.

use std::collections::BTreeSet;

use atoll_protocol::collections::{VecMap, sort};
use atoll_protocol::get::{enough, nearness_to_overdue};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::put::{Liveness, Replica as ReplicaSlot};
use atoll_protocol::quorum::{QuorumSpec, Shortfall, Tally};
use atoll_protocol::wire::{Failure, RangeReply, Told};
use bytes::Bytes;

use super::Scan;
use crate::mutants::{Mutant, seeded_bug};

/// How many replicas to ask.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Breadth {
    /// As many as the level needs.
    Enough,
    /// All replicas that count towards the level.
    All,
}

/// One replica's listing, and the records that came with its entries.
pub(super) type ReplicaList = (RangeReply, Vec<Bytes>);

/// A replica set, and the state of the requests to it.
pub(super) struct Listers {
    spec: QuorumSpec,
    /// The replicas, nearest first.
    replicas: Vec<ReplicaSlot>,
    /// The level of detail requested from each replica.
    asked: VecMap<NodeIndex, Told>,
    lists: VecMap<NodeIndex, ReplicaList>,
    failed: BTreeSet<NodeIndex>,
    /// The replicas that had not answered when a timer expired.
    overdue: Vec<ReplicaSlot>,
}

impl Listers {
    pub(super) fn new(spec: QuorumSpec, replicas: Vec<ReplicaSlot>) -> Self {
        let (asked, lists, failed, overdue) = Default::default();
        Self { spec, replicas, asked, lists, failed, overdue }
    }

    /// Returns the replicas to query next, each with the level of detail to request. That is `whole`, except in the first call,
    /// where all but the first replica send only digests.
    ///
    /// # Errors
    /// The needed and the available number of replicas, if the level cannot be met.
    pub(super) fn ask(
        &mut self,
        breadth: Breadth,
        whole: Told,
    ) -> Result<Vec<(NodeIndex, Told)>, Shortfall> {
        let mut wanted = self.wanted()?;
        if breadth == Breadth::All {
            wanted = self.helpful();
        }
        wanted.retain(|node| !self.asked.contains_key(node));
        let others = if self.asked.is_empty() { Told::Digests } else { whole };
        let details = std::iter::once(whole).chain(std::iter::repeat(others));
        let asked: Vec<_> = wanted.into_iter().zip(details).collect();
        self.asked.extend(asked.iter().copied());
        Ok(asked)
    }

    /// Records the list of `node`, or its failure.
    pub(super) fn note_answer(&mut self, node: NodeIndex, list: Option<ReplicaList>) {
        if let Some(list) = list {
            self.overdue.retain(|replica| replica.node != node);
            self.lists.insert(node, list);
        } else {
            self.failed.insert(node);
        }
    }

    /// The failure of a scan whose deadline has passed.
    pub(super) fn too_late(&self, scan: &Scan) -> Failure {
        let short = self.choose(|node| self.lists.contains_key(&node)).err();
        let (needed, answered) = short.map_or((1, 0), |short| (short.needed, short.have));
        Failure::Deadline { level: scan.level, dc: None, needed, answered }
    }

    /// Chooses enough replicas for the consistency level among those that `counts` accepts, preferring ones already asked.
    fn choose(&self, counts: impl Fn(NodeIndex) -> bool) -> Result<Vec<NodeIndex>, Shortfall> {
        let mut replicas = self.replicas.clone();
        for replica in &mut replicas {
            if self.failed.contains(&replica.node) || !counts(replica.node) {
                replica.liveness = Liveness::Down;
            }
        }
        sort::by_key(&mut replicas, |replica| match self.asked.get(&replica.node) {
            Some(told) => (0, u8::from(*told == Told::Digests)),
            None => (1, nearness_to_overdue(replica, &self.overdue)),
        });
        enough(&self.spec, &replicas)
    }

    /// Returns the replicas to ask: enough for the level without the overdue ones, or all useful ones if those do not suffice.
    ///
    /// # Errors
    /// The needed and the available number of replicas, if the level cannot be met even with all overdue replicas.
    fn wanted(&self) -> Result<Vec<NodeIndex>, Shortfall> {
        let is_prompt = |node| self.overdue.iter().all(|replica| replica.node != node);
        self.choose(is_prompt).or_else(|_| self.choose(|_| true).map(|_| self.helpful()))
    }

    /// Every live replica that the level can count.
    fn helpful(&self) -> Vec<NodeIndex> {
        let none = Tally::new(&self.spec);
        let counts = |replica: &&ReplicaSlot| {
            replica.liveness == Liveness::Alive && self.spec.wants(&none, *replica)
        };
        self.replicas.iter().filter(counts).map(|replica| replica.node).collect()
    }

    pub(super) fn note_overdue(&mut self) {
        let is_waited_for = |node| {
            self.asked.contains_key(&node)
                && !self.lists.contains_key(&node)
                && !self.failed.contains(&node)
        };
        self.overdue =
            self.replicas.iter().filter(|replica| is_waited_for(replica.node)).copied().collect();
    }

    /// Returns the replicas' listings once they meet the consistency level. The first one has the full detail that the scan needs
    /// (`whole`); the others may have only digests.
    pub(super) fn complete(&mut self, whole: Told) -> Option<Vec<ReplicaList>> {
        let mut nodes = match self.choose(|node| self.lists.contains_key(&node)) {
            Err(_) if seeded_bug(Mutant::OneReplicaAnswers) => self.lists.keys().copied().collect(),
            chosen => chosen.ok()?,
        };
        let has_records = |node: &NodeIndex| self.asked.get(node) == Some(&whole);
        let first = nodes.iter().position(has_records)?;
        nodes.swap(0, first);
        Some(nodes.iter().filter_map(|node| self.lists.remove(node)).collect())
    }
}
