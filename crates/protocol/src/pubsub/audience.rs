//! Decides which interest updates this node sends, and to whom.
//!
//! The peers of a datacenter form a group that shares one update, which one of them relays. A peer that misses an update or
//! reconnects leaves its group, so that it delays no other. It is called directly, and returns with its first confirmation.
//!
//! Invariants
//! - A peer is either in its group or called directly.
//! - A delta has every topic that has changed since the oldest version that its recipients have confirmed.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Announcer, Counts, InterestUpdate, ScopedTopic};
use crate::collections::VecMap;
use crate::ids::{DcIndex, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};
use crate::wire::{Effect, Method, Rule};

/// Where an update goes. Each destination has at most one in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Destination {
    /// One peer.
    Node(NodeIndex),
    /// The peers of one datacenter that share an update, which one of them relays to the others.
    Group(DcIndex),
}

/// An update to send.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Announcement {
    /// The version of the subscriber counts that the update applies to, and the version that it produces.
    pub update: InterestUpdate,
    /// The subscriber counts to send.
    pub counts: Counts,
    /// The peers that must apply the update. Never empty.
    pub recipients: Vec<NodeIndex>,
}

/// The call that carries an [`InterestUpdate`] to several nodes. Only peers make it. The receiver forwards it to the other
/// recipients, and the result lists those that have not confirmed it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RelayedInterest {
    /// The subscribers' node.
    pub origin: NodeIndex,
    /// The update.
    pub update: InterestUpdate,
    /// The nodes that must apply it, all in one datacenter.
    pub recipients: Vec<NodeIndex>,
}

/// Tracks the changes of this node's interest (subscriber counts) that each peer still lacks.
#[derive(Debug, Default)]
pub struct Audience {
    /// The datacenters of the peers that support [`RelayedInterest`].
    group_of: VecMap<NodeIndex, DcIndex>,
    groups: VecMap<DcIndex, Group>,
    direct: VecMap<NodeIndex, Announcer>,
}

#[derive(Debug, Default)]
struct Group {
    announcer: Announcer,
    /// The version that each member has confirmed.
    members: BTreeMap<NodeIndex, u64>,
}

impl RelayedInterest {
    /// The `update` of `origin` for `recipients`.
    pub fn new(origin: NodeIndex, update: InterestUpdate, recipients: Vec<NodeIndex>) -> Self {
        Self { origin, update, recipients }
    }
}

impl Method for RelayedInterest {
    const NAME: &'static str = "pubsub.relay_interest";
    const EFFECT: Effect = Effect::Command;
    type Reply = BTreeSet<NodeIndex>;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("announcing subscriptions")
    }
}

impl Audience {
    /// Records that `node` has connected while this node's subscriber counts are at `version`. `group` is the datacenter whose
    /// relayed updates the peer can share. Without one, the peer always gets its updates directly.
    pub fn on_connected(&mut self, node: NodeIndex, group: Option<DcIndex>, version: u64) {
        self.remove(node);
        self.group_of.extend(group.map(|dc| (node, dc)));
        let announcer = self.direct.entry(node).or_default();
        if version > 0 {
            announcer.reset();
        }
        self.join_group(node);
    }

    /// Forgets a peer.
    pub fn remove(&mut self, node: NodeIndex) {
        self.direct.remove(&node);
        if let Some(group) = self.group_of.remove(&node).and_then(|dc| self.groups.get_mut(&dc)) {
            group.members.remove(&node);
        }
    }

    /// The relay group that `node` is in, or will rejoin once it has caught up.
    pub fn group_of(&self, node: NodeIndex) -> Option<Destination> {
        self.group_of.get(&node).copied().map(Destination::Group)
    }

    /// Records that the counts of `topics` have changed.
    pub fn on_changed(&mut self, topics: &[ScopedTopic]) {
        let shared = self.groups.values_mut().map(|group| &mut group.announcer);
        for announcer in shared.chain(self.direct.values_mut()) {
            announcer.on_all_changed(topics);
        }
    }

    /// All current destinations.
    pub fn destinations(&self) -> Vec<Destination> {
        let groups = self.groups.keys().copied().map(Destination::Group);
        groups.chain(self.direct.keys().copied().map(Destination::Node)).collect()
    }

    /// Whether there are changes of subscriber counts that have not been sent to `to` yet.
    pub fn is_pending(&self, to: Destination) -> bool {
        let announcer = match to {
            Destination::Node(node) => self.direct.get(&node),
            Destination::Group(dc) => self.groups.get(&dc).map(|group| &group.announcer),
        };
        announcer.is_some_and(|announcer| announcer.needs_snapshot || !announcer.changed.is_empty())
    }

    /// Builds the update that brings `to` up to `version`, whose state is `subscribers`; `None` if none is needed. The caller
    /// must report its outcome with [`Self::on_finished`] before it requests another for `to`.
    pub fn next<S>(
        &mut self,
        to: Destination,
        boot: u64,
        version: u64,
        subscribers: &BTreeMap<ScopedTopic, BTreeSet<S>>,
    ) -> Option<Announcement> {
        let (announcer, recipients) = match to {
            Destination::Node(node) => (self.direct.get_mut(&node)?, vec![node]),
            Destination::Group(dc) => {
                let Some(oldest) = self.groups.get(&dc)?.members.values().copied().min() else {
                    self.groups.remove(&dc);
                    return None;
                };
                let Group { announcer, members } = self.groups.get_mut(&dc)?;
                announcer.confirmed = oldest;
                (announcer, members.keys().copied().collect())
            }
        };
        let (update, counts) = announcer.next_update(boot, version, subscribers)?;
        Some(Announcement { update, counts, recipients })
    }

    /// Records that the recipients of `sent` have applied it, except perhaps the `unconfirmed` ones.
    pub fn on_finished(
        &mut self,
        to: Destination,
        sent: &Announcement,
        unconfirmed: &BTreeSet<NodeIndex>,
    ) {
        match to {
            Destination::Group(dc) => self.on_group_finished(dc, sent, unconfirmed),
            Destination::Node(node) => match self.direct.get_mut(&node) {
                Some(announcer) if unconfirmed.contains(&node) => announcer.reset(),
                Some(announcer) => {
                    announcer.on_confirmed(sent.update);
                    self.join_group(node);
                }
                None => {}
            },
        }
    }

    /// The peers that have not confirmed `version`.
    pub fn lacking(&self, version: u64) -> impl Iterator<Item = NodeIndex> {
        let members = self.groups.values().flat_map(|group| &group.members);
        let direct = self.direct.iter().map(|(node, announcer)| (node, &announcer.confirmed));
        members.chain(direct).filter(move |(_, has)| **has < version).map(|(node, _)| *node)
    }

    fn on_group_finished(
        &mut self,
        dc: DcIndex,
        sent: &Announcement,
        unconfirmed: &BTreeSet<NodeIndex>,
    ) {
        let Some(Group { announcer: shared, members }) = self.groups.get_mut(&dc) else { return };
        for node in &sent.recipients {
            let Some(confirmed) = members.get_mut(node) else { continue };
            if !unconfirmed.contains(node) {
                *confirmed = sent.update.version.max(*confirmed);
                continue;
            }
            let needs_snapshot = shared.needs_snapshot || sent.update.base.is_none();
            let mut own =
                Announcer { confirmed: *confirmed, needs_snapshot, ..Announcer::default() };
            own.on_all_changed(sent.counts.keys().chain(&shared.changed));
            members.remove(node);
            let earlier = self.direct.insert(*node, own);
            debug_assert!(earlier.is_none(), "a member is not called directly");
        }
    }

    /// Switches `node` from direct updates to the relayed ones of its datacenter, unless it first needs a full snapshot.
    fn join_group(&mut self, node: NodeIndex) {
        let own = self.direct.get(&node).filter(|own| !own.needs_snapshot);
        let Some((own, dc)) = own.zip(self.group_of.get(&node)) else { return };
        let group = self.groups.entry(*dc).or_default();
        if !seeded_bug(Mutant::PubSubRejoinSkipsChanges) {
            group.announcer.on_all_changed(&own.changed);
        }
        let earlier = group.members.insert(node, own.confirmed);
        debug_assert!(earlier.is_none(), "a member is not called directly");
        self.direct.remove(&node);
    }
}
