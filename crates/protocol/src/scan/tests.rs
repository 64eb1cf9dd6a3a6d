//! Tests the merging of replicas' listings, with fixed cases and against a naive model, and the encoding of cursors.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;
use crate::ids::KeyspaceId;

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn listing<'a>(keys: &[(&'a str, u64)], next: Option<&'a str>) -> Listing<'a> {
    let keys = keys.iter().map(|(key, digest)| (key.as_bytes(), *digest)).collect();
    Listing { keys, next: next.map(str::as_bytes) }
}

#[test]
fn a_page_ends_where_the_first_replica_stopped() {
    let first = listing(&[("a", 1), ("c", 1), ("f", 1)], Some("g"));
    let second = listing(&[("a", 1), ("b", 1), ("c", 2)], Some("d"));
    let (listed, next) = merge(Order::Forward, &[first, second]);
    let different = |key| Listed::Different(bytes(key));
    assert_eq!(listed, [Listed::Same(0), different("b"), different("c")]);
    assert_eq!(next, Some(b"d".to_vec()));
}

#[test]
fn an_empty_page_goes_on() {
    let (listed, next) =
        merge(Order::Forward, &[listing(&[], Some("k")), listing(&[("m", 1)], None)]);
    assert_eq!((listed, next), (Vec::new(), Some(b"k".to_vec())));
    assert_eq!(merge(Order::Forward, &[listing(&[], None)]), (Vec::new(), None));
}

#[test]
fn segments_cover_every_token_once() {
    for of in [1, 2, 3, 7, 16, SEGMENTS_MAX] {
        let segments = (0..of).map(|index| Segment { index, of }.tokens().unwrap());
        let mut expected = 0_u128;
        for (first, last) in segments {
            assert_eq!(u128::from(first.0), expected, "{of}");
            expected = u128::from(last.0) + 1;
        }
        assert_eq!(expected, 1 << 64);
    }
    for (index, of) in [(0, 0), (3, 3), (0, SEGMENTS_MAX + 1)] {
        assert_eq!(Segment { index, of }.tokens(), None);
    }
}

#[test]
fn a_filter_takes_what_it_says() {
    let of =
        |prefix, from, to| KeyFilter { prefix: bytes(prefix), from: bytes(from), to: bytes(to) };
    let taken = |filter: &KeyFilter| -> String {
        ["a", "b", "ba", "bb", "c"].into_iter().filter(|key| filter.takes(key.as_bytes())).collect()
    };
    assert_eq!(taken(&of("", "", "")), "abbabbc");
    assert_eq!(taken(&of("b", "", "")), "bbabb");
    assert_eq!(taken(&of("b", "ba", "bb")), "ba");
    assert_eq!((of("b", "a", "").first(), of("b", "ba", "").first()), (&bytes("b"), &bytes("ba")));
}

#[test]
fn a_cursor_belongs_to_its_scan() {
    let of = |keyspace, prefix, index| {
        let keys = KeyFilter { prefix: bytes(prefix), ..KeyFilter::default() };
        Cursor::new((KeyspaceId(keyspace), &keys, Segment { index, of: 4 }), Bytes::new())
    };
    let keys = KeyFilter { prefix: bytes("a"), ..KeyFilter::default() };
    let question = (KeyspaceId(7), &keys, Segment { index: 1, of: 4 });
    let encoded = Cursor::new(question, bytes("place")).encode();
    assert_eq!(of(7, "a", 1).follow(encoded.clone()).unwrap().place, bytes("place"));
    for other in [of(8, "a", 1), of(7, "b", 1), of(7, "a", 2)] {
        assert_eq!(other.follow(encoded.clone()), Err(CursorError::OtherScan));
    }
    for index in 0..encoded.len() {
        let mut damaged = encoded.to_vec();
        damaged[index] ^= 1;
        assert_eq!(of(7, "a", 1).follow(damaged.into()), Err(CursorError::Damaged), "{index}");
        assert_eq!(of(7, "a", 1).follow(encoded.slice(..index)), Err(CursorError::Damaged));
    }
}

#[test]
fn golden_bytes_of_a_reverse_cursor() {
    let keys = KeyFilter { prefix: bytes("a/"), ..KeyFilter::default() };
    let forward = Cursor::new((KeyspaceId(7), &keys, Segment::default()), bytes("place"));
    let reverse: Cursor = forward.clone().in_order(Order::Reverse);
    assert_eq!(format!("{:x}\n", reverse.encode()), include_str!("reverse-cursor.hex"));
    assert_eq!(reverse.follow(reverse.encode()), Ok(reverse.clone()));
    assert_eq!(reverse.follow(forward.encode()), Err(CursorError::OtherScan));
    assert_eq!(forward.follow(reverse.encode()), Err(CursorError::OtherScan));
}

#[test]
fn a_reverse_page_ends_with_the_key_at_which_the_first_replica_stopped() {
    let first = listing(&[("f", 1), ("d", 1), ("a", 1)], Some("a"));
    let second = listing(&[("g", 1), ("f", 2), ("d", 1)], Some("d"));
    let (listed, next) = merge(Order::Reverse, &[first, second]);
    let different = |key| Listed::Different(bytes(key));
    assert_eq!(listed, [different("g"), different("f"), Listed::Same(1)]);
    assert_eq!(next, Some(b"d".to_vec()));
}

#[test]
fn a_key_is_either_passed_or_remains_in_forward_and_reverse() {
    let keys: [&[u8]; 4] = [b"a", b"b", b"b\0", b"c"];
    for order in [Order::Forward, Order::Reverse] {
        let position: Vec<u8> = order.position_of(b"b");
        let rest = order.remainder(b"a".to_vec()..b"z".to_vec(), position.clone());
        for key in keys {
            assert_eq!(order.has_passed(&position, key), order.compare(key, b"b").is_lt());
            assert_ne!(order.has_passed(&position, key), rest.contains(&key.to_vec()));
        }
    }
}

/// One page from a replica that holds `keys`.
fn list(keys: &BTreeMap<u8, u64>, from: u8, size: usize) -> Listing<'_> {
    let mut left = keys.range(from..).map(|(key, digest)| (std::slice::from_ref(key), *digest));
    Listing { keys: left.by_ref().take(size).collect(), next: left.next().map(|(key, _)| key) }
}

proptest! {
    /// For any replica contents and page sizes, the pages contain every key once and in order, and no difference is missed.
    #[test]
    fn pages_have_every_key_once(
        replicas in prop::collection::vec(prop::collection::btree_map(0_u8..40, 0_u64..2, 0..30), 1..4),
        sizes in prop::collection::vec(1_usize..6, 3),
    ) {
        let all: BTreeSet<u8> = replicas.iter().flat_map(|keys| keys.keys().copied()).collect();
        let (mut found, mut from) = (Vec::new(), Some(0));
        while let Some(place) = from {
            let listings: Vec<Listing<'_>> =
                replicas.iter().zip(&sizes).map(|(keys, size)| list(keys, place, *size)).collect();
            let (listed, next) = merge(Order::Forward, &listings);
            for of in listed {
                let (key, is_same) = match of {
                    Listed::Same(index) => (listings[0].keys[index].0[0], true),
                    Listed::Different(key) => (key[0], false),
                };
                let digests: BTreeSet<_> = replicas.iter().map(|keys| keys.get(&key)).collect();
                prop_assert_eq!(digests.len() == 1, is_same);
                found.push(key);
            }
            from = next.map(|next| next[0]);
            prop_assert!(from.is_none_or(|next| next > place), "it goes forward");
        }
        prop_assert_eq!(found, all.into_iter().collect::<Vec<_>>());
    }
}
