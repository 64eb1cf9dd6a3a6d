//! A batch against one machine for each of its members.

use super::*;
use crate::put::{BatchMachine, Members};

const SECOND: Duration = Duration::from_secs(1);

fn machine(deadline: MonoTime) -> PutMachine {
    PutMachine::admit(PutPlan {
        spec: QuorumSpec::new(Level::Quorum, &[2, 2], DcIndex(0)).unwrap(),
        coordinator: NodeIndex(0),
        replicas: Cluster::parse("eu=(e1 e2) us=(u1 u2)").replicas,
        fallbacks: Vec::new(),
        deadline,
        rerelay_after: SECOND / 4,
    })
    .unwrap()
}

proptest! {
    #[test]
    fn each_member_of_a_batch_has_its_own_votes(
        steps in proptest::collection::vec((1..8_usize, 0..8_u8, 0..4_u16), 0..30),
    ) {
        let (mut now, deadline) = (MonoTime::ZERO, MonoTime::ZERO.after(SECOND));
        let mut batch = BatchMachine::new(machine(deadline));
        prop_assert!(batch.add(now, deadline) && batch.add(now, deadline));
        let mut alone = [(); 3].map(|()| machine(deadline));
        for (bits, kind, node) in steps {
            let (from, mut members) = (NodeIndex(node), (0..3).filter(|index| bits >> index & 1 == 1).collect());
            let unminted = batch.unminted().map(|(members, _)| members).unwrap_or_default();
            let input = match kind {
                0 | 1 => PutInput::Minted,
                2 => PutInput::Failed { from },
                3 => PutInput::Tick,
                _ => PutInput::Acked { from },
            };
            if input == PutInput::Minted {
                members = members & unminted;
            }
            now = now.after(SECOND / 25);
            let mut effects = Vec::new();
            batch.handle(now, (members, input), &mut effects);
            for (index, machine) in alone.iter_mut().enumerate() {
                let has = |set: Members| set.indices().any(|member| member == index);
                let mut expected = Vec::new();
                if has(members) && (input == PutInput::Minted || !has(unminted)) {
                    machine.handle(now, input, &mut expected);
                }
                let own = effects.iter().filter(|(set, _)| has(*set));
                prop_assert_eq!(own.map(|(_, effect)| effect.clone()).collect::<Vec<_>>(), expected);
            }
            prop_assert_eq!(batch.is_closed(), alone.iter().all(PutMachine::is_closed));
        }
    }
}

#[test]
fn a_batch_is_bounded_and_ends_at_its_earliest_deadline() {
    let (now, at) = (MonoTime::ZERO, |millis| MonoTime::ZERO.after(Duration::from_millis(millis)));
    let mut batch = BatchMachine::new(machine(at(1_000)));
    let added = [2_000, 500, 1_020, 990, 980].map(|millis| batch.add(now, at(millis)));
    assert_eq!(added, [false, false, true, true, false]);
    while batch.add(now, at(1_000)) {}
    assert_eq!(batch.unminted(), Some((Members::ALL, at(990))));
}
