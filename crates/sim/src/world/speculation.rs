//! Checks that speculative reads stay within their budget (I13/P9).
//!
//! A node is checked when its process exits, and at the end of the run.
//!
//! Reports
//! - `I13/P9 speculation keeps its budget`: No node process sends more speculative reads than 5 %
//!   of its gets plus ten.

use atoll_node::request::coordinator::{GETS_PER_READ, IN_ADVANCE};
use atoll_node::server::node::Node;
use atoll_node::telemetry::counters::Counter;

use super::World;

impl World {
    /// Checks the speculation budget of every running node.
    pub fn judge_speculation(&self) {
        for number in 0..self.nodes.len() {
            self.judge_speculation_of(number);
        }
    }

    /// Checks the speculation budget of one node, if it is running.
    pub(super) fn judge_speculation_of(&self, number: usize) {
        let life = self.nodes.get(number).and_then(|member| member.life.as_ref());
        if let Some((_, node)) = life {
            self.judge_counters(number, node);
        }
    }

    fn judge_counters(&self, number: usize, node: &Node) {
        let count = |counter| node.counters().get(counter);
        let (sent, gets) = (count(Counter::SpeculativeReads), count(Counter::Gets));
        let situations = [
            (sent, "speculative read sent"),
            (count(Counter::ReplacementReads), "read beside a silent replica"),
            (count(Counter::SpeculativeReadsWon), "speculative read won"),
            (count(Counter::SpeculativeReadsRefused), "speculative read refused by the budget"),
            (count(Counter::Replanned), "request planned anew"),
        ];
        for (count, situation) in situations {
            if count > 0 {
                self.recorder.reach(situation);
            }
        }
        let allowed = IN_ADVANCE + gets / GETS_PER_READ;
        if sent > allowed {
            self.recorder.find(
                "I13/P9 speculation keeps its budget",
                format!("node {number} sent {sent} speculative reads for {gets} gets"),
            );
        }
    }
}
