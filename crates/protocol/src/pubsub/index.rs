//! The interest (subscriber counts) of all peers, indexed by topic, so that a publish looks only at the nodes with subscribers.
//!
//! Invariant: the index by topic has exactly the same counts as the per-peer copies.

use std::collections::BTreeMap;

use super::{Counts, Interest, InterestUpdate, ScopedTopic};
use crate::collections::VecMap;
use crate::ids::NodeIndex;

/// This node's copies of its peers' subscriber counts.
#[derive(Debug, Default)]
pub struct InterestIndex {
    copies: VecMap<NodeIndex, Interest>,
    topics: BTreeMap<ScopedTopic, BTreeMap<NodeIndex, u64>>,
}

impl InterestIndex {
    /// Records which process of `node` has connected. Subscriptions end with their process.
    pub fn on_connected(&mut self, node: NodeIndex, boot: u64) {
        if self.copies.get(&node).is_some_and(|copy| copy.boot != boot) {
            self.remove(node);
        }
        self.copies.entry(node).or_default().on_connected(boot);
    }

    /// Forgets a peer.
    pub fn remove(&mut self, node: NodeIndex) {
        if let Some(copy) = self.copies.remove(&node) {
            copy.counts().keys().for_each(|topic| self.reindex(node, topic));
        }
    }

    /// [Applies](Interest::apply) an update of `node`.
    pub fn apply(&mut self, node: NodeIndex, update: InterestUpdate, counts: Counts) -> bool {
        let Some(copy) = self.copies.get_mut(&node) else { return false };
        let mut touched: Vec<_> = counts.keys().cloned().collect();
        if update.base.is_none() {
            touched.extend(copy.counts().keys().cloned());
        }
        let is_applied = copy.apply(update, counts);
        touched.iter().for_each(|topic| self.reindex(node, topic));
        is_applied
    }

    /// The subscribers of each topic, by node.
    pub fn topics(&self) -> &BTreeMap<ScopedTopic, BTreeMap<NodeIndex, u64>> {
        &self.topics
    }

    fn reindex(&mut self, node: NodeIndex, topic: &ScopedTopic) {
        let count = self.copies.get(&node).and_then(|copy| copy.counts().get(topic));
        debug_assert_ne!(count, Some(&0), "a copy has only topics with subscribers");
        let nodes = self.topics.entry(topic.clone()).or_default();
        match count {
            Some(count) => nodes.insert(node, *count),
            None => nodes.remove(&node),
        };
        if nodes.is_empty() {
            self.topics.remove(topic);
        }
    }
}
