//! The read-back finds planted losses, and takes nothing else for one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_client::{Context, ErrorKind, Level};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;

use crate::agent::execute::Executor;
use crate::agent::tests::{executor, plan_of};
use crate::draws::Draws;
use crate::driver::{Driver, Failure, Found, KeyRange, NextValue, Replaces, Reply, Stored};
use crate::measure::{Verification, Wait};
use crate::plan::{Kind, Plan};
use crate::workload::levels::Levels;

/// What the store does with a write.
#[derive(Clone, Copy)]
enum Fate {
    Apply,
    /// Acknowledges it without applying it.
    Lose,
    Fail(ErrorKind),
    /// Reports an unknown outcome, and applies the write after all others.
    Delay,
}

type Change = Box<dyn FnOnce(Option<Bytes>) -> Option<Bytes> + Send>;

/// A map in which writes overtake each other. `fate` gets the number of each write.
struct Store {
    data: Mutex<BTreeMap<String, Bytes>>,
    delayed: Mutex<Vec<(String, Change)>>,
    writes: AtomicU64,
    fate: fn(u64) -> Fate,
}

impl Store {
    fn apply(&self, key: String, change: Change) {
        let mut data = self.data.lock();
        let value = change(data.remove(&key));
        data.extend(value.map(|value| (key, value)));
    }

    fn write<'a, T: Send + 'a>(&'a self, key: &'a str, change: Change, reply: T) -> Reply<'a, T> {
        let number = self.writes.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            for _ in 0..atoll_prng::mix(number) % 3 {
                tokio::task::yield_now().await;
            }
            match (self.fate)(number) {
                Fate::Apply => self.apply(key.to_owned(), change),
                Fate::Lose => {}
                Fate::Fail(kind) => return Err(Failure::new(kind, "scripted")),
                Fate::Delay => {
                    self.delayed.lock().push((key.to_owned(), change));
                    return Err(Failure::new(ErrorKind::Unknown, "scripted"));
                }
            }
            Ok(reply)
        })
    }
}

impl Driver for Store {
    fn get<'a>(&'a self, key: &'a str, _: Level) -> Reply<'a, Found> {
        let values: Vec<_> = self.data.lock().get(key).cloned().into_iter().collect();
        let denied = key.starts_with("secret").then(|| Failure::new(ErrorKind::Denied, "no grant"));
        Box::pin(async { denied.map_or(Ok(Found { values, context: None }), Err) })
    }

    fn put<'a>(&'a self, key: &'a str, value: Bytes, _: Replaces, _: Level) -> Reply<'a, Stored> {
        self.write(key, Box::new(|_| Some(value)), Stored::default())
    }

    fn update<'a>(&'a self, key: &'a str, next: NextValue, _: Level) -> Reply<'a, (Stored, u32)> {
        let value = next(0);
        self.write(key, Box::new(|_| Some(value)), (Stored::default(), 1))
    }

    fn delete<'a>(
        &'a self,
        key: &'a str,
        _: Option<Context>,
        _: Level,
    ) -> Reply<'a, Option<Stored>> {
        self.write(key, Box::new(|_| None), None)
    }

    fn add<'a>(&'a self, key: &'a str, _: Level) -> Reply<'a, ()> {
        let number = |text: Bytes| String::from_utf8_lossy(&text).parse::<u64>().unwrap();
        self.write(
            key,
            Box::new(move |old| Some((old.map_or(0, number) + 1).to_string().into())),
            (),
        )
    }

    /// Its two halves meet their fates separately, so that it can be torn.
    fn transfer<'a>(&'a self, from: &'a str, to: &'a str) -> Reply<'a, ()> {
        let number = |text: Bytes| String::from_utf8_lossy(&text).parse::<i64>().unwrap();
        let add = move |key, by: i64| {
            self.write(
                key,
                Box::new(move |old| Some((old.map_or(0, number) + by).to_string().into())),
                (),
            )
        };
        Box::pin(async move {
            add(from, -1).await?;
            add(to, 1).await
        })
    }

    fn scan<'a>(&'a self, _: KeyRange<'a>, _: Level) -> Reply<'a, Vec<(Bytes, Vec<Bytes>)>> {
        unreachable!("these mixes have no scans")
    }
}

fn plan(mix: &str, keys: u64) -> Plan {
    let mut plan = plan_of(mix);
    (plan.workload.keys, plan.workload.verify) = (keys, true);
    plan
}

/// Sends `count` requests from `callers` callers to a new store.
async fn run(
    plan: Plan,
    (count, callers): (u64, usize),
    fate: fn(u64) -> Fate,
) -> (Arc<Executor>, Arc<Store>) {
    let store = Arc::new(Store {
        data: Mutex::default(),
        delayed: Mutex::default(),
        writes: AtomicU64::new(0),
        fate,
    });
    let mut draws = Draws::new(&plan, 0);
    let executor = executor(plan, store.clone(), Box::leak(Box::default()));
    let requests =
        stream::iter(0..count).map(|_| executor.run(draws.next(0), (0, Wait::NotQueued), 0));
    requests.buffer_unordered(callers).count().await;
    for (key, change) in store.delayed.lock().drain(..) {
        store.apply(key, change);
    }
    (executor, store)
}

async fn verified(plan: Plan, load: (u64, usize), fate: fn(u64) -> Fate) -> Verification {
    run(plan, load, fate).await.0.verify(Duration::ZERO).await
}

#[tokio::test]
#[ignore = "slow"]
async fn one_loss_is_found_among_100_000_writes() {
    let fate = |number| if number == 61_803 { Fate::Lose } else { Fate::Apply };
    let found = verified(plan("insert=1", 1), (100_000, 16), fate).await;
    assert_eq!((found.keys, found.wrong, found.inconclusive), (100_000, 1, 0));
    assert_eq!(found.examples, ["user000000061804 has no value"]);
}

#[tokio::test]
async fn the_loss_of_any_kind_of_write_is_found() {
    let fate = |number| match number {
        3 => Fate::Fail(ErrorKind::Overloaded),
        19 => Fate::Lose,
        _ => Fate::Apply,
    };
    for (mix, keys, problem) in [
        ("put=1", 1, "older value"),
        ("update=1", 1, "older value"),
        ("mput=1", 10, "older value"),
        ("add=1", 1, "is 18 after 19"),
    ] {
        let found = verified(plan(mix, keys), (20 / keys, 1), fate).await;
        assert!(found.wrong == 1 && found.examples[0].contains(problem), "{mix}: {found:?}");
    }
    let (executor, store) = run(plan("delete=1", 1), (1, 1), fate).await;
    store.data.lock().insert(executor.key(0), "back again".into());
    assert_eq!(executor.verify(Duration::ZERO).await.wrong, 1);
}

#[tokio::test]
async fn a_lost_or_torn_transfer_is_found() {
    let found = verified(plan("transfer=1", 5), (50, 4), |_| Fate::Apply).await;
    assert_eq!((found.keys, found.confirmed()), (5, 5));
    let lost = verified(plan("transfer=1", 5), (50, 1), |number| {
        if number == 7 { Fate::Lose } else { Fate::Apply }
    })
    .await;
    assert!(lost.examples[0].contains("but its transfers allow"), "{lost:?}");
    let torn = verified(plan("transfer=1", 5), (50, 1), |number| {
        if number == 7 { Fate::Fail(ErrorKind::Unknown) } else { Fate::Apply }
    })
    .await;
    assert_eq!(torn.examples, ["the accounts add up to -1 instead of 0"]);
}

#[tokio::test]
async fn concurrent_and_unknown_writes_are_no_loss() {
    let fate = |number| match number % 97 {
        0 => Fate::Delay,
        1 => Fate::Fail(ErrorKind::Unknown),
        2..9 => Fate::Fail(ErrorKind::Overloaded),
        _ => Fate::Apply,
    };
    let found =
        verified(plan("put=4,update=4,delete=4,add=8,mput=1", 50), (2_000, 200), fate).await;
    assert_eq!(found, Verification { keys: 100, ..Verification::default() });
}

#[tokio::test]
async fn only_a_key_that_may_have_expired_can_be_missing() {
    for (ttl_millis, expected) in [(500, (0, 5)), (60_000, (5, 0))] {
        let mut plan = plan("insert=1", 1);
        plan.workload.ttl_millis = Some(ttl_millis);
        let found = verified(plan, (5, 1), |_| Fate::Lose).await;
        assert_eq!((found.wrong, found.inconclusive), expected);
    }
}

#[tokio::test]
async fn a_key_that_cannot_be_read_is_not_verified() {
    let mut plan = plan("put=1", 1);
    plan.workload.key_format.prefix = "secret".to_owned();
    let found = verified(plan, (1, 1), |_| Fate::Apply).await;
    assert_eq!((found.unreadable, found.first_error.as_deref()), (1, Some("no grant")));
}

#[tokio::test]
async fn only_a_load_repeats_refused_puts() {
    let fate = |number| if number < 5 { Fate::Fail(ErrorKind::Overloaded) } else { Fate::Apply };
    for (kind, expected) in [(Kind::Load, 20), (Kind::Run, 15)] {
        let (_, store) = run(Plan { kind, ..plan("insert=1", 20) }, (20, 8), fate).await;
        assert_eq!(store.data.lock().len(), expected);
    }
}

#[tokio::test]
async fn gets_find_a_loss_that_later_writes_cover_also_beside_deletes() {
    let stale = async |callers, fate| {
        let mut plan = plan("get=10,put=5,delete=1", 5);
        plan.workload.levels = Levels::new(&[], Level::Quorum).unwrap();
        let (executor, _) = run(plan, (2_000, callers), fate).await;
        executor.shards.take().1.sum(None).facts.stale
    };
    assert_eq!(stale(8, (|_| Fate::Apply) as fn(u64) -> Fate).await, 0);
    assert!(
        stale(1, |number| if (100..120).contains(&number) { Fate::Lose } else { Fate::Apply })
            .await
            > 0
    );
}
