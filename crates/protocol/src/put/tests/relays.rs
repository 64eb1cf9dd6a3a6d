//! Tests when a put is resent to another datacenter, on connections that report delivery receipts.

use super::*;
use crate::wan::{Class, PeerProgress};

const U1: NodeIndex = NodeIndex(1);

/// A put whose coordinator has acknowledged, with one copy in transit to `U1`.
fn sent(level: Level) -> PutMachine {
    let spec = QuorumSpec::new(level, &[1, 3], DcIndex(0)).unwrap();
    let mut machine =
        PutMachine::admit(PutPlan { spec, ..plan("eu=(e1) us=(u1 u2 u3)", "e1") }).unwrap();
    machine.handle(MonoTime::ZERO, PutInput::Minted, &mut Vec::new());
    machine.track(U1, machine.remote_class(), MonoTime::ZERO);
    machine.handle(MonoTime::ZERO, PutInput::Acked { from: COORDINATOR }, &mut Vec::new());
    machine
}

/// The number of copies that a tick sends.
fn tick(
    machine: &mut PutMachine,
    at: &str,
    relay: PeerProgress,
    neighbours: PeerProgress,
) -> usize {
    let mut out = Vec::new();
    machine.observe(millis(at), |node, _| if node == U1 { relay } else { neighbours });
    machine.handle(millis(at), PutInput::Tick, &mut out);
    out.iter().filter(|effect| matches!(effect, PutEffect::Send { .. })).count()
}

fn silent() -> PeerProgress {
    PeerProgress {
        undelivered_since: Some(MonoTime::ZERO),
        probed_since: Some(millis("100ms")),
        ..PeerProgress::default()
    }
}

#[test]
fn only_copies_that_the_level_needs_are_requests() {
    let classes = [Level::One, Level::LocalQuorum, Level::Two, Level::EachQuorum]
        .map(|level| sent(level).remote_class());
    assert_eq!(classes, [Class::Replication, Class::Replication, Class::Request, Class::Request]);
}

#[test]
fn a_slow_link_gets_one_copy_and_late_acknowledgements_count() {
    for level in [Level::LocalOne, Level::Quorum] {
        let mut machine = sent(level);
        for at in ["100ms", "600ms", "1000ms", "9000ms"] {
            assert_eq!(tick(&mut machine, at, silent(), silent()), 0, "{level} at {at}");
        }
        for node in 1..4 {
            machine.handle(
                millis("9100ms"),
                PutInput::Acked { from: NodeIndex(node) },
                &mut Vec::new(),
            );
        }
        assert!(machine.is_closed());
        assert_eq!(machine.unacknowledged().count(), 0);
    }
}

#[test]
fn a_relay_that_ignores_probes_is_replaced() {
    let mut machine = sent(Level::Quorum);
    assert_eq!(machine.to_probe(MonoTime::ZERO), []);
    assert_eq!(machine.to_probe(millis("100ms")).len(), 3);
    let answering = PeerProgress { confirmed: Some(millis("100ms")), ..PeerProgress::default() };
    assert_eq!(tick(&mut machine, "150ms", silent(), answering), 0);
    assert_eq!(tick(&mut machine, "200ms", silent(), answering), 2);
}

#[test]
fn a_silent_relay_is_replaced_after_the_deadline() {
    let mut machine = sent(Level::LocalOne);
    let heard = PeerProgress { heard: millis("1900ms"), ..PeerProgress::default() };
    assert_eq!(tick(&mut machine, "2000ms", silent(), heard), 1);
    assert!(!machine.is_closed());
}

#[test]
fn a_copy_that_has_arrived_is_repeated_only_for_a_client() {
    let received = PeerProgress::default();
    for (level, copies) in [(Level::LocalOne, 0), (Level::Quorum, 2)] {
        let mut machine = sent(level);
        assert_eq!(tick(&mut machine, "100ms", received, received), 0);
        assert_eq!(tick(&mut machine, "600ms", received, received), copies);
        tick(&mut machine, "1100ms", received, received);
        assert!(machine.is_closed());
    }
}
