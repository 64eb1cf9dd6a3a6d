use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::limits::Limit;
use atoll_protocol::wire::Failure;
use bytes::Bytes;
use futures_util::FutureExt;

use super::*;
use crate::runtime::env::RealEnv;

const MIB: usize = 1 << 20;

fn large() -> ReadKind {
    ReadKind::any_key(KeyspaceId(1))
}

fn connection(memory: &ReadMemory, name: &str) -> Arc<Reader> {
    memory.client(&Role::Client { name: name.parse().unwrap() }).sibling()
}

/// Reserves all that `reader` can get.
fn stall(reader: &Arc<Reader>) -> Vec<Reservation> {
    std::iter::from_fn(|| reader.try_reserve(large())).collect()
}

#[test]
fn stalled_readers_leave_room_for_other_connections_names_and_peers() {
    let memory = ReadMemory::new(Some(512 << 20));
    let stalled: Vec<_> = (0..100).map(|_| stall(&connection(&memory, "stalled"))).collect();
    assert_eq!(stalled.iter().take(8).map(Vec::len).collect::<Vec<_>>(), [7, 6, 4, 4, 1, 1, 1, 1]);
    assert!(memory.used() < 32 * MIB);
    let largest = connection(&memory, "other").try_reserve(large().at_least(16 * MIB));
    assert!(largest.is_some() && connection(&memory, "third").try_reserve(large()).is_none());
    assert_eq!(stall(&memory.peer(NodeIndex(1))).len(), 7);
    drop((stalled, largest));
    assert_eq!(memory.used(), 0);
}

#[test]
fn a_reply_counts_until_its_last_part_is_gone() {
    let memory = ReadMemory::new(None);
    let reservation = connection(&memory, "a").try_reserve(large()).unwrap();
    let tail = reservation.attach(Bytes::from(vec![0; 50_000])).slice(49_000..);
    assert_eq!(memory.used(), 50_000);
    drop(tail);
    assert_eq!(memory.used(), 0);
}

#[tokio::test]
async fn small_reads_never_wait_and_an_unexpected_large_one_is_repeated() {
    let (memory, env) = (ReadMemory::new(None), RealEnv::create());
    let (reader, small) = (connection(&memory, "a"), ReadKind::any_key(KeyspaceId(2)));
    let (deadline, reads) = (env.mono().after(Duration::from_hours(1)), Cell::new(0));
    let read = |bytes: usize| {
        let reads = &reads;
        let run = move || {
            reads.set(reads.get() + 1);
            std::future::ready(Ok(bytes))
        };
        reader.read(&env, small, deadline, run, |bytes| *bytes)
    };
    read(100).await.unwrap();
    let stalled = stall(&reader);
    assert!(read(100).now_or_never().is_some());
    let (mut unexpected, mut next) = (pin!(read(MIB)), pin!(read(MIB)));
    assert!((&mut unexpected).now_or_never().is_none() && (&mut next).now_or_never().is_none());
    assert_eq!((reads.get(), memory.waiting(), memory.used()), (3, 2, stalled.len() * MIB));
    let late = reader.reserve(&env, large(), env.mono()).await;
    assert!(matches!(late, Err(Failure::Overloaded { what: Limit::ReadMemory, .. })));
    drop(stalled);
    assert!(unexpected.await.is_ok() && next.await.is_ok());
    assert_eq!((reads.get(), memory.waiting(), memory.used()), (5, 0, 0));
}

#[test]
fn small_replies_admit_no_more_reads_than_the_memory_holds_if_all_are_large() {
    for (mebibytes, reads) in [(512, 103), (2_048, 410), (16_384, 5_000)] {
        let reader = connection(&ReadMemory::new(Some(mebibytes << 20)), "a");
        assert!(reader.try_reserve(large()).unwrap().settle(10));
        let admitted: Vec<_> =
            std::iter::from_fn(|| reader.try_reserve(large())).take(5_000).collect();
        assert_eq!(admitted.len(), reads);
    }
}

#[tokio::test]
async fn connections_of_one_reader_take_turns() {
    let (memory, env) = (ReadMemory::new(None), RealEnv::create());
    let (reader, [busy, light]) = (connection(&memory, "a"), <[ReadQueue; 2]>::default());
    let (deadline, mut stalled) = (env.mono().after(Duration::from_hours(1)), stall(&reader));
    let mut reads = [&busy, &busy, &light]
        .map(|queue| Box::pin(reader.reserve_in(queue, &env, large(), deadline)));
    assert!(reads.iter_mut().all(|read| read.now_or_never().is_none()));
    stalled.drain(..2);
    let reserved = reads.each_mut().map(FutureExt::now_or_never);
    assert!(matches!(reserved, [Some(Ok(_)), None, Some(Ok(_))]));
}

#[tokio::test]
async fn waiting_scans_and_remote_reads_do_not_delay_local_keys() {
    for mebibytes in [256, 2_048, 1 << 17] {
        let (memory, env) = (ReadMemory::new(Some(mebibytes << 20)), RealEnv::create());
        let (reader, queue) = (connection(&memory, "a"), ReadQueue::default());
        let (page, deadline) =
            (ReadKind::page(KeyspaceId(1)), env.mono().after(Duration::from_hours(1)));
        let slow = [page.remote(), large().remote(), page];
        let stalled =
            slow.map(|kind| std::iter::from_fn(|| reader.try_reserve(kind)).collect::<Vec<_>>());
        assert!(stalled.iter().all(|lane| !lane.is_empty()));
        let mut waiting =
            slow.map(|kind| Box::pin(reader.reserve_in(&queue, &env, kind, deadline)));
        assert!(waiting.iter_mut().all(|read| read.now_or_never().is_none()));
        let local = reader.reserve_in(&queue, &env, large(), deadline).now_or_never();
        assert!(matches!(local, Some(Ok(_))));
        assert!(memory.used() <= 20 * MIB);
    }
}
