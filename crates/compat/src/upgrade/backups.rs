//! One build follows the changes of a keyspace with a residency rule. The other must be able to use that repository, and must leave
//! its change log alone.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use atoll_launcher::{Process, until};

use super::cluster::{Build, Cluster};
use crate::Result;

/// `name` is that of the keyspace and of the repository.
pub(super) async fn check(cluster: &Cluster, name: &str, [build, other]: [Build; 2]) -> Result<()> {
    let name = format!("journal-{name}");
    let backup = async |build: Build, command: &str| {
        cluster.atoll(build, &format!("backup {command} {name} --no-encryption")).await
    };
    cluster.atoll(build, &format!("keyspace create {name} --residency eu")).await?;
    cluster.atoll(build, &format!("set key value -k {name} --level ALL")).await?;
    match backup(build, &format!("create -k {name}")).await {
        Err(error) if error.to_string().contains("--location") => {}
        result => return Err(format!("the backup must need a location: {result:?}").into()),
    }
    let create = format!("create -k {name} --location eu");
    let line = format!("atoll backup {create} {name} --no-encryption --every 1h --follow");
    let mut command = cluster.programs(build).command(&cluster.home, &line);
    let mut follower = Process::spawn(&mut command, &cluster.home.join("follower.log"))?;
    until("changes can be restored", async || match backup(build, "list").await {
        Ok(listed) if listed.contains("restorable") => Ok(()),
        _ => Err(follower.output()),
    })
    .await;
    follower.terminate().await;

    let log = cluster.home.join(&name).join("changes");
    let before = contents(&log)?;
    for command in [
        "list",
        "verify",
        &format!("restore --as {name}-copy"),
        &create,
        "prune --keep-last 9 --lock-timeout 0s",
    ] {
        backup(other, command).await?;
    }
    if contents(&log)? != before {
        return Err(format!("{other:?} has altered the change log").into());
    }
    backup(build, "verify").await?;
    match backup(build, &format!("restore --at latest --as {name}-latest")).await {
        Err(error) if error.to_string().contains("the newer backup") => {}
        result => return Err(format!("the restore must name the later backup: {result:?}").into()),
    }
    for suffix in ["copy", "latest"] {
        let value = cluster.atoll(build, &format!("get key -k {name}-{suffix} -o raw")).await?;
        if value != "value" {
            return Err(format!("`{name}-{suffix}` is restored with `{value}`").into());
        }
    }
    Ok(())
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
