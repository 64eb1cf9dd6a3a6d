//! Replicates a node's subscriber counts, its *interest*, to a peer.
//!
//! Each change of a count raises the node's version. One update is in flight at a time. It is a delta, or a snapshot after a
//! failure or a reconnect.
//!
//! Invariant: a peer's copy is exactly one version of the interest of one process.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::ScopedTopic;
use crate::collections::tree_of;
use crate::wire::{Effect, Method, Rule};

/// The maximum number of changed topics tracked for one peer, which take up to 8 MiB. Beyond it, the peer gets a full snapshot.
const CHANGED_MAX: usize = 8_192;

/// Subscribers by topic. In a delta, 0 removes the topic.
pub type Counts = BTreeMap<ScopedTopic, u64>;

/// The call that carries [`Counts`] in its payload. Only peers make it. The result is whether the peer now has this version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct InterestUpdate {
    /// The boot ID of the sender's process.
    pub boot: u64,
    /// The oldest version that a delta applies to; `None` for a snapshot.
    pub base: Option<u64>,
    /// The resulting version.
    pub version: u64,
}

/// What one peer has yet to learn of this node's subscriber counts. Both sides start at version 0, which is empty.
#[derive(Debug, Default)]
pub struct Announcer {
    pub(super) changed: BTreeSet<ScopedTopic>,
    pub(super) needs_snapshot: bool,
    pub(super) confirmed: u64,
}

/// This node's copy of a peer's subscriber counts.
#[derive(Debug, Default)]
pub struct Interest {
    pub(super) boot: u64,
    version: u64,
    counts: Counts,
}

impl Method for InterestUpdate {
    const NAME: &'static str = "pubsub.interest";
    const EFFECT: Effect = Effect::Command;
    type Reply = bool;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("announcing subscriptions")
    }
}

impl Announcer {
    /// Records that the count of `topic` has changed.
    pub fn on_changed(&mut self, topic: &ScopedTopic) {
        if self.changed.len() >= CHANGED_MAX {
            self.reset();
        }
        if !self.needs_snapshot {
            self.changed.insert(topic.clone());
        }
    }

    pub(super) fn on_all_changed<'a>(&mut self, topics: impl IntoIterator<Item = &'a ScopedTopic>) {
        if !self.needs_snapshot {
            topics.into_iter().for_each(|topic| self.on_changed(topic));
        }
    }

    /// Makes the next update a snapshot, because the peer's copy is unknown.
    pub fn reset(&mut self) {
        self.changed.clear();
        self.needs_snapshot = true;
    }

    /// Builds the update that brings the peer up to `version`, whose state is `subscribers`; `None` if none is needed. The caller
    /// must report its outcome with [`Self::on_confirmed`] or [`Self::reset`] before it requests another.
    pub fn next_update<S>(
        &mut self,
        boot: u64,
        version: u64,
        subscribers: &BTreeMap<ScopedTopic, BTreeSet<S>>,
    ) -> Option<(InterestUpdate, Counts)> {
        debug_assert!(version >= self.confirmed, "versions never decrease");
        let count = |topic: &ScopedTopic| {
            (topic.clone(), subscribers.get(topic).map_or(0, |all| all.len() as u64))
        };
        if std::mem::take(&mut self.needs_snapshot) {
            debug_assert!(self.changed.is_empty(), "a snapshot replaces the delta");
            let update = InterestUpdate { boot, base: None, version };
            return Some((update, tree_of(subscribers.keys().map(count))));
        }
        let counts = tree_of(std::mem::take(&mut self.changed).iter().map(count));
        let update = InterestUpdate { boot, base: Some(self.confirmed), version };
        (!counts.is_empty()).then_some((update, counts))
    }

    /// Records that the peer has applied `update`.
    pub fn on_confirmed(&mut self, update: InterestUpdate) {
        self.confirmed = update.version;
    }
}

impl Interest {
    /// Records which process of the peer has connected. Subscriptions end with their process.
    pub fn on_connected(&mut self, boot: u64) {
        if boot != self.boot {
            *self = Self { boot, ..Self::default() };
        }
    }

    /// Applies an update. Returns whether the copy now has its version or a later one.
    pub fn apply(&mut self, update: InterestUpdate, counts: Counts) -> bool {
        if update.boot != self.boot {
            return false;
        }
        match update.base {
            _ if update.version <= self.version => return true,
            // Reject a delta only if it would leave a gap. An overlap is harmless, because the counts are absolute values.
            Some(base) if base > self.version => return false,
            Some(_) => {}
            None => self.counts.clear(),
        }
        self.version = update.version;
        for (topic, count) in counts {
            match count {
                0 => self.counts.remove(&topic),
                _ => self.counts.insert(topic, count),
            };
        }
        true
    }

    /// The topics that have subscribers.
    pub fn counts(&self) -> &Counts {
        &self.counts
    }
}
