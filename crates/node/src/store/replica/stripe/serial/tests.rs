//! Votes on offers that come without their value.

use atoll_protocol::ids::Incarnation;
use atoll_protocol::record::{Cell, CellBody, RoundId, Term};
use atoll_protocol::version::Timestamp;
use atoll_storage::{Batch, Engine, Options, RealDisk, Salvaged, Survey};
use tempfile::TempDir;
use tokio::sync::oneshot;

use super::*;
use crate::store::replica::tests::{Bench, key};
use crate::store::replica::{Ballot, JoinRecords, PeerRecord, ReadSource};

const VALUE_BYTES: usize = 100_000;

fn term(time: u64) -> Term {
    Term { time: Timestamp(time), incarnation: Incarnation(9) }
}

fn round(counter: u64, fill: u8) -> Record {
    let body = CellBody::Value(vec![fill; VALUE_BYTES].into());
    let cell = Cell { timestamp: Timestamp(1), expires_at: None, body };
    Record::proposing(RoundId { term: term(1), counter }, cell, [])
}

/// `record` with a lock, in record version 4.
fn locked(record: &Record) -> Record {
    let bytes = [&[4], &record.encode()[1..], &[1; 33]].concat();
    Record::decode(bytes.into()).unwrap()
}

fn operand(offer: &Record, base: &Record) -> Bytes {
    Operand::of(offer, base, 0).unwrap().encode()
}

/// The job is queued immediately, so consecutive calls share a batch.
fn vote(bench: &Bench, offer: Bytes) -> impl Future<Output = Ballot> + use<> {
    let (sender, ballot) = oneshot::channel();
    bench.replica.vote_then(key("k"), offer, |voted| drop(sender.send(voted)));
    async { ballot.await.unwrap() }
}

fn read(bench: &Bench) -> Result<Option<Record>, ReplicaError> {
    bench.replica.read(&key("k"), ReadSource::Disk)
}

#[tokio::test]
async fn locks_do_not_write_the_value_again() {
    let (bench, mut last) = (Bench::new(), round(1, 0));
    vote(&bench, last.encode()).await.unwrap();
    let before = bench.replica.statistics().written_bytes;
    for counter in 1..20 {
        let (lock, finish) = (locked(&round(2 * counter, 0)), round(2 * counter + 1, 0));
        // A replica that is behind has both rounds in one batch.
        let first = vote(&bench, operand(&lock, &last));
        let second = (counter % 2 == 0).then(|| vote(&bench, operand(&finish, &lock)));
        assert_eq!(first.await.unwrap().0, Vote::Granted);
        last = lock;
        if let Some(second) = second {
            assert_eq!(second.await.unwrap().0, Vote::Granted);
            last = finish;
        }
        assert_eq!(read(&bench).unwrap().as_ref(), Some(&last));
        let digest = bench.replica.inner.engine.digest(key("k").as_bytes()).unwrap();
        assert_eq!(digest, Some(xxhash_rust::xxh3::xxh3_64(&last.encode())));
    }
    let written = bench.replica.statistics().written_bytes - before;
    assert!((1..VALUE_BYTES as u64).contains(&written), "{written}");
}

#[tokio::test]
async fn an_operand_is_stored_only_on_its_base() {
    let bench = Bench::new();
    let [older, base, next] = [round(1, 1), round(2, 0), round(3, 0)];
    vote(&bench, older.encode()).await.unwrap();
    let refused = vote(&bench, operand(&next, &base)).await;
    assert!(matches!(refused, Err(ReplicaError::BaseMissing)));
    assert_eq!(read(&bench).unwrap(), Some(older));

    drop(vote(&bench, base.encode()));
    for _ in 0..2 {
        assert_eq!(vote(&bench, operand(&next, &base)).await.unwrap().0, Vote::Granted);
        assert_eq!(read(&bench).unwrap().as_ref(), Some(&next));
    }
}

#[tokio::test]
async fn a_promise_returns_only_a_round_that_the_proposer_lacks() {
    let bench = Bench::new();
    vote(&bench, round(2, 0).encode()).await.unwrap();
    for (time, known, is_returned) in [(2, 3, false), (3, 2, false), (4, 1, true)] {
        let prepare = operand(&Record::promising(term(time)), &round(known, 0));
        let (vote, record) = vote(&bench, prepare).await.unwrap();
        assert_eq!((vote, record.len() > VALUE_BYTES), (Vote::Granted, is_returned));
        assert_eq!(read(&bench).unwrap().unwrap().promise(), Some(term(time)));
    }
}

/// A replica with three tables: an old value, the damaged base, and `lock` without its value. Also returns the damaged file.
fn with_lost_base(base: &Record, lock: &Record) -> (Bench, String) {
    let folder = TempDir::new().unwrap();
    for entry in [round(1, 1).encode(), base.encode(), operand(lock, base)] {
        let disk = Arc::new(RealDisk::new(folder.path()));
        let engine = Engine::open(disk, Options::default(), Arc::new(JoinRecords)).unwrap();
        let mut batch = Batch::new();
        let add = if Operand::is_encoded(&entry) { Batch::merge } else { Batch::put };
        add(&mut batch, key("k").as_bytes(), &entry);
        engine.write(batch).unwrap();
        engine.close().unwrap();
    }
    let paths = std::fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path());
    let mut tables: Vec<_> =
        paths.filter(|path| path.extension() == Some("sst".as_ref())).collect();
    tables.sort();
    let mut bytes = std::fs::read(&tables[1]).unwrap();
    bytes[20] ^= 1;
    std::fs::write(&tables[1], bytes).unwrap();
    (Bench::on(folder), tables[1].file_name().unwrap().to_str().unwrap().to_owned())
}

#[tokio::test]
async fn a_locked_value_survives_the_loss_of_the_table_that_holds_it() {
    let (base, lock) = (round(3, 0), locked(&round(4, 0)));
    // If no other replica has the base, the lock was never chosen.
    for (at_peers, expected) in [(&lock, &lock), (&base, &lock), (&round(2, 2), &round(2, 2))] {
        let (bench, file) = with_lost_base(&base, &lock);
        let (replica, engine) = (&bench.replica, &bench.replica.inner.engine);
        assert!(matches!(read(&bench), Err(ReplicaError::Damaged(_))));
        let Survey::Lost(lost) = engine.survey(&file, &mut |_| {}).unwrap() else { panic!() };
        replica.apply(key("k"), at_peers.encode()).await.unwrap();
        let (keys, _) = replica.uncovered_keys(&lost[0], lost[0].first.clone()).unwrap();
        let unpurged = keys.into_iter().map(|key| PeerRecord { key, frontier: None, held: None });
        replica.overwrite_remains(unpurged.collect()).await.unwrap();
        assert_eq!(engine.salvage(&file, &lost).unwrap(), Salvaged::Done);
        assert!(read(&bench).unwrap().as_ref() == Some(expected));
    }
}

#[tokio::test]
async fn an_operand_without_its_base_makes_the_key_damaged() {
    let (base, lock) = (round(3, 0), locked(&round(4, 0)));
    let (bench, file) = with_lost_base(&base, &lock);
    let (replica, engine) = (&bench.replica, &bench.replica.inner.engine);
    let Survey::Lost(lost) = engine.survey(&file, &mut |_| {}).unwrap() else { panic!() };
    engine.salvage(&file, &lost).unwrap();
    assert!(matches!(read(&bench), Err(ReplicaError::Damaged(_))));
    let encoded = replica.read_encoded(&key("k"), ReadSource::Disk);
    assert!(matches!(encoded, Err(ReplicaError::Damaged(_))));
    let prepare = Record::promising(term(2)).encode();
    assert_eq!(vote(&bench, prepare).await.unwrap().0, Vote::Abstained);
    replica.apply(key("k"), lock.encode()).await.unwrap();
    assert!(read(&bench).unwrap() == Some(lock));
}
