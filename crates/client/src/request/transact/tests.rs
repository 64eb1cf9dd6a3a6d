//! How the operations on one key combine. The conformance suite runs them against a cluster.

use std::time::Duration;

use atoll_protocol::serial::{Addition, Precondition, Version};

use super::state::{Key, Read, State, Write};
use crate::error::{Error, ErrorKind};

fn key_in(keyspace: &str, key: &str) -> Key {
    Key { keyspace: keyspace.into(), bytes: key.to_owned().into() }
}

fn key() -> Key {
    key_in("shop", "stock")
}

fn after(writes: impl IntoIterator<Item = Write>) -> State {
    let mut state = State::default();
    for write in writes {
        state.write(&key(), write);
    }
    state
}

fn read(value: &'static str) -> Read {
    Read { version: Some(Version(7)), value: Some(value.into()) }
}

#[test]
fn additions_become_one_that_keeps_every_bound() {
    let ttl = Some(Duration::from_secs(1));
    let state = after([Write::add(-3, &(0..), ttl), Write::add(5, &(..10), None)]);
    let both = Write::Add(Addition { amount: 2, min: 5, max: 9, ttl });
    assert_eq!(state.plan().unwrap(), [(key(), Precondition::Always, Some(both))]);
    let contradictory = after([Write::add(1, &(5..), None), Write::add(1, &(..=5), None)]);
    assert_eq!(contradictory.plan().unwrap_err().kind(), ErrorKind::Invalid);
}

#[test]
fn a_replaced_addition_still_has_its_bound() {
    for (value, is_within) in [("1", true), ("0", false)] {
        let mut state = after([Write::add(-1, &(0..), None), Write::Delete]);
        assert_eq!(state.replaced_counters(), [key()]);
        state.note(key(), read(value));
        let expected = vec![(key(), Precondition::Version(Version(7)), Some(Write::Delete))];
        assert_eq!(state.plan().ok(), is_within.then_some(expected));
    }
}

#[test]
fn the_first_key_beyond_the_limit_fails_the_transaction() {
    let keys: Vec<_> = (0..=100).map(|number| key_in("shop", &format!("k{number}"))).collect();
    let mut state = State::default();
    assert_eq!(state.unknown(&keys[..100]).unwrap().len(), 100);
    let error = state.unknown(&keys).unwrap_err();
    assert!(error.to_string().contains("key `k100`"), "{error}");
    assert!(matches!(state.plan(), Err(Error::NotCommitted { .. })));
}

#[test]
fn the_first_keyspace_beyond_the_limit_fails_the_transaction() {
    let keys = ["a", "b", "c", "d", "e"].map(|keyspace| key_in(keyspace, "same"));
    let mut state = State::default();
    assert_eq!(state.unknown(&keys[..4]).unwrap().len(), 4);
    let error = state.unknown(&keys).unwrap_err();
    assert!(error.to_string().contains("key `same` in keyspace `e`"), "{error}");
    assert!(matches!(state.plan(), Err(Error::NotCommitted { .. })));
}
