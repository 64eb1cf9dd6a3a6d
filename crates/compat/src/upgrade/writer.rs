//! Runs one workload, and verifies its writes on request.

use std::time::Duration;

use atoll_launcher::until;
use tokio::sync::Mutex;

use super::cluster::{Cluster, FOUNDERS};
use super::history::History;
use super::workloads::{Client, Workload};
use crate::{Result, clients};

/// The pauses between two writes, which bound the load. A command also costs a process and TLS handshakes.
const REDIS_PAUSE: Duration = Duration::from_millis(200);
const CLI_PAUSE: Duration = Duration::from_secs(1);

/// The writes that each stage must acknowledge: two through each gateway.
const STAGE_WRITES: usize = 2 * FOUNDERS;

pub(super) struct Writer<'a> {
    cluster: &'a Cluster,
    workload: &'a Workload,
    /// Locked during each request, so that no write is in flight during a verification.
    history: Mutex<History>,
}

impl<'a> Writer<'a> {
    pub(super) fn new(cluster: &'a Cluster, workload: &'a Workload) -> Self {
        Self { cluster, workload, history: Mutex::default() }
    }

    /// Writes until the future is dropped. Failures are expected while a node restarts.
    pub(super) async fn run(&self) {
        let pause = match self.workload.client {
            Client::Cli(_) => CLI_PAUSE,
            Client::Redis(_) => REDIS_PAUSE,
        };
        loop {
            let _ = self.write(&mut *self.history.lock().await).await;
            tokio::time::sleep(pause).await;
        }
    }

    /// Waits for an acknowledged write, for use while a node is down.
    pub(super) async fn progress(&self) {
        until(&format!("`{}` succeeds", self.workload.write), async || {
            self.write(&mut *self.history.lock().await).await.map_err(|error| error.to_string())
        })
        .await;
    }

    /// Checks a healthy cluster: no acknowledged write is lost, and all nodes accept further ones.
    pub(super) async fn verify(&self) -> Result<()> {
        let mut history = self.history.lock().await;
        for node in 0..FOUNDERS {
            let read = until("a read succeeds", async || {
                self.send(node, self.workload.read).await.map_err(|error| error.to_string())
            })
            .await;
            let checked = history.check(self.workload.model, &read);
            checked.map_err(|problem| format!("{:?}: {problem}", self.workload))?;
        }
        until("consecutive writes succeed", async || {
            for _ in 0..STAGE_WRITES {
                self.write(&mut history).await.map_err(|error| error.to_string())?;
            }
            Ok(())
        })
        .await;
        Ok(())
    }

    pub(super) async fn summary(&self) -> String {
        let history = self.history.lock().await;
        let Workload { client, write, .. } = self.workload;
        let acknowledged = history.acknowledged.len();
        format!("{acknowledged:5} of {:5} acknowledged: {client:?} {write}", history.attempts())
    }

    async fn write(&self, history: &mut History) -> Result<()> {
        let number = history.attempts();
        let request = self.workload.write.replace("{n}", &number.to_string());
        let result = self.send(number % FOUNDERS, &request).await;
        match result {
            Ok(_) => history.acknowledged.push(number),
            Err(_) => history.failed.push(number),
        }
        result.map(drop)
    }

    async fn send(&self, node: usize, request: &str) -> Result<String> {
        match self.workload.client {
            Client::Cli(build) => self.cluster.atoll(build, request).await,
            Client::Redis(database) => {
                let mut replies = Vec::new();
                for command in request.split("; ") {
                    replies.push(
                        clients::redis(&self.cluster.address(node), database, command).await?,
                    );
                }
                Ok(replies.swap_remove(0))
            }
        }
    }
}
