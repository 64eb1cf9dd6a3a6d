//! The index after a restart, and at its limit.

use atoll_protocol::record::CellBody;
use atoll_storage::Batch;

use super::*;
use crate::store::replica::tests::{Bench, KEYSPACE, blind, key};

#[tokio::test]
#[ignore = "slow"]
async fn small_keyspaces_are_listed_once_the_stored_keys_were_read() {
    let (bench, large, mut batch) = (Bench::new(), KeyspaceId(2), Batch::new());
    let (replica, index) = (&bench.replica, &bench.replica.inner.key_index);
    batch.put(key("stored").as_bytes(), b"");
    (0..60_000_u32)
        .for_each(|number| batch.put(StoredKey::new(large, &number.to_le_bytes()).as_bytes(), b""));
    replica.inner.engine.write(batch).unwrap();
    let listed = |keyspace| {
        let ranges = replica
            .partitions()
            .iter()
            .map(|partition| replica.stored_range(partition, partition).unwrap());
        ranges
            .map(|range| index.keys(keyspace, &(&range.start[..]..&range.end[..]), 9))
            .collect::<Vec<_>>()
    };
    bench.put(&key("early"), b"", blind(&key("early"))).await;
    assert!(listed(large).iter().all(Option::is_none));
    let mut position = (Partition(0), None);
    while position.0.0 < replica.partitions().count() {
        position = replica.index_page(position.0, position.1.as_deref()).unwrap();
    }
    bench.put(&key("late"), b"", blind(&key("late"))).await;
    let found = BTreeSet::from_iter(listed(KEYSPACE).into_iter().flat_map(Option::unwrap));
    assert_eq!(found, ["stored", "early", "late"].map(|name| key(name).bytes().clone()).into());
    assert!(listed(large).iter().all(Option::is_none), "it has outgrown the index");
    assert!(index.parts.iter().all(|part| part.lock().bytes < 1_000));

    let partition = key("stored").partition(replica.partitions());
    let to_erase = || replica.indexed_keys(&[KEYSPACE, large].into(), partition);
    assert_eq!(to_erase(), None, "the large keyspace needs a scan");
    replica.forget_erased(partition, |id| id == large);
    assert!(to_erase().unwrap().contains(key("stored").bytes()), "but only once");
}

#[tokio::test]
async fn the_first_sizes_after_a_start_are_exact_for_small_keyspaces() {
    let (bench, mut batch, source) = (Bench::new(), Batch::new(), key("source"));
    let live = bench.put(&source, b"value", blind(&source)).await.bytes;
    let dead =
        bench.write(&key("deleted"), CellBody::Tombstone, blind(&key("deleted"))).await.bytes;
    let keyspaces = (100..104).map(KeyspaceId);
    for keyspace in keyspaces.clone() {
        for number in 0..400_u32 {
            let record = if number % 4 == 0 { &live } else { &dead };
            batch.put(StoredKey::new(keyspace, &number.to_le_bytes()).as_bytes(), record);
        }
    }
    let replica = &bench.replica;
    replica.inner.engine.write(batch).unwrap();
    let mut indexer = KeyIndexer::new(replica.clone());
    while replica.size_revisions().is_none() {
        indexer.advance().await;
    }
    for keyspace in keyspaces {
        let share = replica.estimate_size(keyspace, |_| true).to_share(1);
        assert_eq!((share.keys, share.dead_keys), (100, 300));
    }
}
