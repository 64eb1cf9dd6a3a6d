//! Nodes that are installed from the cluster directory. Each machine is a directory under `machines`.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::ops::Deref;

use super::Desk;
use crate::harness::{Outcome, Process, free_address, is_running, spawn_node, until};

pub(super) struct Site {
    running: BTreeMap<String, Process>,
    pub(super) addresses: BTreeMap<String, SocketAddr>,
    desk: Desk,
}

impl Deref for Site {
    type Target = Desk;

    fn deref(&self) -> &Desk {
        &self.desk
    }
}

impl Site {
    /// Starts a cluster with the one node `eu-1`.
    pub(super) async fn found() -> Self {
        let address = free_address();
        let addresses = [("eu-1".to_owned(), address)].into();
        let mut site = Self { running: BTreeMap::new(), addresses, desk: Desk::empty() };
        let options = "--cluster shop --partitions 4 --gateways http=0 --gateway-host db.test";
        site.ok(&format!("init --out shop {options} --node eu/a/eu-1={address}")).await;
        site.extend_deadline();
        site.install("shop/eu-1", "eu-1").await;
        site.boot("eu-1");
        site.settled().await;
        site
    }

    pub(super) fn extend_deadline(&self) {
        let profile = self.read("shop/client.toml");
        self.write("shop/client.toml", &format!("deadline = \"20s\" # edited\n{profile}"));
    }

    /// Runs `atoll init` for a node such as `eu/a/eu-2`, and installs and starts it.
    pub(super) async fn prepare(&mut self, place: &str) -> Outcome {
        let node = place.rsplit('/').next().unwrap();
        let address = *self.addresses.entry(node.to_owned()).or_insert_with(free_address);
        let printed = self.ok(&format!("init --out shop --node {place}={address}")).await;
        assert!(!printed.stderr.contains("offline"), "{printed}");
        self.install(&format!("shop/{node}"), node).await;
        self.boot(node);
        printed
    }

    /// Adds nodes with the commands that `atoll init` prints.
    pub(super) async fn grow(&mut self, places: &[&str]) {
        for place in places {
            let printed = self.prepare(place).await;
            for line in printed.text().lines().filter(|line| line.starts_with("  atoll topology")) {
                self.ok(line.trim_start_matches("  atoll")).await;
            }
        }
        self.settled().await;
    }

    pub(super) async fn install(&self, folder: &str, node: &str) {
        let machine = format!("machines/{node}");
        fs::create_dir_all(self.path(&format!("{machine}/certs"))).unwrap();
        self.ok(&format!("install {folder} --config-dir {machine} --data-dir {machine}/data"))
            .await;
    }

    pub(super) async fn install_all(&self) {
        for node in self.running.keys() {
            self.install(&format!("shop/{node}"), node).await;
        }
    }

    /// The running nodes whose names start with `prefix`.
    pub(super) fn nodes(&self, prefix: &str) -> Vec<String> {
        self.running.keys().filter(|node| node.starts_with(prefix)).cloned().collect()
    }

    pub(super) fn boot(&mut self, node: &str) -> &Process {
        let config = self.path(&format!("machines/{node}/atoll.toml"));
        let process = spawn_node(&config, &self.path(&format!("{node}.log")), &[]);
        self.running.insert(node.to_owned(), process);
        &self.running[node]
    }

    pub(super) fn kill(&mut self, node: &str) {
        self.running.remove(node).unwrap().kill();
    }

    /// Kills a node and deletes its data.
    pub(super) fn erase(&mut self, node: &str) {
        self.kill(node);
        fs::remove_dir_all(self.path(&format!("machines/{node}/data"))).unwrap();
    }

    /// Waits until a node exits, and starts it again, as systemd does.
    pub(super) async fn restart_on_exit(&mut self, node: &str) {
        self.running.get_mut(node).unwrap().ended().await;
        self.boot(node);
    }

    /// Repeats a command until it succeeds.
    pub(super) async fn retry(&self, line: &str) -> Outcome {
        until(line, async || {
            for process in self.running.values() {
                assert!(is_running(process.pid()), "{}", process.output());
            }
            let outcome = self.run(line).await;
            if outcome.code == Some(0) { Ok(outcome) } else { Err(outcome.to_string()) }
        })
        .await
    }

    pub(super) async fn settled(&self) {
        self.retry("status --check").await;
        self.ok("topology show --wait").await;
    }
}
