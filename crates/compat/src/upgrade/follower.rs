//! A follower with default options runs through the whole upgrade, and is upgraded itself. Its restorable period must have no gap.

use atoll_launcher::{Process, until};
use serde_json::Value;

use super::cluster::{Build, Cluster};
use crate::Result;

const KEYSPACE: &str = "followed";
const REPOSITORY: &str = "followed --no-encryption";

pub(super) struct Follower {
    process: Process,
    /// The start of the restorable period.
    from: String,
}

impl Follower {
    /// Starts the old build, and waits for its period.
    pub(super) async fn start(cluster: &Cluster) -> Result<Self> {
        cluster.atoll(Build::Old, &format!("keyspace create {KEYSPACE}")).await?;
        cluster.atoll(Build::Old, &format!("keyspace create {KEYSPACE}-copy")).await?;
        let process = spawn(cluster, Build::Old)?;
        let from = until("the follower has a period", async || {
            period_start(cluster).await.map_err(|error| format!("{error}\n{}", process.output()))
        })
        .await;
        Ok(Self { process, from })
    }

    /// Continues with the new build.
    pub(super) async fn upgrade(&mut self, cluster: &Cluster) -> Result<()> {
        self.process.terminate().await;
        self.process = spawn(cluster, Build::New)?;
        Ok(())
    }

    /// Checks that the first period has grown to the present, and restores a new write.
    pub(super) async fn finish(&mut self, cluster: &Cluster) -> Result<()> {
        let atoll = async |line: String| cluster.atoll(Build::New, &line).await;
        atoll(format!("set key value -k {KEYSPACE} --level ALL")).await?;
        let restore = format!(
            "backup restore {REPOSITORY} --at latest -k {KEYSPACE} --as {KEYSPACE}-copy --only-missing"
        );
        until("the write is restored", async || {
            let restored = atoll(restore.clone()).await;
            let read = atoll(format!("get key -k {KEYSPACE}-copy --level ALL")).await;
            restored.and(read).map_err(|error| format!("{error}\n{}", self.process.output()))
        })
        .await;
        self.process.terminate().await;
        let from = period_start(cluster).await?;
        let chains = cluster.home.join(KEYSPACE).join("changes").read_dir()?.count();
        if from != self.from || chains != 1 {
            return Err(
                format!("{chains} recordings from {from}, not one from {}", self.from).into()
            );
        }
        Ok(())
    }
}

fn spawn(cluster: &Cluster, build: Build) -> Result<Process> {
    let line = format!("atoll backup create {REPOSITORY} -k {KEYSPACE} --every 30s --follow");
    let mut command = cluster.programs(build).command(&cluster.home, &line);
    Ok(Process::spawn(&mut command, &cluster.home.join(format!("followed-{build:?}.log")))?)
}

/// Fails unless there is exactly one period.
async fn period_start(cluster: &Cluster) -> Result<String> {
    let line = format!("backup list {REPOSITORY} --windows -o json");
    let listed = cluster.atoll(Build::New, &line).await?;
    match serde_json::from_str::<Vec<Value>>(&listed)?.as_slice() {
        [only] => Ok(only.get("from").and_then(Value::as_str).ok_or(listed)?.to_owned()),
        _ => Err(format!("there must be one period: {listed}").into()),
    }
}
