//! Serial keyspaces beside plain puts and etcd's compare-and-swap, and their latency across regions.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_client::{Keyspace, Level, Version};
use rig::{Asked, Asker, DevCluster, Failure, Loop, Wan};

use crate::Arguments;
use crate::atoll::Atoll;
use crate::compare::{Service, measure};
use crate::etcd::EtcdCluster;
use crate::report::{self, Targets};
use crate::rpc::Connection;

/// Three regions of three nodes.
const REGIONS: &str = include_str!("../../../../topology/three-dcs.toml");

/// The round trip from `eu` to `us` in [`REGIONS`], which together are a majority.
const MAJORITY_RTT: Duration = Duration::from_millis(80);

/// The key that all clients add to.
const COUNTER: &str = "counter";

/// The number of the next cold key.
static NEXT_COLD: AtomicU64 = AtomicU64::new(0);

/// A client of a store with conditional writes.
#[derive(Clone)]
enum Store {
    Atoll(Keyspace),
    Etcd(Connection),
}

/// Overwrites its own keys, on the condition that each has the version of its last write.
struct Warm {
    store: Store,
    versions: BTreeMap<u64, u64>,
}

/// Creates a new key with each request, on the condition that it is absent.
struct Cold(Store);

/// Adds 1 to the shared counter.
struct Adder {
    keyspace: Keyspace,
    acknowledged: i64,
}

/// Measures the rates of three nodes.
pub(crate) async fn compare(arguments: &Arguments, etcd: &mut EtcdCluster) -> Result<(), Failure> {
    let (lap, mut atoll) =
        (lap(arguments), Atoll::start(arguments, (&arguments.atoll, "atoll"), 3).await?);
    let (keyspace, our_pids, their_pids) =
        (create(&atoll.cluster).await?, atoll.pids()?, etcd.pids()?);
    let (_, connections) = &etcd.prepare(&lap, arguments).await?[0];
    let theirs =
        Vec::from_iter(connections.iter().map(|asker| Store::Etcd(asker.connection.clone())));
    let ours = vec![Store::Atoll(keyspace.clone()); theirs.len()];
    let (_, puts) = &mut atoll.prepare(&lap, arguments).await?[0];
    let (mut warm, mut etcd_warm) = (warm_up(&lap, &ours).await?, warm_up(&lap, &theirs).await?);
    let [mut cold, mut etcd_cold] =
        [ours, theirs].map(|stores| Vec::from_iter(stores.into_iter().map(Cold)));
    let mut adders = Vec::from_iter(
        (0..lap.askers).map(|_| Adder { keyspace: keyspace.clone(), acknowledged: 0 }),
    );

    let (ours, theirs) = ((&our_pids[..], &their_pids[..]), (&their_pids[..], &our_pids[..]));
    let mut rounds: [Vec<_>; 6] = Default::default();
    for _ in 0..arguments.rounds {
        let round = [
            measure(&lap, puts, ours).await?,
            measure(&lap, &mut warm, ours).await?,
            measure(&lap, &mut etcd_warm, theirs).await?,
            measure(&lap, &mut cold, ours).await?,
            measure(&lap, &mut etcd_cold, theirs).await?,
            measure(&lap, &mut adders, ours).await?,
        ];
        rounds.iter_mut().zip(round).for_each(|(rounds, measured)| rounds.push(measured));
    }
    let [puts, warm, etcd_warm, cold, etcd_cold, adds] = &rounds;
    report::print_header();
    for (name, ours, rival, theirs, target) in [
        ("warm if-version", warm, ("put QUORUM", Atoll::NAME), puts, 0.85),
        ("warm if-version", warm, ("compare-and-swap", EtcdCluster::NAME), etcd_warm, 2.0),
        ("cold if-absent", cold, ("create if absent", EtcdCluster::NAME), etcd_cold, 1.0),
        ("add to one key", adds, ("put QUORUM", Atoll::NAME), puts, 0.5),
    ] {
        report::print_rounds((name, Atoll::NAME), ours);
        report::print_rounds(rival, theirs);
        report::print_ratios(ours, theirs, Targets { rate_min: Some(target), ..Targets::NONE });
    }
    let acknowledged: i64 = adders.iter().map(|adder| adder.acknowledged).sum();
    let sum = keyspace.add(COUNTER, 0).await?.sum();
    println!("{acknowledged} additions acknowledged; the counter is {sum}");
    atoll.stop().await?;
    if sum == acknowledged { Ok(()) } else { Err("the sum is not exact".into()) }
}

/// Measures the latency of one client, with emulated round trips between regions.
pub(crate) async fn across_regions(arguments: &Arguments) -> Result<(), Failure> {
    let (topology, dir) = (arguments.dir.join("regions.toml"), arguments.dir.join("regions"));
    std::fs::write(&topology, REGIONS)?;
    let mut cluster = DevCluster::start(&arguments.atoll, (&topology, Wan::Emulated), &dir).await?;
    let (store, lap) =
        (Store::Atoll(create(&cluster).await?), Loop { askers: 1, keys: 10, ..lap(arguments) });
    let cold = lap.run(&mut vec![Cold(store.clone())]).await?;
    let warm = lap.run(&mut warm_up(&lap, &[store]).await?).await?;
    println!(
        "\nthree regions, in round trips of {MAJORITY_RTT:?} to the majority; the target for warm keys is 1.15"
    );
    for (name, run) in [("warm if-version", warm), ("cold if-absent", cold)] {
        let [p50, p99] = [0.5, 0.99].map(|quantile| {
            run.micros.value_at_quantile(quantile) as f64 / MAJORITY_RTT.as_micros() as f64
        });
        println!("{name:<18} p50 {p50:.2}, p99 {p99:.2}, {} errors", run.errors);
    }
    cluster.stop().await
}

fn lap(arguments: &Arguments) -> Loop {
    Loop {
        asked: Asked::Put,
        level: Level::Quorum,
        askers: arguments.under_way,
        keys: arguments.keys,
        value_bytes: arguments.value_bytes,
        span: Duration::from_secs(arguments.seconds),
    }
}

async fn create(cluster: &DevCluster) -> Result<Keyspace, Failure> {
    cluster.command(&["keyspace", "create", "serial", "--conflict", "serial"]).await?;
    Ok(cluster.client_in("eu").await?.keyspace("serial"))
}

/// Writes every key once.
async fn warm_up(lap: &Loop, stores: &[Store]) -> Result<Vec<Warm>, Failure> {
    let mut askers = Vec::from_iter(
        stores.iter().map(|store| Warm { store: store.clone(), versions: BTreeMap::new() }),
    );
    lap.fill(&mut askers).await?;
    Ok(askers)
}

impl Store {
    /// Writes `key` if it has this `version`, or is absent for `None`. Returns the new version.
    async fn swap(
        &mut self,
        key: String,
        version: Option<u64>,
        value: Vec<u8>,
    ) -> Result<u64, Failure> {
        match self {
            Self::Atoll(keyspace) => {
                let written = keyspace.put(key, value).if_version(version.map(Version)).await?;
                Ok(written.version().ok_or("the write has no version")?.0)
            }
            Self::Etcd(connection) => {
                let revision = version.unwrap_or(0).try_into()?;
                Ok(connection.compare_and_swap(key, revision, value).await?.try_into()?)
            }
        }
    }
}

impl Asker for Warm {
    async fn ask(&mut self, lap: &Loop, number: u64) -> Result<(), Failure> {
        let last = self.versions.get(&number).copied();
        let version = self.store.swap(format!("warm{number:08}"), last, lap.value(number)).await?;
        self.versions.insert(number, version);
        Ok(())
    }
}

impl Asker for Cold {
    async fn ask(&mut self, lap: &Loop, _: u64) -> Result<(), Failure> {
        let number = NEXT_COLD.fetch_add(1, Ordering::Relaxed);
        self.0.swap(format!("cold{number:08}"), None, lap.value(number)).await.map(drop)
    }
}

impl Asker for Adder {
    async fn ask(&mut self, _: &Loop, _: u64) -> Result<(), Failure> {
        self.keyspace.add(COUNTER, 1).await?;
        self.acknowledged += 1;
        Ok(())
    }
}
