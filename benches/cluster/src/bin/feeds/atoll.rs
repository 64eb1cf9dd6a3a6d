//! Three Atoll nodes, with writers and consumers that use the SDK.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use atoll_client::{Context, Feed, Keyspace, Level};
use bytes::Bytes;
use rig::{CpuTime, DevCluster, Failure, NODE_MEMORY, Wan, key, one_datacenter, pause};
use tokio::task::JoinSet;

use crate::measure::{Consumer, Store, Writer, stamped};

pub(crate) const IDLE_WATCHES: u64 = 1_000;

/// The time for startup work to end before CPU time is measured.
const SETTLE: Duration = Duration::from_secs(2);

pub(crate) struct Atoll {
    cluster: DevCluster,
    written: Keyspace,
    /// The same keyspace over other connections.
    followed: Keyspace,
}

pub(crate) struct SdkWriter {
    keyspace: Keyspace,
    contexts: BTreeMap<u64, Context>,
}

impl Atoll {
    pub(crate) async fn start(atoll: &Path, dir: &Path) -> Result<Self, Failure> {
        let topology = dir.with_extension("toml");
        std::fs::write(&topology, one_datacenter(3))?;
        let cluster = DevCluster::start(atoll, (&topology, Wan::None), dir).await?;
        cluster.configure("storage", NODE_MEMORY).await?;
        let written = cluster.client().await?.keyspace("default");
        let followed = cluster.client().await?.keyspace("default");
        Ok(Self { cluster, written, followed })
    }

    pub(crate) async fn stop(mut self) -> Result<(), Failure> {
        self.cluster.stop().await
    }

    /// The CPU time that watches of unchanged keys add to the nodes, in percent of a core.
    pub(crate) async fn idle_cost(&self, duration: Duration) -> Result<f64, Failure> {
        let without = self.cpu_percent(duration / 3).await?;
        let mut watches = JoinSet::<Result<(), Failure>>::new();
        for number in 0..IDLE_WATCHES {
            let mut feed = self.followed.watch(key(number));
            feed.next_page().await?;
            watches.spawn(async move {
                while feed.next_page().await?.states().is_empty() {}
                Ok(())
            });
        }
        let with = self.cpu_percent(duration).await?;
        if let Some(ended) = watches.try_join_next() {
            return Err(format!("an idle watch has ended: {ended:?}").into());
        }
        println!("idle nodes: {without:.2}% of a core without watches, {with:.2}% with them");
        Ok(with - without)
    }

    async fn cpu_percent(&self, duration: Duration) -> Result<f64, Failure> {
        let pids = self.cluster.pids()?;
        pause(SETTLE).await;
        let began = Instant::now();
        let before = CpuTime::of(&pids)?;
        pause(duration).await;
        Ok(100.0 * CpuTime::of(&pids)?.micros_since(&before) / began.elapsed().as_micros() as f64)
    }
}

impl Store for Atoll {
    type Writer = SdkWriter;

    fn writer(&self) -> SdkWriter {
        SdkWriter { keyspace: self.written.clone(), contexts: BTreeMap::new() }
    }

    async fn follow(&self) -> Result<impl Consumer, Failure> {
        let mut feed = self.followed.changes();
        feed.next_page().await?;
        Ok(feed)
    }
}

impl Writer for SdkWriter {
    async fn put(&mut self, number: u64) -> Result<(), Failure> {
        let mut put = self
            .keyspace
            .put(key(number), stamped(number))
            .level(Level::Quorum)
            .deadline(Duration::from_secs(10));
        if let Some(context) = self.contexts.get(&number) {
            put = put.after(context);
        }
        self.contexts.insert(number, put.await?.context().clone());
        Ok(())
    }
}

impl Consumer for Feed {
    async fn next(&mut self) -> Result<(Vec<Bytes>, bool), Failure> {
        let page = self.next_page().await?;
        let values = page.states().iter().flat_map(|state| state.versions().values());
        Ok((values.map(|value| value.bytes().clone()).collect(), page.mark().is_some()))
    }
}
