//! A consumer of `atoll changes` keeps a SQLite copy through kills of itself and of nodes, a join and an emptied disk.

use std::cell::Cell;
use std::os::unix::process::CommandExt;
use std::process::Command;

use atoll_client::{Error, Keyspace};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;

use super::{THREE_NODES, healthy, join};
use crate::harness::{Cli, DevCluster, Process, ROOT, Seats, is_available, shell, until};

/// The writes after each fault, at least.
const WRITES_PER_STEP: usize = 60;

/// The script and its `atoll changes`. Dropping it kills both with SIGKILL.
struct Consumer(Process);

impl Consumer {
    fn start(cluster: &DevCluster) -> Self {
        Self(
            Process::spawn(
                script(cluster, "follow").process_group(0),
                &cluster.dir().join("consumer.log"),
            )
            .unwrap(),
        )
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        let group = Pid::from_raw(self.0.pid().cast_signed()).unwrap();
        // It fails only if both have already exited.
        let _ = kill_process_group(group, Signal::KILL);
    }
}

/// Writes until it is stopped. Each key is written only for a short time, so that later writes do not hide a missed one.
struct Writer {
    keyspace: Keyspace,
    acknowledged: Cell<usize>,
    is_stopped: Cell<bool>,
}

impl Writer {
    async fn run(&self) {
        while !self.is_stopped.get() {
            let number = self.acknowledged.get();
            until("a write succeeds", async || {
                self.write(number).await.map_err(|error| error.to_string())
            })
            .await;
            self.acknowledged.set(number + 1);
        }
    }

    /// Creates a key, or changes one that is about one step old.
    async fn write(&self, number: usize) -> Result<(), Error> {
        let earlier = format!("key-{}", number.saturating_sub(WRITES_PER_STEP + 1));
        let value = format!("value-{number}");
        match number % 6 {
            1 => self.keyspace.delete(earlier).await.map(drop),
            3 => self.keyspace.set(earlier, value).await.map(drop),
            5 => self.keyspace.put(earlier, value).await.map(drop),
            _ => self.keyspace.put(format!("key-{number}"), value).await.map(drop),
        }
    }

    /// Waits for more writes, and returns the line that a consumer prints for the last new key.
    async fn step(&self) -> String {
        let goal = (self.acknowledged.get() + WRITES_PER_STEP).next_multiple_of(2);
        until("writes continue", async || {
            (self.acknowledged.get() > goal).then_some(()).ok_or(format!("fewer than {goal}"))
        })
        .await;
        format!("key-{goal} applied")
    }
}

fn script(cluster: &DevCluster, arguments: &str) -> Command {
    let mut command: Command = shell(&format!(
        "exec python3 '{ROOT}/tests/cluster/consumers/sqlite_copy.py' copy.db {arguments}"
    ));
    command.current_dir(cluster.dir()).env("ATOLL_PROFILE", cluster.profile_path());
    command
}

async fn run_script(cluster: &DevCluster, arguments: &str) -> String {
    let mut process =
        Process::spawn(&mut script(cluster, arguments), &cluster.dir().join("script.log")).unwrap();
    let (status, output) = process.ended().await;
    assert!(status.success(), "{output}");
    output
}

async fn inject_faults(cluster: &DevCluster, writer: &Writer) {
    let cli = cluster.cli();
    let steer =
        async |verb: &str, node: &str| drop(cli.ok(&["dev", verb, node, "--dir", "dev"]).await);
    let keeps_up =
        async |consumer: &mut Consumer| drop(consumer.0.prints(&[&writer.step().await]).await);
    writer.step().await;
    let mut consumer = Consumer::start(cluster);
    keeps_up(&mut consumer).await;
    steer("kill", "eu-1").await;
    keeps_up(&mut consumer).await;

    // Neither the consumer nor eu-1 sees these writes, and one of their two replicas is then emptied.
    drop(consumer);
    writer.step().await;
    steer("start", "eu-1").await;
    steer("kill", "eu-2").await;
    std::fs::remove_dir_all(cluster.dir().join("nodes/eu-2/data")).unwrap();
    steer("start", "eu-2").await;
    let mut consumer = Consumer::start(cluster);
    keeps_up(&mut consumer).await;
    healthy(&cli).await;

    join(&cli).await;
    drop(consumer);
    steer("kill", "eu-3").await;
    keeps_up(&mut Consumer::start(cluster)).await;
    steer("start", "eu-3").await;
    writer.step().await;
    writer.is_stopped.set(true);
}

/// Every key with each of its values, sorted. Reading at `ALL` also settles the writes whose outcome was unknown.
async fn export(cli: &Cli) -> Vec<(String, String)> {
    let mut pairs: Vec<(String, String)> = Vec::new();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    for line in cli.ok(&["export", "--level", "ALL"]).await.text().lines() {
        let row: Value = serde_json::from_str(line).unwrap();
        let siblings = row["atoll"]["siblings"].as_array().into_iter().flatten();
        pairs.extend(
            siblings.chain([&row]).map(|sibling| (text(&row["key"]), text(&sibling["value"]))),
        );
    }
    pairs.sort_unstable();
    pairs
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_copy_equals_an_export_after_kills_a_join_and_an_emptied_disk() {
    if !is_available("python3 -c 'import sqlite3'", "the SQLite consumer") {
        return;
    }
    let cluster = DevCluster::start(Seats::all().await, THREE_NODES, &[]).await;
    healthy(&cluster.cli()).await;
    let writer = Writer {
        keyspace: cluster.client("eu").await.keyspace("default"),
        acknowledged: Cell::new(0),
        is_stopped: Cell::new(false),
    };
    tokio::join!(Box::pin(writer.run()), Box::pin(inject_faults(&cluster, &writer)));
    healthy(&cluster.cli()).await;

    let exported: Vec<(String, String)> = export(&cluster.cli()).await;
    run_script(&cluster, "follow --until-caught-up").await;
    let copy: Vec<(String, String)> =
        serde_json::from_str(&run_script(&cluster, "dump").await).unwrap();
    eprintln!("{} values after {} writes", exported.len(), writer.acknowledged.get());
    assert!(exported.len() > 2 * WRITES_PER_STEP);
    assert_eq!(copy.iter().zip(&exported).find(|(copied, exported)| copied != exported), None);
    assert_eq!(copy.len(), exported.len());
}
