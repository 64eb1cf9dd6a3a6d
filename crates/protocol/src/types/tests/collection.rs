//! Edits of an encoded collection, compared with a map.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::types::collection::Collection;

proptest! {
    #[test]
    #[ignore = "slow"]
    fn edits_give_the_bytes_of_a_rebuilt_map(
        steps in prop::collection::vec((0..3, prop::collection::vec((0..400_u16, 0..4_usize), 0..5)), 1..30),
    ) {
        let entry = |&(name, length): &(u16, usize)| (Bytes::from(name.to_string()), Bytes::from(vec![b'v'; length]));
        let rebuilt = |map: &BTreeMap<_, _>| encode_collection(ValueType::Hash, map.clone().into_iter().flat_map(<[Bytes; 2]>::from).collect()).unwrap();
        let mut map = BTreeMap::from_iter((0..200).map(|name| entry(&(2 * name, 1))));
        let mut hash = Collection::decode(ValueType::Hash, &rebuilt(&map)).unwrap();
        for (action, entries) in steps {
            let entries = BTreeMap::from_iter(entries.iter().map(entry));
            let before = map.len();
            match action {
                0 => {
                    map.extend(entries.clone());
                    prop_assert_eq!(hash.upsert(entries), map.len() - before);
                }
                1 => {
                    map.retain(|name, _| !entries.contains_key(name));
                    let positions = entries.keys().filter_map(|name| hash.position(name)).collect();
                    prop_assert_eq!(hash.remove(positions), before - map.len());
                }
                _ => hash = Collection::decode(ValueType::Hash, &hash.encode()).unwrap(),
            }
            prop_assert_eq!(hash.encode(), rebuilt(&map));
        }
    }
}

#[test]
fn the_lineage_does_not_grow_with_the_history() {
    for lines in
        [["sadd k a", "sadd k b"], ["sadd k c", "srem k c"], ["pexpire k 900", "persist k"]]
    {
        let mut replicas = Replicas::after("sadd k a b");
        let sizes = [(); 20].map(|()| {
            lines.iter().for_each(|line| replicas.run(0, line));
            replicas.stored[0].encoded_len()
        });
        assert_eq!(sizes[1], sizes[19], "{lines:?}");
    }
}
