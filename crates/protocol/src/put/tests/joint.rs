//! Puts during a partition move: an acknowledged put meets its level among both the old and the new owners.

use std::time::Duration;

use super::DEADLINE;
use crate::ids::{DcIndex, NodeIndex};
use crate::put::{Liveness, PutEffect, PutInput, PutMachine, PutPlan, Replica};
use crate::quorum::{Level, QuorumSpec};
use crate::time::MonoTime;

/// `factor` owners, of which the last `leaving` are being replaced. The remaining owners have the lowest indices.
struct Joint {
    factor: u16,
    leaving: u16,
}

impl Joint {
    fn replicas(&self) -> Vec<Replica> {
        let stay = self.factor - self.leaving;
        let partner = |node: u16| match node {
            node if node < stay => None,
            node if node < self.factor => Some(NodeIndex(node + self.leaving)),
            node => Some(NodeIndex(node - self.leaving)),
        };
        let replica = |node| Replica {
            node: NodeIndex(node),
            dc: DcIndex(0),
            rack: node.into(),
            liveness: Liveness::Alive,
            partner: partner(node),
            membership: Default::default(),
        };
        (0..self.factor + self.leaving).map(replica).collect()
    }

    /// Whether `acked` includes `needed` nodes of both the old and the new owners.
    fn has(&self, acked: u32, needed: u32) -> bool {
        let stay = (1u32 << (self.factor - self.leaving)) - 1;
        let old = (1u32 << self.factor) - 1;
        let new = stay | (((1 << (self.factor + self.leaving)) - 1) & !old);
        (acked & old).count_ones() >= needed && (acked & new).count_ones() >= needed
    }

    /// Whether a put succeeds with acknowledgements from the replicas in `acked`.
    fn is_met(&self, level: Level, acked: u32) -> bool {
        let plan = PutPlan {
            spec: QuorumSpec::new(level, &[u8::try_from(self.factor).unwrap()], DcIndex(0))
                .unwrap(),
            coordinator: NodeIndex(0),
            replicas: self.replicas(),
            fallbacks: Vec::new(),
            deadline: DEADLINE,
            rerelay_after: Duration::from_millis(100),
        };
        let mut machine = PutMachine::admit(plan).unwrap();
        let mut effects = Vec::new();
        machine.handle(MonoTime::ZERO, PutInput::Minted, &mut effects);
        for replica in self.replicas() {
            let from = replica.node;
            let input = match acked >> from.0 & 1 {
                1 => PutInput::Acked { from },
                _ => PutInput::Failed { from },
            };
            machine.handle(MonoTime::ZERO, input, &mut effects);
        }
        assert!(machine.is_closed(), "all is known");
        let mut answers = effects.iter().filter_map(|effect| match effect {
            PutEffect::Finish(answer) => Some(answer.is_ok()),
            _ => None,
        });
        let is_met = answers.next().unwrap();
        assert_eq!(answers.next(), None, "it is answered once");
        is_met
    }
}

#[test]
fn a_level_is_met_among_old_and_new_owners() {
    for factor in 1..=5 {
        for leaving in 1..=factor {
            let joint = Joint { factor, leaving };
            let majority = u32::from(factor) / 2 + 1;
            for (level, needed) in
                [(Level::One, 1), (Level::Quorum, majority), (Level::All, u32::from(factor))]
            {
                for acked in 0..1 << (factor + leaving) {
                    let is_met = joint.is_met(level, acked);
                    let what = || format!("{level}, {leaving} of {factor}, acked {acked:b}");
                    assert!(!is_met || joint.has(acked, needed), "{}", what());
                    // If at most one owner changes, the converse holds too: a quorum of both old and new owners is enough.
                    assert!(is_met || leaving > 1 || !joint.has(acked, needed), "{}", what());
                }
            }
        }
    }
}
