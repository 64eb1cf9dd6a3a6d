//! The arguments of a run, and the clusters that it measures.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::ValueEnum;
use rig::{DevCluster, Failure, Load, NODE_MEMORY};

/// The node that [`RunArguments::on_one_node`] starts.
pub(crate) const NODE: &str = "eu-1";

/// Requests in flight in a closed loop, unless a case needs more.
pub(crate) const IN_FLIGHT: usize = 64;

#[derive(Debug, clap::Args)]
pub(crate) struct RunArguments {
    /// What to measure [default: memory and idle]
    #[arg(value_enum)]
    pub(crate) cases: Vec<Case>,
    /// The binary
    #[arg(long, default_value = "target/release/atoll")]
    pub(crate) atoll: PathBuf,
    /// Folder of the clusters; must not exist
    #[arg(long, default_value = "costs-clusters")]
    pub(crate) dir: PathBuf,
    /// Seconds of each measurement of `growth`, `cores` and `cold`
    #[arg(long, default_value_t = 8)]
    pub(crate) seconds: u64,
    /// Rounds of `cores` and `cold`
    #[arg(long, default_value_t = 3)]
    pub(crate) rounds: usize,
    /// Value size in bytes
    #[arg(long, default_value_t = 1_024)]
    pub(crate) value_bytes: usize,
    /// Records of `memory`, `growth` and `cold`
    #[arg(long, default_value_t = 1_000_000)]
    pub(crate) records: u64,
    /// Clients of `idle`
    #[arg(long, default_value_t = 1_000)]
    pub(crate) clients: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Case {
    /// Memory of a node with a million records
    Memory,
    /// Memory of a node per idle client
    Idle,
    /// Memory, compaction, latencies and time to open as a node grows; only if it is named
    Growth,
    /// Rates of a node with 1 to 16 slow cores; needs root, and runs only if it is named
    Cores,
    /// Rates of a node whose values are not in the page cache; only if it is named
    Cold,
}

impl RunArguments {
    /// The duration of one measurement.
    pub(crate) fn duration(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    /// A load at ONE on the first `keys` records, without an operation or a rate.
    pub(crate) fn load(&self, cluster: &DevCluster, keys: u64) -> Load {
        cluster
            .load()
            .with(&format!("--level ONE --keys {keys} --value fixed:{}", self.value_bytes))
    }

    /// Creates an `lww` keyspace with `keys` records, and returns a load on it. Its puts replace a value without a context, so
    /// `loadgen` reads nothing first.
    pub(crate) async fn overwriting_load(
        &self,
        cluster: &DevCluster,
        keys: u64,
    ) -> Result<Load, Failure> {
        cluster.command(&["keyspace", "create", "latest", "--kind", "lww"]).await?;
        let keyspace = cluster.client().await?.keyspace("latest");
        rig::fill(&keyspace, 0..keys, self.value_bytes, IN_FLIGHT).await?;
        Ok(self.load(cluster, keys).with("--keyspace latest --blind"))
    }

    /// Starts a cluster under `name` with these settings of `[storage]`.
    pub(crate) async fn start(
        &self,
        name: &str,
        topology: String,
        settings: &str,
    ) -> Result<DevCluster, Failure> {
        let file = self.dir.join(format!("{name}.toml"));
        std::fs::write(&file, topology)?;
        let cluster = DevCluster::start(&self.atoll, &file, &self.folder(name)).await?;
        cluster.configure("storage", settings).await?;
        Ok(cluster)
    }

    /// Runs `case` on a cluster of [`NODE`] alone, with `periodic` durability and the memory of an ordinary node. Ends the cluster
    /// after a failure, too.
    pub(crate) async fn on_one_node(
        &self,
        name: &str,
        case: impl AsyncFnOnce(&Self, &DevCluster) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let settings = format!("durability = \"periodic\"\n{NODE_MEMORY}");
        let cluster = self.start(name, rig::one_datacenter(1), &settings).await?;
        let measured = case(self, &cluster).await;
        self.end(name, cluster).await?;
        measured
    }

    /// Ends a cluster and removes its folder.
    pub(crate) async fn end(&self, name: &str, mut cluster: DevCluster) -> Result<(), Failure> {
        cluster.stop().await?;
        std::fs::remove_dir_all(self.folder(name))?;
        Ok(())
    }

    /// The folder of [`NODE`] in a cluster.
    pub(crate) fn node_folder(&self, name: &str) -> PathBuf {
        self.folder(name).join("nodes").join(NODE)
    }

    pub(crate) fn folder(&self, name: &str) -> PathBuf {
        Path::new(&self.dir).join(name)
    }
}
