//! Tests of the delta encoding, and of the caches of bases.

use atoll_prng::SplitMix64;
use atoll_protocol::ids::{Incarnation, KeyspaceId, NodeIndex};
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::record::Cell;
use atoll_protocol::redis::{NoScripts, Operation, Step};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::topology::IfAbsent;
use atoll_protocol::types::{Key, Kind, Merged, Rules, Update};
use atoll_protocol::version::{Dot, Timestamp};

use super::bases::{BYTES_MAX, RECORDS_MAX, SENT_AGE_MAX};
use super::*;
use crate::store::replica::StoredKey;

const RELAY: NodeIndex = NodeIndex(9);

fn key(number: usize) -> StoredKey {
    StoredKey::new(KeyspaceId(1), &number.to_le_bytes())
}

/// Runs `HSET` on `record` as write number `counter` of `region`.
fn set_fields(record: &mut Record, region: u16, counter: u64, fields: impl Iterator<Item = u64>) {
    let rules = Rules {
        kind: Kind::Siblings,
        if_absent: IfAbsent::Refuse,
        bytes_max: 100_000,
        default_ttl: None,
    };
    let (prng, now) = (SplitMix64::new(counter), WallTime::from_micros(counter));
    let mut words: Vec<Bytes> = vec!["hset".into(), "k".into()];
    for field in fields {
        words.push(format!("field-{field:04}").into());
        words.push(format!("{:04x}", prng.bits() >> 48).into());
    }
    let merged = Merged::new(record, now);
    let mut hash = Key::new(&merged.cell, rules, now);
    hash.run(&[Operation::Single(Step::Command(words))], rules, &NoScripts);
    let Update::Put(body, expires_at) = merged.update(&hash) else {
        panic!("the fields are not written");
    };
    let context = record.context(0);
    let dot = Dot { incarnation: Incarnation(u64::from(region) + 1), counter };
    record.apply_put(dot, Cell { timestamp: Timestamp(counter), expires_at, body }, &context);
}

fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    let prng = SplitMix64::new(seed);
    std::iter::repeat_with(|| prng.bits().to_le_bytes()).flatten().take(bytes).collect()
}

#[test]
fn a_small_change_has_a_small_delta_that_needs_its_base() {
    for bytes in [500, 8_000, 100_000, 3_000_000] {
        let mut base = noise(1, bytes);
        let mut record = base.clone();
        record[20] ^= 1;
        record.splice(bytes / 2..bytes / 2, *b"a new field");
        let delta = encode(&base, &record).unwrap();
        assert!(delta.len() < 150 + bytes / 1_000, "{} of {bytes}", delta.len());
        assert!(apply(&base, &delta).unwrap() == record);
        assert_eq!(apply(&base, &delta[..delta.len() - 1]), None);
        base[bytes - 9] ^= 1;
        assert!(apply(&base, &delta).is_none());
    }
}

#[test]
fn delta_format_1_is_read() {
    let frame = b"\x28\xb5\x2f\xfd\x20\x03\x19\x00\x00new";
    let delta = [&Record::digest_of(b"old").to_le_bytes()[..], frame].concat();
    assert_eq!(apply(b"old", &delta).unwrap(), "new");
}

#[test]
fn an_unrelated_record_has_no_delta() {
    assert_eq!(encode(&noise(1, 8_000), &noise(2, 8_000)), None);
    assert_eq!(encode(&[], &[]), None);
}

#[test]
fn concurrent_edits_of_a_hash_have_small_deltas() {
    let now = MonoTime::default();
    let mut joined = Record::empty(Conflict::Siblings);
    set_fields(&mut joined, 0, 1, 0..1_000);
    let mut senders: [SentRecords; 3] = Default::default();
    let received = ReceivedRecords::default();
    for round in 1..=6_u64 {
        let before = joined.clone();
        for (region, sent) in (0..3_u16).zip(&mut senders) {
            let counter = round * 3 + u64::from(region);
            let mut record = before.clone();
            set_fields(&mut record, region, counter, std::iter::once(counter * 379 % 1_000));
            let bytes = record.encode();
            if round > 1 {
                let base = sent.last(&key(0), RELAY, now).unwrap();
                let delta = encode(&base.record, &bytes).unwrap();
                assert!(delta.len() < 1_000, "{} of {}", delta.len(), bytes.len());
                assert!(received.rebuild(&key(0), &delta).unwrap() == bytes);
            }
            received.insert(key(0), NodeIndex(region), &bytes);
            sent.insert(key(0), RELAY, bytes, None, now);
            joined.join(&record);
        }
        assert_eq!(joined.sibling_count(), 3);
    }
}

#[test]
fn a_sent_record_is_a_base_for_its_relay_until_it_is_replaced_or_old() {
    let (mut sent, now) = (SentRecords::default(), MonoTime::default());
    let chain = sent.insert(key(0), RELAY, "first".into(), None, now);
    sent.insert(key(0), RELAY, "second".into(), Some(chain), now);
    assert_eq!(sent.last(&key(0), RELAY, now), Some(SentRecord { chain, record: "second".into() }));
    assert_eq!(sent.last(&key(0), NodeIndex(0), now), None);
    assert_eq!(sent.last(&key(0), RELAY, now.after(SENT_AGE_MAX)), None);
    assert_ne!(sent.insert(key(0), RELAY, "whole".into(), None, now), chain);
}

#[test]
fn the_oldest_bases_are_dropped_at_either_limit() {
    for (bytes, kept) in [(1, RECORDS_MAX), (BYTES_MAX / 16, 16)] {
        let (mut sent, now) = (SentRecords::default(), MonoTime::default());
        let record = Bytes::from(vec![0_u8; bytes]);
        // The last key is written three times, but counts once.
        for number in (0..=kept).chain([kept, kept]) {
            sent.insert(key(number), RELAY, record.clone(), None, now);
        }
        assert!(sent.last(&key(0), RELAY, now).is_none());
        assert!((1..=kept).all(|number| sent.last(&key(number), RELAY, now).is_some()));
    }
}
