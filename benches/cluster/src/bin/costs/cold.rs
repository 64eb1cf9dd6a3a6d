//! What requests cost whose values must come from the device: gets, and puts that replace a value.
//!
//! Each round measures with the node's files in the page cache, and then without. It is short, so that few values come back meanwhile.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use rig::{DevCluster, Failure, median};

use crate::arguments::{IN_FLIGHT, RunArguments};

const NAME: &str = "cold";

pub(crate) async fn measure(arguments: &RunArguments) -> Result<(), Failure> {
    arguments.on_one_node(NAME, compare).await
}

async fn compare(arguments: &RunArguments, cluster: &DevCluster) -> Result<(), Failure> {
    let data = arguments.node_folder(NAME).join("data");
    let load = arguments.overwriting_load(cluster, arguments.records).await?;
    // A warm-up would bring values back into the page cache.
    let load = load.with(&format!("--closed {IN_FLIGHT}")).warm_up(Duration::ZERO);
    println!(
        "cold: one node, {} records, {IN_FLIGHT} requests in flight; medians",
        arguments.records
    );
    println!("request   cached/s    cold/s  ratio");
    let mut seed = 0;
    for operation in ["get", "put"] {
        let mut rounds = Vec::new();
        for _ in 0..arguments.rounds {
            let mut rate_after = async |prepare| -> Result<f64, Failure> {
                visit(&data, prepare)?;
                // The same seed would draw the same keys, which the node has in its own cache.
                seed += 1;
                let load = load.with(&format!("--mix {operation}=1 --seed {seed}"));
                Ok(load.run(arguments.duration()).await?.checked()?.rate)
            };
            rounds.push((rate_after(preload).await?, rate_after(evict).await?));
        }
        let cached = median(rounds.iter().map(|round| round.0));
        let cold = median(rounds.iter().map(|round| round.1));
        let ratio = median(rounds.iter().map(|(cached, cold)| cold / cached));
        println!("{operation:<8} {cached:>9.0} {cold:>9.0} {ratio:>6.2}");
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
