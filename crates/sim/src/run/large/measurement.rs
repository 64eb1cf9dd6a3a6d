//! The traffic per node of a run, by phase and kind of message, and its growth between two sizes of cluster.

use std::cmp::Reverse;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use crate::exec::Profile;
use crate::record::Volume;

/// The permitted growth of a node's traffic when the cluster doubles: linear, with a margin of 15%.
const DOUBLING_MAX: f64 = 2.3;

/// The report lists a kind of message only if it accounts for one in this many of a phase's messages or bytes.
const LISTED_ONE_IN: u64 = 200;

/// The measured traffic of a run's real nodes.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Measurement {
    /// The number of real (not scripted) nodes at the start.
    pub(super) nodes: usize,
    pub(super) phases: Vec<Phase>,
}

/// One part of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct Phase {
    pub(super) name: &'static str,
    pub(super) span: Duration,
    /// The number of real nodes at the end of the phase.
    pub(super) nodes: usize,
    pub(super) traffic: Vec<(String, Volume)>,
    /// The CPU time of one node.
    pub(super) profile: Profile,
}

/// The comparison of two measurements.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Growth<'a> {
    smaller: &'a Measurement,
    larger: &'a Measurement,
}

impl Measurement {
    /// Compares this measurement with that of a `larger` cluster.
    pub fn growth_to<'a>(&'a self, larger: &'a Self) -> Growth<'a> {
        Growth { smaller: self, larger }
    }
}

impl Phase {
    pub(super) fn total(&self) -> Volume {
        let volumes = || self.traffic.iter().map(|(_, volume)| volume);
        Volume {
            messages: volumes().map(|volume| volume.messages).sum(),
            bytes: volumes().map(|volume| volume.bytes).sum(),
        }
    }

    fn per_node(&self, volume: Volume) -> [f64; 2] {
        [volume.messages, volume.bytes].map(|all| all as f64 / self.nodes as f64)
    }
}

impl Growth<'_> {
    /// Whether the messages and bytes per node, over all phases, grow at most 2.3 times for each doubling of the cluster.
    pub fn is_within_limit(&self) -> bool {
        ratios(&self.smaller.phases, &self.larger.phases).iter().all(|ratio| *ratio <= self.limit())
    }

    fn limit(&self) -> f64 {
        DOUBLING_MAX.powf((self.larger.nodes as f64 / self.smaller.nodes as f64).log2())
    }
}

impl Display for Measurement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<32}{:>12}{:>14}", "sent per node", "messages", "bytes")?;
        for phase in &self.phases {
            let total = phase.total();
            row(f, &format!("{}, {:.1?}", phase.name, phase.span), phase.per_node(total))?;
            let mut kinds: Vec<_> = phase.traffic.iter().collect();
            kinds.retain(|(_, volume)| {
                volume.messages * LISTED_ONE_IN >= total.messages
                    || volume.bytes * LISTED_ONE_IN >= total.bytes
            });
            kinds.sort_by_key(|(_, volume)| Reverse(volume.bytes));
            for (kind, volume) in kinds {
                row(f, &format!("  {kind}"), phase.per_node(*volume))?;
            }
            writeln!(f, "  CPU time of one node: {}", phase.profile)?;
        }
        row(f, "total", sum(&self.phases))
    }
}

impl Display for Growth<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { smaller, larger } = self;
        let title = format!("growth from {} to {} nodes", smaller.nodes, larger.nodes);
        writeln!(f, "{title:<32}{:>12}{:>14}", "messages", "bytes")?;
        for (before, after) in smaller.phases.iter().zip(&larger.phases) {
            row(f, before.name, ratios([before], [after]))?;
        }
        row(f, "total", ratios(&smaller.phases, &larger.phases))?;
        let verdict = if self.is_within_limit() { "is within" } else { "EXCEEDS" };
        writeln!(f, "the total {verdict} the limit of {:.2}", self.limit())
    }
}

/// The messages and bytes per node.
fn sum<'a>(phases: impl IntoIterator<Item = &'a Phase>) -> [f64; 2] {
    let each = phases.into_iter().map(|phase| phase.per_node(phase.total()));
    each.fold([0.0; 2], |sum, phase| [sum[0] + phase[0], sum[1] + phase[1]])
}

fn ratios<'a, P: IntoIterator<Item = &'a Phase>>(before: P, after: P) -> [f64; 2] {
    let (before, after) = (sum(before), sum(after));
    [after[0] / before[0], after[1] / before[1]]
}

fn row(f: &mut Formatter<'_>, name: &str, [messages, bytes]: [f64; 2]) -> fmt::Result {
    writeln!(f, "{name:<32}{messages:>12.2}{bytes:>14.2}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn per_node(nodes: usize, messages: u64, bytes: u64) -> Measurement {
        let volume = Volume { messages: messages * nodes as u64, bytes: bytes * nodes as u64 };
        let phase = Phase { nodes, traffic: vec![(String::new(), volume)], ..Phase::default() };
        Measurement { nodes, phases: vec![phase] }
    }

    #[test]
    fn the_limit_applies_to_messages_and_bytes_for_each_doubling() {
        let base = per_node(64, 100, 100);
        let passes = |larger| base.growth_to(&larger).is_within_limit();
        assert!(passes(per_node(128, 229, 229)) && passes(per_node(256, 528, 528)));
        assert!(!passes(per_node(128, 231, 200)) && !passes(per_node(128, 200, 231)));
        assert!(!passes(per_node(256, 530, 400)));
    }
}
