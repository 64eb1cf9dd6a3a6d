//! `atoll init`, `atoll install`, `atoll app`, and the maintenance of their certificates.

mod applications;
mod certificates;
mod clients;
mod directory;
mod files;
mod life;
mod page;
mod rebuild;
mod site;
mod procedures;

use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;

use crate::harness::{
    Cli, Outcome, Process, Start, free_address, shell, spawn_node, started, until,
};

/// An operator's working directory, with the cluster directory `shop`.
struct Desk {
    dir: TempDir,
    cli: Cli,
}

impl Desk {
    fn empty() -> Self {
        let dir: TempDir = TempDir::new().unwrap();
        let cli: Cli = Cli::new(dir.path()).with_profile(dir.path().join("shop/client.toml"));
        Self { dir, cli }
    }

    async fn new(nodes: usize) -> Self {
        let desk: Self = Self::empty();
        desk.init(nodes).await;
        desk
    }

    /// Creates the nodes `eu-1` and so on, on loopback.
    async fn init(&self, nodes: usize) -> Outcome {
        let nodes: String =
            (1..=nodes).map(|n| format!(" --node eu/r{n}/eu-{n}={}", free_address())).collect();
        let outcome: Outcome = self
            .ok(&format!(
                "init --cluster shop --out shop --partitions 16 --gateways http=0,redis=0{nodes}"
            ))
            .await;
        self.write(
            "shop/client.toml",
            &format!("deadline = \"20s\"\n{}", self.read("shop/client.toml")),
        );
        outcome
    }

    async fn run(&self, line: &str) -> Outcome {
        self.cli.run(&line.split_whitespace().collect::<Vec<_>>()).await
    }

    async fn ok(&self, line: &str) -> Outcome {
        self.run(line).await.expect_code(0)
    }

    async fn refused(&self, line: &str, reason: &str) {
        self.run(line).await.expect_code(2).expect_words(&[reason]);
    }

    /// Runs a script that must succeed, and returns its output.
    async fn bash(&self, script: &str) -> String {
        let mut bash = tokio::process::Command::from(shell(&format!("set -e\n{script}")));
        let output: std::process::Output =
            bash.current_dir(&self.dir).env("HOME", self.dir.path()).output().await.unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn path(&self, file: &str) -> PathBuf {
        self.dir.path().join(file)
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.path(file)).unwrap()
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.path(file), text).unwrap();
    }

    /// Runs a node's folder in place.
    fn spawn(&self, node: &str) -> Process {
        spawn_node(
            &self.path(&format!("shop/{node}/atoll.toml")),
            &self.path(&format!("{node}.log")),
            &[],
        )
    }

    async fn start(&self, count: usize) -> Vec<Process> {
        let mut nodes: Vec<Process> = (1..=count).map(|n| self.spawn(&format!("eu-{n}"))).collect();
        for node in &mut nodes {
            assert!(matches!(started(node).await, Start::Serving), "{}", node.output());
        }
        self.healthy().await;
        nodes
    }

    async fn healthy(&self) {
        until("the cluster is healthy", async || {
            let status: Outcome = self.run("status --check").await;
            if status.code == Some(0) { Ok(()) } else { Err(status.to_string()) }
        })
        .await;
    }
}
