//! Limits on the location, time and number of a run's faults.

use atoll_prng::Prng;

use super::features::{MAJORITY_LOSS, SERIAL};
use super::selection::Selection;
use crate::plan::{Fault, FaultKind, Plan, Tier};

/// Fault intensities: the probability per mille of each fault kind, and the weight with which that intensity is drawn.
const STORMS: [(u32, u32); 5] = [(0, 1), (80, 4), (150, 6), (250, 4), (450, 2)];

/// Where and when faults may occur.
#[derive(Debug)]
pub(super) struct Scene<'a> {
    pub(super) plan: &'a Plan,
    /// The base probability that the run includes a fault kind.
    pub(super) kinds_per_mille: u32,
    /// The only node whose disk may fail or lose data, except in a majority loss; `None` if all may.
    pub(super) ailing: Option<u16>,
    /// The node whose tables may be damaged. It may be the one from which the other is refilled.
    pub(super) damaged: u16,
}

impl<'a> Scene<'a> {
    pub(super) fn draw(prng: &mut Prng, plan: &'a Plan, chosen: &Selection) -> Self {
        let weights = STORMS.map(|(_, weight)| weight);
        let kinds_per_mille =
            STORMS.get(prng.weighted(&weights)).map_or(0, |&(per_mille, _)| per_mille);
        let nodes = plan.shape.nodes();
        let [one, damaged] = [(); 2].map(|()| u16::try_from(prng.below(nodes.into())).unwrap_or(0));
        Self {
            plan,
            kinds_per_mille,
            ailing: (!chosen.has(MAJORITY_LOSS) || chosen.has(SERIAL)).then_some(one),
            damaged,
        }
    }

    pub(super) fn nodes(&self) -> u16 {
        self.plan.shape.nodes()
    }

    /// The maximum loss rate of frames or datagrams, per 1 000.
    pub(super) fn loss_per_mille_max(&self) -> u64 {
        match self.plan.tier {
            Tier::Messages => 300,
            Tier::Quic => 100,
        }
    }

    /// Picks a random node.
    pub(super) fn node(&self, prng: &mut Prng) -> u16 {
        u16::try_from(prng.below(u64::from(self.nodes()))).unwrap_or(0)
    }

    /// A node whose disk may fail or lose data.
    pub(super) fn ailing(&self, prng: &mut Prng) -> u16 {
        self.ailing.unwrap_or_else(|| self.node(prng))
    }

    /// Every node but `node`.
    pub(super) fn others(&self, node: u16) -> Vec<u16> {
        (0..self.nodes()).filter(|&other| other != node).collect()
    }

    /// Picks two different nodes at random; `None` if the cluster has only one.
    pub(super) fn pair(&self, prng: &mut Prng) -> Option<(u16, u16)> {
        let one = self.node(prng);
        let other = prng.pick(&self.others(one)).copied()?;
        Some((one, other))
    }

    /// Nodes in random order.
    pub(super) fn shuffled(&self, prng: &mut Prng) -> Vec<u16> {
        let mut nodes: Vec<u16> = (0..self.nodes()).collect();
        for end in (1..nodes.len()).rev() {
            nodes.swap(end, prng.index(end + 1));
        }
        nodes
    }

    /// Draws a fault's start time, within the first 90% of the safety phase.
    pub(super) fn begin(&self, prng: &mut Prng) -> u64 {
        prng.between(0, self.plan.safety_ms * 9 / 10)
    }

    /// A fault of `kind` at `at_ms`, cut off where the safety phase ends; `None` if it would begin later than that.
    pub(super) fn fault(&self, at_ms: u64, for_ms: u64, kind: FaultKind) -> Option<Fault> {
        let left = self.plan.safety_ms.checked_sub(at_ms)?;
        Some(Fault { at_ms, for_ms: for_ms.min(left), kind })
    }
}

/// Draws a number in `low..=high`, with a strong bias towards small values.
pub(super) fn skewed(prng: &mut Prng, low: u64, high: u64) -> u64 {
    let most = prng.between(low, high);
    let most = prng.between(low, most);
    prng.between(low, most)
}
