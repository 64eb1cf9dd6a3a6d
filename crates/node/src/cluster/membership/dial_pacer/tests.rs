//! Tests of the slots and the backoff.

use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::sync::Barrier;

use super::{Attempt, DialPacer};
use crate::runtime::env::RealEnv;

fn pacer(peers: usize) -> DialPacer {
    let pacer = DialPacer::new(RealEnv::create());
    pacer.set_peers(peers);
    pacer
}

#[tokio::test]
async fn attempts_are_limited_and_retries_leave_slots_free() {
    let pacer = pacer(95);
    let take =
        |attempt| (0..95).map_while(|_| pacer.slot(attempt).now_or_never()).collect::<Vec<_>>();
    assert_eq!(take(Attempt::First).len(), 6);
    let retries = take(Attempt::Retry);
    assert_eq!((retries.len(), take(Attempt::First).len()), (3, 3));
}

#[tokio::test]
async fn an_unanswered_attempt_frees_its_slot_and_continues() {
    let (pacer, all_started) = (pacer(20), Barrier::new(6));
    let dial = async || _ = all_started.wait().await;
    join_all((0..6).map(|_| pacer.run(Attempt::First, dial()))).await;
}

#[tokio::test]
async fn backoff_needs_many_unreachable_and_many_connected_peers() {
    for (peers, dead, seconds) in
        [(15, 8, 0), (999, 1, 0), (999, 999, 0), (63, 21, 2), (999, 333, 8)]
    {
        let pacer = pacer(peers);
        let _dead: Vec<_> = (0..dead).map(|_| pacer.count_unreachable()).collect();
        assert_eq!(pacer.backoff_max().as_secs(), seconds, "{dead} of {peers}");
    }
}
