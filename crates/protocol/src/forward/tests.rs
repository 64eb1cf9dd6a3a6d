//! The table of the forwarding rule.

use super::*;
use crate::limits::Limit;
use crate::quorum::Level;

const ALL: [Resend; 3] = [Resend::Never, Resend::Idempotent, Resend::Read];

fn full_disk() -> Failure {
    Failure::Storage { detail: "the disk is full".to_owned() }
}

fn unavailable() -> Failure {
    Failure::Unavailable { level: Level::Quorum, dc: None, needed: 2, alive: 1 }
}

fn overloaded() -> Failure {
    Failure::Overloaded { what: Limit::OutboxFrames, retry_after: Duration::ZERO }
}

fn unknown_keyspace() -> Failure {
    Invalid::UnknownKeyspace { name: "new".parse().unwrap() }.into()
}

#[test]
fn only_a_lost_sending_depends_on_the_request() {
    let starting = Failure::NotServing { node: "n1".parse().unwrap(), reason: String::new() };
    let passed_on = |failure: Failure| (Miss::Failed(failure.clone()), Sequel::Answer(failure));
    let table = [
        (Miss::NotSent, Sequel::Next),
        (Miss::Full(overloaded()), Sequel::Next),
        (Miss::Failed(full_disk()), Sequel::Next),
        (Miss::Failed(starting), Sequel::Next),
        (Miss::Failed(unavailable()), Sequel::Next),
        (Miss::Failed(unknown_keyspace()), Sequel::Next),
        passed_on(overloaded()),
        passed_on(Failure::locked(Level::Quorum)),
        passed_on(Failure::nothing_acked(Level::Quorum)),
        (Miss::Late, Sequel::Unknown),
        (Miss::Malformed, Sequel::Unknown),
    ];
    for (miss, sequel) in table {
        for resend in ALL {
            let found = Sendings::new(resend, None).on_miss(miss.clone());
            assert_eq!(found, sequel, "{miss:?} of {resend:?}");
        }
    }
    let after_loss = ALL.map(|resend| Sendings::new(resend, None).on_miss(Miss::Lost));
    assert_eq!(after_loss, [Sequel::Unknown, Sequel::Next, Sequel::Next]);
}

#[test]
fn the_last_refusal_is_reported_when_no_node_is_left() {
    let table = [
        (vec![], unavailable()),
        (vec![Miss::Failed(unknown_keyspace())], unavailable()),
        (vec![Miss::Full(overloaded()), Miss::NotSent], overloaded()),
        (vec![Miss::Failed(full_disk()), Miss::Full(overloaded())], full_disk()),
        (vec![Miss::Failed(unavailable()), Miss::Failed(full_disk())], full_disk()),
        (vec![Miss::Lost, Miss::Failed(full_disk())], full_disk()),
    ];
    for (misses, failure) in table {
        let mut sendings = Sendings::new(Resend::Read, None);
        for miss in misses {
            assert_eq!(sendings.on_miss(miss), Sequel::Next);
        }
        assert_eq!(sendings.end(unavailable), Some(failure));
    }
}

#[test]
fn no_failure_denies_the_effect_of_a_lost_sending() {
    let mut sendings = Sendings::new(Resend::Idempotent, None);
    assert_eq!(sendings.on_miss(Miss::Lost), Sequel::Next);
    assert_eq!(sendings.on_miss(Miss::Failed(full_disk())), Sequel::Next);
    assert_eq!(sendings.on_miss(Miss::Failed(overloaded())), Sequel::Unknown);
    let expired = Failure::expired_transaction();
    assert_eq!(sendings.on_miss(Miss::Failed(expired.clone())), Sequel::Answer(expired));
    assert_eq!(sendings.end(unavailable), None);
}

#[test]
fn a_refusal_stands_if_the_next_node_cannot_answer_in_time() {
    let rtt = Duration::from_millis(100);
    assert!(Sendings::new(Resend::Never, None).has_time_for(rtt, rtt));
    let refused = Sendings::new(Resend::Never, Some(unavailable()));
    assert!(refused.has_time_for(rtt, rtt * 2) && !refused.has_time_for(rtt, rtt));
}
