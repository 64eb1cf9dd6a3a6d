//! The topology changes under load: nodes join and leave, a lost one is replaced, a datacenter comes and goes.
//!
//! 1. Every key is written. A closed loop finds the highest rate, and the load runs at a share of it.
//! 2. Each change is made with the commands of an operator. `cost.rs` prints its time and bytes.
//! 3. In the end every key is read from all replicas. A put that was lost is an error.

mod cost;
mod watch;

use std::time::Duration;

use atoll_client::{Client, Level};
use clap::{Args, Subcommand};
use rig::{DevCluster, Failure, NODE_MEMORY, Node, pause};
use serde_json::Value;

use crate::healed::apart;
use crate::load::Load;
use crate::records::{Records, Shape};
use cost::Cost;
use watch::Watch;

/// The nodes that join three others, with their racks.
const NEWCOMERS: [(&str, &str); 3] = [("eu-4", "a"), ("eu-5", "b"), ("eu-6", "c")];

/// Nodes drop what they gave away after ten seconds, and compact. That is neither a move nor rest.
const AFTERMATH: Duration = Duration::from_secs(30);

/// The first seconds of the load are compared with nothing.
const WARM_UP: Duration = Duration::from_secs(10);

/// How long a killed node is away: longer than a partition stays joint without it.
const AWAY: Duration = Duration::from_secs(8);

/// A change of the topology, and the load beside it.
#[derive(Clone, Debug, Args)]
pub(crate) struct Changing {
    #[command(subcommand)]
    change: Change,
    /// Records that are written before
    #[arg(long, global = true, default_value_t = 1_000_000)]
    records: u64,
    /// Puts of 100 requests; the others are gets
    #[arg(long, global = true, default_value_t = 10)]
    puts_percent: u64,
    /// Rate of the load, in percent of what a closed loop reaches
    #[arg(long, global = true, default_value_t = 25)]
    load_percent: u64,
    /// Seconds of load at rest, with which the changes are compared
    #[arg(long, global = true, default_value_t = 50)]
    rest: u64,
}

#[derive(Clone, Copy, Debug, Subcommand)]
enum Change {
    /// Three nodes become six, and three again
    Resize {
        /// Repetitions
        #[arg(long, default_value_t = 3)]
        runs: u32,
    },
    /// The same once, with a node killed in each stage of the moves
    ResizeWithKills,
    /// One node of three is lost permanently, and a new one takes its place
    Replace,
    /// A third datacenter is added to two, and removed again
    Datacenter,
}

/// A cluster under load.
struct Run<'a> {
    cluster: &'a DevCluster,
    admin: Client,
    records: Records,
    load: Load,
    watch: Watch,
    rest: Duration,
}

impl Changing {
    /// The file that the cluster is founded with.
    pub(crate) fn topology(&self) -> &'static str {
        match self.change {
            Change::Datacenter => "topology/three-dcs.toml",
            _ => "topology/single-dc.toml",
        }
    }

    /// Fills `cluster`, changes it under load, and checks it.
    pub(crate) async fn run(
        &self,
        cluster: &DevCluster,
        value_bytes: usize,
    ) -> Result<(), Failure> {
        cluster.configure("storage", NODE_MEMORY).await?;
        if matches!(self.change, Change::Datacenter) {
            cluster.command(&["topology", "remove-dc", "ap"]).await?;
            cluster.control("stop", "ap").await?;
        }
        let gets_percent = 100_u64.saturating_sub(self.puts_percent);
        let shape =
            Shape { value_bytes, keys: self.records, gets_percent, level: Level::LocalQuorum };
        let records = Records::new(&cluster.client_in("eu").await?, shape);
        records.fill().await?;
        // The best of several: right after the fill nodes still compact.
        let mut highest = 0;
        for _ in 0..4 {
            highest = highest.max(records.closed_loop_rate(Duration::from_secs(5)).await?);
        }
        let rate = (highest * self.load_percent / 100).max(1);
        println!("a closed loop reaches {highest} requests/s; the load has {rate}");
        let (admin, load) = (cluster.admin().await?, Load::start(records.clone(), rate));
        let (watch, rest) = (Watch::start(admin.clone()), Duration::from_secs(self.rest));
        let run = Run { cluster, admin, records, load, watch, rest };
        run.phase("warm-up", WARM_UP).await;
        match self.change {
            Change::Resize { runs } => {
                for _ in 0..runs {
                    run.resize(async || Ok(())).await?;
                }
            }
            Change::ResizeWithKills => run.resize(async || run.kill_in_each_stage().await).await?,
            Change::Replace => run.replace().await?,
            Change::Datacenter => run.datacenter().await?,
        }
        run.load.stop().await;
        run.load.report("at rest");
        if matches!(self.change, Change::Replace) {
            // Before anything is read: that would repair it.
            let apart = apart(&run.admin, &run.records.keys()).await?;
            println!("{apart} keys are not the same on all replicas");
        }
        println!("all {} keys have their last acknowledged put", run.records.check_all().await?);
        Ok(())
    }
}

impl Run<'_> {
    /// Three nodes join and leave. `trouble` happens on each way.
    async fn resize(&self, trouble: impl AsyncFn() -> Result<(), Failure>) -> Result<(), Failure> {
        // Half of three replicas of everything.
        let minimum = self.records.bytes() * 3 / 2;
        // They have no addresses yet, and a plan dials none.
        let addition = |((node, rack), port)| format!("--add=eu/{rack}/{node}=127.0.0.1:{port}");
        let additions: Vec<String> = NEWCOMERS.into_iter().zip(1..).map(addition).collect();
        let plan = self.plan(&additions).await?;
        self.topology(&["pause"]).await?;
        for (node, _) in NEWCOMERS {
            self.cluster.control("add", node).await?;
            self.cluster.edit_config(node, "storage", NODE_MEMORY)?;
            self.cluster.control("kill", node).await?;
            self.cluster.control("start", node).await?;
        }
        self.cluster.wait_until_up().await?;
        self.load.phase("");
        let cost = Cost::begin(plan, &self.admin, &self.watch).await?;
        self.topology(&["resume"]).await?;
        self.wait_for_moves(&trouble).await?;
        self.finish(("joining", minimum), cost).await?;
        self.phase("dropping", AFTERMATH).await;
        self.phase("at rest", self.rest).await;

        let drains = NEWCOMERS.map(|(node, _)| format!("--weigh={node}=0"));
        let cost = self.apply(&drains).await?;
        self.wait_for_moves(&trouble).await?;
        self.finish(("leaving", minimum), cost).await?;
        let [joining, leaving, moving, rest] =
            [&["joining"][..], &["leaving"], &["joining", "leaving"], &["at rest"]]
                .map(|names| self.load.last_median_p99(names));
        println!(
            "p99 while data moves: {moving:.2} ms, {:.2} x that of six nodes at rest (joining {:.2} x, leaving {:.2} x)",
            moving / rest,
            joining / rest,
            leaving / rest
        );
        for (node, _) in NEWCOMERS {
            self.cluster.control("remove", node).await?;
        }
        self.load.phase("removal");
        Ok(())
    }

    /// Kills a newcomer or leaver while it copies, an owner while partitions are joint, and the mover once some have settled.
    async fn kill_in_each_stage(&self) -> Result<(), Failure> {
        pause(Duration::from_secs(1)).await;
        self.kill("eu-4").await?;
        self.watch.until(|seen| seen.joint > 0 || seen.moving == 0).await?;
        self.kill("eu-2").await?;
        let before = self.watch.seen().moving;
        self.watch.until(|seen| seen.moving < before.max(1)).await?;
        self.kill("eu-1").await
    }

    async fn kill(&self, node: &str) -> Result<(), Failure> {
        let seen = self.watch.seen();
        println!("{node} is killed: {} partitions move, {} are joint", seen.moving, seen.joint);
        self.cluster.control("kill", node).await?;
        pause(AWAY).await;
        self.cluster.control("start", node).await?;
        self.cluster.wait_until_up().await
    }

    async fn replace(&self) -> Result<(), Failure> {
        // `atoll dev` makes the files of the new machine; the cluster forgets it again before it gets data.
        self.topology(&["pause"]).await?;
        self.cluster.control("add", "eu-4").await?;
        self.topology(&["remove", "eu-4"]).await?;
        self.topology(&["resume"]).await?;
        self.cluster.edit_config("eu-4", "storage", NODE_MEMORY)?;
        self.cluster.make_new("eu-4").await?;
        let nodes = self.cluster.nodes()?;
        let new = nodes.iter().find(|node| node.id == "eu-4").ok_or("there is no eu-4")?;
        self.load.phase("");
        self.phase("at rest", self.rest).await;
        self.cluster.control("kill", "eu-1").await?;
        self.phase("lost", AWAY).await;
        let cost = Cost::begin(Value::Null, &self.admin, &self.watch).await?;
        let replace = ["replace", "eu-1", &place(new), &new.address, "--lost"];
        tokio::try_join!(self.topology(&replace), self.cluster.control("start", "eu-4"))?;
        self.finish(("replacing", self.records.bytes()), cost).await
    }

    async fn datacenter(&self) -> Result<(), Failure> {
        self.phase("at rest", self.rest).await;
        let mut changes = vec!["--add-dc=ap".to_owned(), "--factor=default:ap=3".to_owned()];
        for node in self.cluster.nodes()?.iter().filter(|node| node.dc == "ap") {
            self.cluster.make_new(&node.id).await?;
            changes.push(format!("--add={}={}", place(node), node.address));
        }
        let cost = self.apply(&changes).await?;
        self.cluster.control("start", "ap").await?;
        self.topology(&["show", "--wait"]).await?;
        self.finish(("adding", self.records.bytes() * 3), cost).await?;
        let in_new = self.records.through(&self.cluster.client_in("ap").await?);
        println!("the new datacenter answers {} gets alone", in_new.check_sample().await?);
        self.load.phase("three");
        self.topology(&["remove-dc", "ap"]).await?;
        self.load.phase("removing");
        self.cluster.control("stop", "ap").await?;
        self.phase("after", AFTERMATH).await;
        Ok(())
    }

    async fn wait_for_moves(
        &self,
        trouble: &impl AsyncFn() -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.watch.until(|seen| seen.moving > 0).await?;
        trouble().await?;
        self.watch.until(|seen| seen.moving == 0).await
    }

    /// Ends the phase of a change, and prints what it has cost.
    async fn finish(&self, change: (&'static str, u64), cost: Cost) -> Result<(), Failure> {
        self.load.phase(change.0);
        cost.report(change, &self.admin, &self.watch).await
    }

    async fn phase(&self, name: &'static str, duration: Duration) {
        pause(duration).await;
        self.load.phase(name);
    }

    async fn apply(&self, changes: &[String]) -> Result<Cost, Failure> {
        let plan = self.plan(&[changes, &["--apply".to_owned()]].concat()).await?;
        Cost::begin(plan, &self.admin, &self.watch).await
    }

    async fn plan(&self, changes: &[String]) -> Result<Value, Failure> {
        let words: Vec<&str> = changes.iter().map(String::as_str).collect();
        self.topology(&[&["plan"], &words[..]].concat()).await
    }

    async fn topology(&self, words: &[&str]) -> Result<Value, Failure> {
        self.cluster.command(&[&["topology"], words].concat()).await
    }
}

/// `DC/RACK/NODE`.
fn place(node: &Node) -> String {
    format!("{}/{}/{}", node.dc, node.rack, node.id)
}
