//! Plans in which one node at a time is faulty ("sick"), and applications must not notice.

use atoll_prng::Prng;

use super::features::SICK_DISK;
use super::selection::Selection;
use crate::plan::{Fault, FaultKind, Plan};

/// The time between two faults, in which the nodes reconnect and stop avoiding each other.
const RECOVERY_MS: u64 = 9_000;

/// The size of a faulty clock's jump: two hours, which is twice the TTL of the applications' values.
const CLOCK_STEP_MS: i64 = 7_200_000;

/// The size of a clock correction: ten minutes, which is less than the TTL of the applications' values.
const CORRECTION_MS: i64 = 600_000;

impl Plan {
    pub(super) fn draw_sick(&mut self, chosen: &Selection) {
        let mut prng = Prng::stream(self.seed, "plan/sick");
        self.knobs.applications = true;
        self.workload.levels = vec!["LOCAL_QUORUM".to_owned(), "QUORUM".to_owned()];
        self.workload.operations = self.workload.operations.min(50);
        let mut at_ms = prng.between(1_000, 3_000);
        for _ in 0..prng.between(1, 2) {
            let for_ms = prng.between(500, 8_000);
            self.add_sickness(&mut prng, chosen, at_ms, for_ms);
            self.safety_ms = at_ms + for_ms + 3_000;
            at_ms += for_ms + RECOVERY_MS;
        }
        self.draw_time_change(at_ms);
    }

    /// May append a correction of all clocks, or a suspension.
    fn draw_time_change(&mut self, mut at_ms: u64) {
        let mut prng = Prng::stream(self.seed, "plan/sick/time");
        let nodes = self.shape.nodes();
        let first = u16::try_from(prng.below(nodes.into())).unwrap_or(0);
        match prng.below(8) {
            0 => {
                let by_ms = if prng.per_mille(500) { CORRECTION_MS } else { -CORRECTION_MS };
                for node in (first..nodes).chain(0..first) {
                    let kind = FaultKind::ClockJump { node, by_ms };
                    self.faults.push(Fault { at_ms, for_ms: 0, kind });
                    at_ms += prng.between(700, 9_000 / u64::from(nodes));
                }
                self.safety_ms = at_ms + 4_000;
            }
            1 => {
                // Freeze clocks only in clusters with one datacenter, because a node that was frozen cannot know its replication
                // lag until a peer answers.
                let frozen = prng.per_mille(500) && self.shape.dcs.len() == 1;
                let for_ms = prng.between(500, 8_000);
                let kind = FaultKind::Suspend { node: first, frozen };
                self.faults.push(Fault { at_ms, for_ms, kind });
                self.safety_ms = at_ms + for_ms + RECOVERY_MS;
            }
            _ => {}
        }
    }

    fn add_sickness(&mut self, prng: &mut Prng, chosen: &Selection, at_ms: u64, for_ms: u64) {
        let nodes = self.shape.nodes();
        let node = u16::try_from(prng.below(nodes.into())).unwrap_or(0);
        let others: Vec<_> = (0..nodes).filter(|other| *other != node).collect();
        let hits_disk = chosen.has(SICK_DISK) && self.faults.is_empty();
        let mut add = |at_ms, kind| self.faults.push(Fault { at_ms, for_ms, kind });
        match prng.below(5) {
            0 | 1 if hits_disk => add(at_ms, FaultKind::DiskHang { node }),
            _ if hits_disk => add(at_ms, FaultKind::DiskFull { node }),
            0 => add(at_ms, FaultKind::Kill { node, power: prng.per_mille(500) }),
            1 => add(at_ms, FaultKind::Stop { node }),
            2 => add(at_ms, FaultKind::Pause { node }),
            3 => {
                add(at_ms, FaultKind::Cut { from: vec![node], to: others.clone() });
                add(at_ms, FaultKind::Cut { from: others, to: vec![node] });
            }
            _ => {
                let by_ms = if prng.per_mille(500) { CLOCK_STEP_MS } else { -CLOCK_STEP_MS };
                add(at_ms, FaultKind::ClockJump { node, by_ms });
                if prng.per_mille(500) {
                    add(at_ms, FaultKind::Stop { node });
                }
                self.faults.push(Fault {
                    at_ms: at_ms + for_ms,
                    for_ms: 0,
                    kind: FaultKind::ClockJump { node, by_ms: -by_ms },
                });
            }
        }
    }
}
