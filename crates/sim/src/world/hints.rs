//! Hint accounting, from the counters of the running nodes (I11).

use std::collections::BTreeMap;

use atoll_node::telemetry::counters::Counter;

use super::World;
use super::member::Member;

impl World {
    /// The total number of pending hints on running nodes.
    pub fn hinted(&self) -> u64 {
        let lives = self.nodes.iter().filter_map(|member| member.life.as_ref());
        lives.map(|(_, node)| node.handoff().waiting()).sum()
    }

    /// The number of hints on running nodes, by outcome.
    pub fn hint_ends(&self) -> BTreeMap<&'static str, u64> {
        let mut ends = BTreeMap::new();
        for (_, node) in self.nodes.iter().filter_map(|member| member.life.as_ref()) {
            for (end, counter) in [
                ("hint delivered", Counter::HintsDelivered),
                ("hint superseded", Counter::HintsSuperseded),
                ("hint expired", Counter::HintsExpired),
                ("miss beyond the bound of hints", Counter::HintsOverflowed),
            ] {
                *ends.entry(end).or_default() += node.counters().get(counter);
            }
        }
        ends
    }

    /// Describes each running node whose hint counters do not balance. Every hint found at startup or written since must be
    /// pending or have exactly one outcome.
    pub fn unbalanced_hints(&self) -> Vec<String> {
        let nodes = self.nodes.iter().enumerate();
        let unbalanced = |(number, member): (usize, &Member)| {
            let (_, node) = member.life.as_ref()?;
            let count = |counter| node.counters().get(counter);
            let ended = count(Counter::HintsDelivered)
                + count(Counter::HintsSuperseded)
                + count(Counter::HintsExpired)
                + count(Counter::HintsDropped);
            let (begun, left) =
                (node.handoff().found() + count(Counter::HintsWritten), node.handoff().waiting());
            (begun != ended + left).then(|| {
                format!("node {number}: {begun} hints began, {ended} have ended and {left} wait")
            })
        };
        nodes.filter_map(unbalanced).collect()
    }
}
