//! Tests the retry policy for each kind of failure, and the retry budget.

use std::time::Duration;

use crate::limits::Limit;
use crate::quorum::Level;
use crate::wire::{Failure, Invalid};

use super::name;
use crate::dispatch::Access::{Read, Write};
use crate::dispatch::budget::{Cause, RetryBudget};
use crate::dispatch::retry::KeyspaceHere::{Known, Unknown};
use crate::dispatch::retry::Verdict::{OtherDc, OtherNode, Stop};
use crate::dispatch::retry::{AttemptError, decide};

#[test]
fn the_table_holds() {
    let level = Level::LocalQuorum;
    let unknown_keyspace = Failure::Invalid(Invalid::UnknownKeyspace { name: name("x") });
    let unavailable = Failure::Unavailable { level, dc: None, needed: 2, alive: 1 };
    let lost = Failure::Unknown { level, dc: None, needed: 2, acked: 1 };
    let deadline = Failure::Deadline { level, dc: None, needed: 2, answered: 1 };
    let overloaded = Failure::Overloaded { what: Limit::StripeQueue, retry_after: Duration::ZERO };
    let not_serving = Failure::NotServing { node: name("n1"), reason: String::new() };
    let storage = Failure::Storage { detail: String::new() };
    let internal = Failure::Internal { detail: String::new() };
    let denied = Failure::Denied { operation: String::new(), needed: String::new() };
    let table = [
        (AttemptError::NotSent, OtherNode, OtherNode),
        (AttemptError::Lost, OtherNode, Stop),
        (AttemptError::Failed(&not_serving), OtherNode, OtherNode),
        (AttemptError::Failed(&overloaded), OtherNode, OtherNode),
        (AttemptError::Failed(&storage), OtherNode, OtherNode),
        (AttemptError::Failed(&unavailable), OtherDc, OtherDc),
        (AttemptError::Failed(&Failure::SessionBehind { answered: 2 }), OtherDc, OtherDc),
        (AttemptError::Failed(&deadline), OtherNode, Stop),
        (AttemptError::Failed(&lost), OtherNode, Stop),
        (AttemptError::Failed(&unknown_keyspace), OtherNode, OtherNode),
        (AttemptError::Failed(&Failure::Invalid(Invalid::EmptyKey)), Stop, Stop),
        (AttemptError::Failed(&denied), Stop, Stop),
        (AttemptError::Failed(&internal), Stop, Stop),
    ];
    for (trouble, read, write) in table {
        assert_eq!(decide(trouble, Read, Known), read, "{trouble:?}");
        assert_eq!(decide(trouble, Write, Known), write, "{trouble:?}");
    }
    let unknown_here = AttemptError::Failed(&unknown_keyspace);
    assert_eq!(decide(unknown_here, Read, Unknown), Stop);
    assert_eq!(decide(unknown_here, Write, Unknown), Stop);
}

#[test]
fn budget_allows_a_burst_and_then_its_share() {
    let budget = RetryBudget::new(10);
    assert_eq!((0..100).filter(|_| budget.spend()).count(), 50);
    let retries = (0..1_000).filter(|_| {
        budget.earn();
        budget.spend()
    });
    assert_eq!(retries.count(), 100);
    (0..1_000).for_each(|_| budget.earn());
    assert!(budget.allows(Cause::Gone));
    assert_eq!((0..100).filter(|_| budget.spend()).count(), 50, "the balance is capped");
}

#[test]
fn budget_of_zero_allows_none() {
    let budget = RetryBudget::new(0);
    budget.earn();
    assert!(!budget.allows(Cause::Gone) && !budget.spend());
}
