use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use proptest::collection::vec;
use proptest::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{VecMap, VecSet, sort, tree_of};
use crate::codec;
use crate::ids::{DcIndex, Name, NodeIndex};

/// Few distinct keys, so that they repeat.
fn entries() -> impl Strategy<Value = Vec<(u8, u32)>> {
    vec((0..40_u8, any::<u32>()), 0..100)
}

/// Both kinds of map have the same bytes, and entries in any order decode to the same map.
fn assert_same_bincode<K>(entries: &[(K, u32)])
where
    K: Ord + Clone + Debug + Serialize + DeserializeOwned,
{
    let tree: BTreeMap<_, _> = entries.iter().cloned().collect();
    let map: VecMap<_, _> = entries.iter().cloned().collect();
    assert_eq!(codec::encode(&map), codec::encode(&tree));
    assert_eq!(codec::encode_payload(&map), codec::encode_payload(&tree));
    // A map is encoded like a list of pairs.
    let unsorted = codec::encode(&entries).unwrap();
    assert_eq!(codec::decode::<BTreeMap<K, u32>>(&unsorted).unwrap(), tree);
    assert!(codec::decode::<VecMap<K, u32>>(&unsorted).unwrap().iter().eq(&tree));
}

fn assert_same_in_every_format(entries: &[(u8, u32)]) {
    let named: Vec<_> = entries
        .iter()
        .map(|(number, value)| (Name::new(&format!("n{number}")).unwrap(), *value))
        .collect();
    let indexed: Vec<_> =
        entries.iter().map(|(number, value)| (NodeIndex((*number).into()), *value)).collect();
    let paired: Vec<_> =
        entries.iter().map(|(number, value)| ((DcIndex(number % 3), *number), *value)).collect();
    assert_same_bincode(&named);
    assert_same_bincode(&indexed);
    assert_same_bincode(&paired);

    let (map, tree) = (VecMap::from_iter(named.clone()), BTreeMap::from_iter(named.clone()));
    assert_eq!(serde_json::to_string(&map).unwrap(), serde_json::to_string(&tree).unwrap());
    assert_eq!(toml::to_string(&map).unwrap(), toml::to_string(&tree).unwrap());
    let members: Vec<_> =
        named.iter().map(|(name, value)| format!("\"{name}\": {value}")).collect();
    let decoded: VecMap<Name, u32> =
        serde_json::from_str(&format!("{{{}}}", members.join(", "))).unwrap();
    assert!(decoded.iter().eq(&tree));

    // JSON has such keys as strings.
    let (map, tree) = (VecMap::from_iter(indexed.clone()), BTreeMap::from_iter(indexed));
    let json = serde_json::to_string(&tree).unwrap();
    assert_eq!(&serde_json::to_string(&map).unwrap(), &json);
    assert_eq!(serde_json::from_str::<VecMap<NodeIndex, u32>>(&json).unwrap(), map);
}

proptest! {
    #[test]
    fn a_map_behaves_like_a_tree(first in entries(), steps in vec((0..7, 0..40_u8, any::<u32>()), 0..60)) {
        let mut tree: BTreeMap<_, _> = first.iter().copied().collect();
        prop_assert_eq!(&tree_of(first.clone()), &tree);
        let mut map: VecMap<_, _> = first.into_iter().collect();
        for (step, key, value) in steps {
            match step {
                0 | 1 => prop_assert_eq!(map.insert(key, value), tree.insert(key, value)),
                2 => prop_assert_eq!(map.remove(&key), tree.remove(&key)),
                3 => prop_assert_eq!(map.pop_first(), tree.pop_first()),
                4 => prop_assert_eq!(map.entry(key).or_default(), tree.entry(key).or_default()),
                5 => prop_assert_eq!(
                    map.entry(key).and_modify(|old| *old /= 2).or_insert(value),
                    tree.entry(key).and_modify(|old| *old /= 2).or_insert(value)
                ),
                _ => {
                    map.retain(|other, _| other % 9 != key);
                    tree.retain(|other, _| other % 9 != key);
                }
            }
            prop_assert_eq!(map.get(&key), tree.get(&key));
            prop_assert!(map.iter().eq(&tree));
        }
        prop_assert_eq!(map.iter().size_hint(), tree.iter().size_hint());
        prop_assert_eq!(format!("{map:?}"), format!("{tree:?}"));
    }

    #[test]
    fn a_set_behaves_like_a_tree(first in vec(0..40_u8, 0..50), steps in vec((any::<bool>(), 0..40_u8), 0..50)) {
        let mut tree: BTreeSet<_> = first.iter().copied().collect();
        let mut set: VecSet<_> = first.into_iter().collect();
        for (adds, member) in steps {
            prop_assert_eq!(set.contains(&member), tree.contains(&member));
            if adds {
                prop_assert_eq!(set.insert(member), tree.insert(member));
            } else {
                prop_assert_eq!(set.remove(&member), tree.remove(&member));
            }
        }
        prop_assert_eq!(format!("{set:?}"), format!("{tree:?}"));
        prop_assert!(set.into_iter().eq(tree));
    }

    #[test]
    fn a_map_has_the_bytes_of_a_tree_and_decodes_sorted(entries in entries()) {
        assert_same_in_every_format(&entries);
    }

    #[test]
    fn sorts_are_stable(entries in entries()) {
        let mut expected = entries.clone();
        expected.sort_by_key(|(key, _)| *key);
        let mut sorted = [entries.clone(), entries.clone(), entries];
        sort::by(&mut sorted[0], |left, right| left.0.cmp(&right.0));
        sort::by_key(&mut sorted[1], |(key, _)| *key);
        sort::by_cached_key(&mut sorted[2], |(key, _)| *key);
        prop_assert_eq!(sorted.each_ref(), [&expected; 3]);
        sort::ascending(&mut sorted[0]);
        expected.sort_unstable();
        prop_assert_eq!(&sorted[0], &expected);
    }
}

/// Callers draw random keys, so the calls decide whether a simulation repeats.
#[test]
fn cached_keys_are_computed_as_by_the_standard_library() {
    for items in [&[][..], &[5], &[5, 3], &[5, 3, 9, 1]] {
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        let note = |calls: &mut Vec<i32>, item: &i32| {
            calls.push(*item);
            *item
        };
        sort::by_cached_key(&mut items.to_vec(), |item| note(&mut ours, item));
        items.to_vec().sort_by_cached_key(|item| note(&mut theirs, item));
        assert_eq!(ours, theirs);
    }
}

#[test]
fn an_announced_length_reserves_no_memory() {
    assert!(codec::decode::<VecMap<u64, u64>>(&u64::MAX.to_le_bytes()).is_err());
}
