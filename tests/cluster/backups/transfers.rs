//! Transfers between the accounts of two keyspaces, and the audit of their restores.
//!
//! Each caller makes one transfer after the other, repeats it until it is acknowledged, and counts it in the same transaction. So the
//! restored counts say which transfers a restore has, and those give every balance.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use atoll_client::{Keyspace, RequestId};
use atoll_node::runtime::env::RealEnv;
use atoll_prng::Prng;
use atoll_protocol::time::WallTime;
use tokio::task::JoinSet;
use tokio::time::{Instant, Interval, interval_at};

use super::{pairs, run_all};
use crate::harness::{Cli, Cluster, PATIENCE, until};
use crate::transactions::transactional;

/// An account, or the count of a caller, is in the keyspace of its number modulo 2. Three of four transfers use both.
pub(super) const KEYSPACES: [&str; 2] = ["s", "t"];

const ACCOUNTS: usize = 10_000;

/// The transfers a second of one caller. The rate holds as long as a transfer takes less than 0.5 s on average.
const CALLER_RATE: u32 = 2;

/// So many acknowledged transfers show that they go on.
const PROGRESS_MIN: usize = 50;

/// The share of transfers that pay into account 0.
const HOT_PER_MILLE: u32 = 200;

/// Transfers that go on until they are finished.
pub(super) struct Transfers {
    callers: JoinSet<(usize, Vec<Transfer>)>,
    progress: Arc<Progress>,
    began: Instant,
}

/// The transfers of each caller, in their order.
pub(super) struct Ledger(BTreeMap<usize, Vec<Transfer>>);

#[derive(Default)]
struct Progress {
    acknowledged: AtomicUsize,
    repeated: AtomicUsize,
    is_over: AtomicBool,
}

struct Transfer {
    from: usize,
    to: usize,
    amount: i64,
    began: WallTime,
    acknowledged: WallTime,
}

/// The time on the clock that backups use.
pub(super) fn wall() -> WallTime {
    RealEnv::create().wall()
}

impl Transfers {
    /// Creates the keyspaces, and begins. A caller that has fallen behind catches up.
    pub(super) async fn start(cluster: &Cluster, per_second: u32, random: &mut Prng) -> Self {
        run_all(&transactional(cluster).await, &["keyspace create t --conflict serial"]).await;
        let client = cluster.client().await;
        let (gap, began) = (Duration::from_secs(1) / per_second, Instant::now());
        let (mut callers, progress) = (JoinSet::new(), Arc::<Progress>::default());
        for caller in 0..per_second / CALLER_RATE {
            let keyspaces = KEYSPACES.map(|name| client.keyspace(name));
            let pace = interval_at(began + gap * caller, Duration::from_secs(1) / CALLER_RATE);
            let own = random.fork(&format!("caller {caller}"));
            callers.spawn(call(caller as usize, keyspaces, pace, own, Arc::clone(&progress)));
        }
        Self { callers, progress, began }
    }

    /// Waits until `span` has passed, and transfers were acknowledged in the meantime.
    pub(super) async fn go_on_for(&self, span: Duration) {
        let acknowledged = || self.progress.acknowledged.load(Ordering::Relaxed);
        let (began, before) = (Instant::now(), acknowledged());
        until("transfers go on", async || {
            let count = acknowledged() - before;
            let is_done = began.elapsed() >= span && count >= PROGRESS_MIN;
            is_done.then_some(()).ok_or(format!("{count} transfers"))
        })
        .await;
    }

    /// Lets the last transfers end, and prints their rate.
    pub(super) async fn finish(self) -> Ledger {
        self.progress.is_over.store(true, Ordering::Relaxed);
        let ledger = Ledger(self.callers.join_all().await.into_iter().collect());
        let count = self.progress.acknowledged.load(Ordering::Relaxed);
        let seconds = self.began.elapsed().as_secs_f64();
        eprintln!(
            "{count} transfers in {seconds:.0} s, {:.0} a second; {} calls were repeated",
            count as f64 / seconds,
            self.progress.repeated.load(Ordering::Relaxed)
        );
        ledger
    }
}

impl Ledger {
    /// Checks the restored keyspaces, drops them, and returns the number of their transfers. They must have all transfers that were
    /// acknowledged before the mark of their keyspace, none that began after `end`, and no part of any other.
    pub(super) async fn audit(&self, cli: &Cli, marks: [WallTime; 2], end: WallTime) -> usize {
        let mut found = BTreeMap::new();
        for keyspace in KEYSPACES {
            for pair in pairs(cli, keyspace).await {
                let (key, value) = pair.split_once('=').unwrap();
                found.insert(key.to_owned(), value.parse::<i64>().unwrap());
            }
            let drop = format!("keyspace drop {keyspace} --confirm {keyspace} --keep 0s");
            run_all(cli, &[&drop]).await;
        }
        let (mut expected, mut restored) = (BTreeMap::new(), 0);
        for (caller, transfers) in &self.0 {
            let count = usize::try_from(found.remove(&count_key(*caller)).unwrap_or(0)).unwrap();
            let least = transfers.partition_point(|one| one.acknowledged < marks[caller % 2]);
            let most = transfers.partition_point(|one| one.began <= end);
            assert!(
                (least..=most).contains(&count),
                "caller {caller} has {count} transfers instead of {least} to {most}"
            );
            for Transfer { from, to, amount, .. } in &transfers[..count] {
                *expected.entry(account_key(*from)).or_insert(0) -= amount;
                *expected.entry(account_key(*to)).or_insert(0) += amount;
            }
            restored += count;
        }
        assert_eq!(found.values().sum::<i64>(), 0, "the total of the balances");
        for key in found.keys().chain(expected.keys()) {
            assert_eq!(found.get(key), expected.get(key), "the balance of {key}");
        }
        restored
    }
}

async fn call(
    caller: usize,
    keyspaces: [Keyspace; 2],
    mut pace: Interval,
    mut random: Prng,
    progress: Arc<Progress>,
) -> (usize, Vec<Transfer>) {
    let mut transfers = Vec::new();
    while !progress.is_over.load(Ordering::Relaxed) {
        pace.tick().await;
        let to = if random.per_mille(HOT_PER_MILLE) { 0 } else { random.index(ACCOUNTS) };
        let from = (to + 1 + random.index(ACCOUNTS - 1)) % ACCOUNTS;
        let amount = random.between(1, 1_000).cast_signed();
        let batch = keyspaces[caller % 2]
            .batch()
            .add(count_key(caller), 1)
            .with(keyspaces[from % 2].add(account_key(from), -amount))
            .with(keyspaces[to % 2].add(account_key(to), amount))
            .atomic()
            .once(RequestId::new());
        let began = wall();
        while let Err(error) = batch.clone().await {
            assert!(wall() < began.after(PATIENCE), "a transfer keeps failing: {error}");
            progress.repeated.fetch_add(1, Ordering::Relaxed);
            pace.tick().await;
        }
        transfers.push(Transfer { from, to, amount, began, acknowledged: wall() });
        progress.acknowledged.fetch_add(1, Ordering::Relaxed);
    }
    (caller, transfers)
}

fn account_key(account: usize) -> String {
    format!("account/{account}")
}

fn count_key(caller: usize) -> String {
    format!("count/{caller}")
}
