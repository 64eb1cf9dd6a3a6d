//! Which records a purge reads.

use std::sync::Arc;

use atoll_protocol::record::CellBody;

use super::super::tests::{Bench, KEYSPACE, blind};
use super::*;

const OTHER: KeyspaceId = KeyspaceId(2);
const ALL: RangeInclusive<Leaf> = Leaf(0)..=Leaf(u8::MAX);
const FIRST: Partition = Partition(0);

/// Keys in the first leaf of the first partition, in stored order.
fn neighbours<const N: usize>(bench: &Bench, keyspace: KeyspaceId) -> [StoredKey; N] {
    let index: &PurgeIndex = bench.replica.purge_index();
    let mut keys = (0..u32::MAX)
        .map(|number| StoredKey::new(keyspace, &number.to_be_bytes()))
        .filter(|key| index.locate(key.as_bytes()) == Some((keyspace, FIRST, Leaf(0))));
    let mut keys: [StoredKey; N] = std::array::from_fn(|_| keys.next().unwrap());
    keys.sort();
    keys
}

async fn assert_reads(bench: &Bench, keyspaces: &[KeyspaceId], expected: &[&StoredKey]) {
    let keyspaces = Arc::new(BTreeSet::from_iter(keyspaces.iter().copied()));
    let (mut read, now) = (Vec::<Bytes>::new(), WallTime::from_micros(1));
    bench.replica.visit_dead(FIRST, ALL, &keyspaces, now, |key, _| read.push(key)).await.unwrap();
    read.sort();
    assert_eq!(read, expected.iter().map(|key| key.bytes().clone()).collect::<Vec<_>>());
}

#[tokio::test]
async fn live_records_are_read_only_by_the_first_scan_of_their_keyspace() {
    let bench = Bench::new();
    let [live, early, late] = neighbours(&bench, KEYSPACE);
    let [foreign] = neighbours(&bench, OTHER);
    bench.put(&live, b"value", blind(&live)).await;
    bench.put(&foreign, b"value", blind(&foreign)).await;
    bench.write(&early, CellBody::Tombstone, blind(&early)).await;
    assert_reads(&bench, &[KEYSPACE], &[&live, &early]).await;
    assert_reads(&bench, &[OTHER], &[&foreign]).await;
    bench.write(&late, CellBody::Tombstone, blind(&late)).await;
    assert_reads(&bench, &[KEYSPACE, OTHER], &[&early, &late]).await;
    assert_reads(&bench, &[KEYSPACE, OTHER], &[&early, &late]).await;

    bench.replica.purge_index().retain(FIRST, |keyspace| keyspace == OTHER);
    assert_eq!(bench.replica.purge_index().bytes.load(Ordering::Relaxed), 0);
    assert_reads(&bench, &[KEYSPACE, OTHER], &[&live, &early, &late]).await;
    bench.replica.purge_index().forget(FIRST, &ALL);
    assert_reads(&bench, &[KEYSPACE], &[&live, &early, &late]).await;
}

#[tokio::test]
async fn an_ingested_tombstone_is_found_in_a_listed_leaf() {
    let (bench, source) = (Bench::new(), Bench::new());
    let [key] = neighbours(&bench, KEYSPACE);
    assert_reads(&bench, &[KEYSPACE], &[]).await;
    let mut ingest = bench.replica.ingest();
    ingest.add(&key, source.write(&key, CellBody::Tombstone, blind(&key)).await.bytes).unwrap();
    bench.replica.commit_ingest(ingest).await.unwrap();
    assert_reads(&bench, &[KEYSPACE], &[&key]).await;
}

#[test]
fn a_full_index_loses_no_key_and_has_space_for_another_keyspace() {
    let index = PurgeIndex::new(Partitions::new(1).unwrap(), 16_384);
    let (both, at) = (BTreeSet::from([KEYSPACE, OTHER]), WallTime::from_micros);
    index.take(FIRST, &ALL, &both, at(0));
    let keys: Vec<_> = (0..200_u8).map(|number| StoredKey::new(KEYSPACE, &[number])).collect();
    keys.iter().for_each(|key| index.note(key.as_bytes(), at(5), || at(0)));
    let rare = StoredKey::new(OTHER, b"rare");
    index.note(rare.as_bytes(), at(7), || at(0));
    index.note(rare.as_bytes(), at(9), || at(0));
    assert!(index.bytes.load(Ordering::Relaxed) <= index.bytes_max);

    let taken: Candidates = index.take(FIRST, &ALL, &both, at(6));
    for key in &keys {
        let leaf = Leaf::of(key.token(), index.partitions);
        assert_ne!(taken.keys.contains(key.bytes()), taken.needs_scan(KEYSPACE, leaf));
    }
    assert_eq!(taken.unlisted.into_keys().collect::<Vec<_>>(), [KEYSPACE]);
    assert_eq!(taken.later.into_values().collect::<Vec<_>>(), [at(7)]);
    assert_eq!(index.take(FIRST, &ALL, &both, at(7)).keys, [rare.bytes().clone()]);
    assert_eq!(index.bytes.load(Ordering::Relaxed), 0);
}

#[test]
fn early_expiries_displace_distant_ones_which_are_scanned_only_when_due() {
    let index = PurgeIndex::new(Partitions::new(4).unwrap(), 16_384);
    let (keyspaces, at) = (BTreeSet::from([KEYSPACE]), WallTime::from_micros);
    let take = |now| {
        index
            .partitions
            .iter()
            .map(|partition| index.take(partition, &ALL, &keyspaces, at(now)))
            .collect::<Vec<_>>()
    };
    take(0);
    let keys: Vec<_> =
        (0..500_u16).map(|number| StoredKey::new(KEYSPACE, &number.to_be_bytes())).collect();
    let (early, distant) = keys.split_at(50);
    distant.iter().for_each(|key| index.note(key.as_bytes(), at(1_000), || at(0)));
    early.iter().for_each(|key| index.note(key.as_bytes(), at(10), || at(0)));
    assert!(index.bytes.load(Ordering::Relaxed) <= index.bytes_max);

    let (first, second) = (take(10), take(1_000));
    assert!(first.iter().all(|taken| taken.unlisted.is_empty()));
    assert_eq!(first.iter().map(|taken| taken.keys.len()).sum::<usize>(), early.len());
    for key in distant {
        let (_, Partition(number), leaf) = index.locate(key.as_bytes()).unwrap();
        assert_eq!(first[number as usize].later.get(&leaf), Some(&at(1_000)));
        let taken = &second[number as usize];
        assert!(taken.keys.contains(key.bytes()) || taken.needs_scan(KEYSPACE, leaf));
    }
}
