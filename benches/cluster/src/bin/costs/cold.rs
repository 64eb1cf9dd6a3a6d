//! What requests cost whose values must come from the device: gets, and puts that replace a value.
//!
//! Each round measures with the node's files in the page cache, and then without. It is short, so that few values come back meanwhile.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use atoll_client::Level;
use rig::{Asked, AtollAsker, DevCluster, Failure, Loop, median};

use crate::arguments::RunArguments;

const NAME: &str = "cold";

/// Requests under way.
const ASKERS: u64 = 64;

pub(crate) async fn measure(arguments: &RunArguments) -> Result<(), Failure> {
    arguments.on_one_node(NAME, compare).await
}

async fn compare(arguments: &RunArguments, cluster: &DevCluster) -> Result<(), Failure> {
    let data = arguments.node_folder(NAME).join("data");
    let mut askers = AtollAsker::deal(&[cluster.client().await?], ASKERS);
    let lap = |asked, keys| Loop {
        asked,
        level: Level::One,
        askers: ASKERS,
        keys,
        value_bytes: arguments.value_bytes,
        span: Duration::from_secs(arguments.seconds),
    };
    lap(Asked::Put, arguments.records).fill(&mut askers).await?;
    println!("cold: one node, {} records, {ASKERS} requests under way; medians", arguments.records);
    println!("request   cached/s    cold/s  ratio");
    for asked in [Asked::Get, Asked::Put] {
        let (mut rounds, mut keys) = (Vec::new(), arguments.records);
        for _ in 0..arguments.rounds {
            let mut rate_after = async |prepare| -> Result<f64, Failure> {
                visit(&data, prepare)?;
                // A loop draws the same keys as the last one with as many, and the node has these in memory.
                keys -= keys / 100;
                let run = lap(asked, keys).run(&mut askers).await?;
                run.error.as_deref().map_or(Ok(run.rate()), |error| Err(error.into()))
            };
            rounds.push((rate_after(preload).await?, rate_after(evict).await?));
        }
        let cached = median(rounds.iter().map(|round| round.0));
        let cold = median(rounds.iter().map(|round| round.1));
        let ratio = median(rounds.iter().map(|(cached, cold)| cold / cached));
        println!("{:<8} {cached:>9.0} {cold:>9.0} {ratio:>6.2}", format!("{asked:?}"));
    }
    Ok(())
}

/// Calls `each` with every file below `folder`. The node may remove files meanwhile.
fn visit(folder: &Path, each: fn(File) -> Result<(), Failure>) -> Result<(), Failure> {
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            visit(&path, each)?;
        } else if let Ok(file) = File::open(path) {
            each(file)?;
        }
    }
    Ok(())
}

fn preload(mut file: File) -> Result<(), Failure> {
    Ok(std::io::copy(&mut file, &mut std::io::sink()).map(drop)?)
}

/// Pages that are not written back would stay.
fn evict(file: File) -> Result<(), Failure> {
    file.sync_data()?;
    cfg_select! {
        target_os = "linux" => Ok(rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?),
        _ => Err("this benchmark needs Linux, to evict files from the page cache".into()),
    }
}
