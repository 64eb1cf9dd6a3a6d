//! The last release must be able to use a repository with a change log, and must leave that log alone.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use atoll_launcher::{Process, until};

use super::cluster::{Build, Cluster};
use crate::Result;

const REPOSITORY: &str = "followed --no-encryption";

/// All nodes must run the new build.
pub(super) async fn check(cluster: &Cluster) -> Result<()> {
    let backup = async |build: Build, command: &str| {
        cluster.atoll(build, &format!("backup {command} {REPOSITORY}")).await
    };
    cluster.atoll(Build::New, "keyspace create journal").await?;
    cluster.atoll(Build::New, "set key value -k journal --level ALL").await?;
    let line = format!("atoll backup create {REPOSITORY} -k journal --every 1h --follow");
    let mut command = cluster.programs(Build::New).command(&cluster.home, &line);
    let mut follower = Process::spawn(&mut command, &cluster.home.join("follower.log"))?;
    until("changes can be restored", async || match backup(Build::New, "list").await {
        Ok(listed) if listed.contains("restorable") => Ok(()),
        _ => Err(follower.output()),
    })
    .await;
    follower.terminate().await;

    let log = cluster.home.join("followed/changes");
    let before = contents(&log)?;
    for command in [
        "list",
        "verify",
        "restore --as journal-old",
        "create -k journal",
        "prune --keep-last 9 --lock-timeout 0s",
    ] {
        backup(Build::Old, command).await?;
    }
    if contents(&log)? != before {
        return Err("the last release has altered the change log".into());
    }
    backup(Build::New, "verify").await?;
    match backup(Build::New, "restore --at latest --as journal-new").await {
        Err(error) if error.to_string().contains("the newer backup") => {}
        other => return Err(format!("the restore must name the later backup: {other:?}").into()),
    }
    cluster.atoll(Build::New, "get key -k journal-new").await.map(drop)
}

fn contents(log: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut contents = BTreeMap::new();
    for chain in log.read_dir()? {
        for object in chain?.path().read_dir()? {
            let path = object?.path();
            contents.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(contents)
}
