//! `cargo xtask upgrade-test`: an upgrade of real nodes from release 0.1.4, its rollback and its finalization, under load.
//!
//! 1. Three old nodes start. The workloads, the old `loadgen` and a follower run until the end, and no data directory is emptied.
//! 2. The nodes are upgraded one at a time, and a fourth one joins. Both builds use a backup repository with a change log.
//! 3. All four are rolled back, and then upgraded again. The topology changes whenever the builds are mixed.
//! 4. Finalization is refused until the last node is upgraded, and indexes and patches until then. Afterwards, data moves by the new rules.
//! 5. The old command line, `loadgen` and backup program work with the finalized cluster, and an old node is refused.
//!
//! If both builds have the same cluster version, finalizing changes nothing, and an old node must still run.
//!
//! The workloads have no grants, so their keyspaces and Redis databases must stay open.
//! Every acknowledged write is verified after each step. If the test fails, its directory is kept.

mod backups;
mod commands;
mod counters;
mod follower;
mod indexes;
mod transactions;
mod finalization;
mod loadgen;
mod writer;
mod workloads;
mod history;
mod cluster;

use std::fs;
use std::path::PathBuf;

use futures_util::future::{join_all, try_join_all};

use crate::programs::Programs;
use crate::{Result, release};
use cluster::{Build, Cluster, FOUNDERS, Nodes};
use follower::Follower;
use loadgen::Loadgen;
use workloads::{SETUP, WORKLOADS};
use writer::Writer;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Commit to build, cache and upgrade from [default: the last release]
    #[arg(long, value_name = "COMMIT", conflicts_with = "old")]
    from: Option<String>,
    /// Directory with the old atoll and loadgen, instead of building them
    #[arg(long, value_name = "DIR")]
    old: Option<PathBuf>,
    /// Directory with the new atoll and loadgen [default: this build]
    #[arg(long, value_name = "DIR")]
    new: Option<PathBuf>,
}

struct Upgrade<'a> {
    cluster: &'a Cluster,
    writers: &'a [Writer<'a>],
    loadgen: Loadgen,
    nodes: Nodes,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let new = Programs::find(args.new)?;
    let old = args.old.map_or_else(|| release::build(args.from.as_deref()), Ok)?;
    let old = Programs::find(Some(old))?;
    let home = tempfile::Builder::new().prefix("atoll-upgrade-").tempdir()?.keep();
    eprintln!("logs and data are in {}", home.display());
    let cluster = Cluster::create(home, old, new).await?;
    let mut nodes = Nodes::default();
    for node in 0..FOUNDERS {
        nodes.start(&cluster, node, Build::Old).await?;
    }
    cluster.healthy().await;
    finalization::check_founded(&cluster).await?;
    for command in SETUP {
        cluster.atoll(Build::Old, command).await?;
    }
    transactions::create(&cluster).await?;
    indexes::create_values(&cluster).await?;
    cluster.atoll(Build::Old, "keyspace create load").await?;
    let loadgen = Loadgen::start(&cluster, "load")?;
    let writers: Vec<_> =
        WORKLOADS.iter().map(|workload| Writer::new(&cluster, workload)).collect();
    let mut upgrade = Upgrade { cluster: &cluster, writers: &writers, loadgen, nodes };
    tokio::select! {
        result = upgrade.run() => result?,
        _ = join_all(writers.iter().map(Writer::run)) => unreachable!("writers never end"),
    }
    for writer in &writers {
        eprintln!("{}", writer.summary().await);
    }
    upgrade.loadgen.finish(&cluster).await?;
    for node in 0..=FOUNDERS {
        upgrade.nodes.stop(node).await?;
    }
    eprintln!("no acknowledged write was lost");
    Ok(fs::remove_dir_all(&cluster.home)?)
}

impl Upgrade<'_> {
    async fn run(&mut self) -> Result<()> {
        let cluster = self.cluster;
        join_all(self.writers.iter().map(Writer::progress)).await;
        counters::create(cluster).await?;
        commands::check(cluster, "old").await?;
        self.verify("all nodes are old").await?;
        let mut follower = Follower::start(cluster).await?;
        self.upgrade().await?;
        self.roll_back().await?;
        follower.upgrade(cluster).await?;
        self.upgrade_again().await?;
        let id = transactions::new_id()?;
        transactions::repeat(cluster, &id).await?;
        indexes::check_refused(cluster).await?;
        finalization::finalize(cluster).await?;
        indexes::check_working(cluster).await?;
        transactions::repeat(cluster, &id).await?;
        self.verify("the upgrade is finalized").await?;
        self.move_data(Build::Old, &format!("topology weigh n{FOUNDERS} 2")).await?;
        indexes::check_working(cluster).await?;
        self.run_old_clients().await?;
        if finalization::is_needed() {
            finalization::check_old_node_is_refused(cluster, &mut self.nodes, 2).await?;
        } else {
            self.restart(2, Build::Old).await?;
        }
        self.restart(2, Build::New).await?;
        follower.finish(cluster).await?;
        counters::finish(cluster).await
    }

    /// The joining node receives data from both builds, and sends it back to both.
    async fn upgrade(&mut self) -> Result<()> {
        let cluster = self.cluster;
        self.restart(0, Build::New).await?;
        commands::check(cluster, "n0").await?;
        indexes::check_refused(cluster).await?;
        finalization::check_blocked(cluster, &["n1", "n2"]).await?;
        self.nodes.start(cluster, FOUNDERS, Build::New).await?;
        let add = format!("topology add eu/r{FOUNDERS}/n{FOUNDERS} {}", cluster.address(FOUNDERS));
        self.move_data(Build::New, &add).await?;
        self.restart(1, Build::New).await?;
        commands::check(cluster, "n1").await?;
        self.move_data(Build::Old, &format!("topology drain n{FOUNDERS}")).await?;
        self.restart(2, Build::New).await?;
        commands::check(cluster, "n2").await?;
        backups::check(cluster, "upgraded", [Build::New, Build::Old]).await?;
        finalization::check_ready(cluster).await
    }

    /// The old build also gets the log of a crashed node, and a directory that the new build has created.
    async fn roll_back(&mut self) -> Result<()> {
        let cluster = self.cluster;
        self.nodes.kill(0)?;
        self.restart(0, Build::Old).await?;
        // Its peers have seen it with the new build.
        finalization::check_blocked(cluster, &["n0"]).await?;
        self.move_data(Build::New, &format!("topology weigh n{FOUNDERS} 1")).await?;
        self.restart(1, Build::Old).await?;
        cluster.atoll(Build::New, "password create rollback").await?;
        cluster.atoll(Build::New, "client limit rollback 100").await?;
        self.restart(FOUNDERS, Build::Old).await?;
        self.restart(2, Build::Old).await?;
        commands::check(cluster, "rolled-back").await
    }

    async fn upgrade_again(&mut self) -> Result<()> {
        let cluster = self.cluster;
        self.restart(2, Build::New).await?;
        cluster.atoll(Build::Old, "password revoke rollback").await?;
        self.restart(1, Build::New).await?;
        self.move_data(Build::New, "topology factor default eu=4").await?;
        self.restart(0, Build::New).await?;
        // All voters are new, and only the node that joined is old.
        finalization::check_blocked(cluster, &[&format!("n{FOUNDERS}")]).await?;
        self.restart(FOUNDERS, Build::New).await?;
        finalization::check_ready(cluster).await
    }

    /// The first `loadgen` has stayed connected through the finalization. The second one has never seen the old version.
    async fn run_old_clients(&mut self) -> Result<()> {
        let cluster = self.cluster;
        self.loadgen.finish(cluster).await?;
        finalization::create_with_grant(cluster, "load-finalized").await?;
        self.loadgen = Loadgen::start(cluster, "load-finalized")?;
        commands::check(cluster, "finalized").await?;
        backups::check(cluster, "finalized", [Build::Old, Build::New]).await?;
        self.verify("the old clients work with the finalized cluster").await
    }

    async fn restart(&mut self, node: usize, build: Build) -> Result<()> {
        let id = transactions::new_id()?;
        transactions::repeat(self.cluster, &id).await?;
        self.nodes.stop(node).await?;
        // The node misses writes, so it receives hints.
        join_all(self.writers.iter().map(Writer::progress)).await;
        self.nodes.start(self.cluster, node, build).await?;
        self.verify(&format!("n{node} is restarted ({build:?})")).await?;
        transactions::repeat(self.cluster, &id).await
    }

    async fn move_data(&self, build: Build, command: &str) -> Result<()> {
        self.cluster.atoll(build, command).await?;
        self.cluster.atoll(build, "topology show --wait").await?;
        self.verify(command).await
    }

    async fn verify(&self, stage: &str) -> Result<()> {
        self.cluster.healthy().await;
        let writers = try_join_all(self.writers.iter().map(Writer::verify));
        tokio::join!(writers, self.loadgen.progress()).0?;
        counters::verify(self.cluster).await?;
        transactions::verify(self.cluster).await?;
        eprintln!("verified: {stage}");
        Ok(())
    }
}
