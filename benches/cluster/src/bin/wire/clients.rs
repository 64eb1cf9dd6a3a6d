//! Gets from other languages on three nodes: HTTP against the Rust SDK, and asyncio Python against `redis.asyncio` on Redis.

use std::path::Path;

use atoll_client::Level;
use futures_util::future::try_join_all;
use rig::{DevCluster, Failure, key, median};
use tokio::process::Command;

use crate::{Operation, RunArguments};

pub(crate) async fn measure(arguments: &RunArguments, cluster: &DevCluster) -> Result<(), Failure> {
    let RunArguments { in_flight, keys, seconds, rounds, .. } = *arguments;
    arguments.fill(cluster, in_flight).await?;
    let (status, created) = (
        cluster.command(&["status"]).await?,
        cluster.command(&["password", "create", "bench"]).await?,
    );
    let nodes = status["nodes"].as_array().into_iter().flatten();
    let urls: Vec<&str> = nodes
        .map(|node| node["http"].as_str().ok_or("a node has no HTTP gateway"))
        .collect::<Result<_, _>>()?;
    let password = created["password"].as_str().ok_or("no password")?;
    println!("get    nodes   SDK/s  HTTP/2/s  ratio  HTTP/1.1/s  ratio");
    for level in [Level::One, Level::Quorum] {
        let sdk = arguments.closed_loop(cluster, Operation::Get, level);
        let (file, line) = (arguments.dir.join("urls"), |number| {
            format!("http://base/v1/keyspaces/default/keys/{}?level={level}\n", key(number))
        });
        std::fs::write(&file, (0..keys).map(line).collect::<String>())?;
        for gateways in [&urls[..1], &urls] {
            let (each, mut measured) = (in_flight / gateways.len(), Vec::new());
            let load = async |options: &str| {
                let loads = gateways
                    .iter()
                    .map(|url| h2load(format!("-D {seconds} -B {url} {options}"), &file, password));
                Ok::<f64, Failure>(try_join_all(loads).await?.iter().sum())
            };
            for _ in 0..rounds {
                measured.push([
                    sdk.run(arguments.duration()).await?.rate,
                    load(&format!("-m {each}")).await?,
                    load(&format!("--h1 -c {each}")).await?,
                ]);
            }
            let [sdk, http2, http1] =
                [0, 1, 2].map(|at| median(measured.iter().map(|rates| rates[at])));
            println!(
                "{level:<6} {:>5} {sdk:>7.0} {http2:>9.0} {:>6.2} {http1:>11.0} {:>6.2}",
                gateways.len(),
                http2 / sdk,
                http1 / sdk
            );
        }
    }
    let mut python = Command::new("python3");
    python
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/asyncio_gets.py"))
        .arg(arguments.dir.join("cluster/client.toml"));
    python.args(format!("{in_flight} {keys} {rounds} {seconds}").split(' '));
    if python.kill_on_drop(true).status().await?.success() {
        Ok(())
    } else {
        Err("the Python benchmark has failed".into())
    }
}

/// Requests per second. Any response but a success is an error.
async fn h2load(options: String, urls: &Path, password: &str) -> Result<f64, Failure> {
    let mut command = Command::new("h2load");
    command
        .args(options.split(' '))
        .arg("-i")
        .arg(urls)
        .args(["-H", &format!("authorization: Bearer {password}")]);
    let output = command
        .kill_on_drop(true)
        .output()
        .await
        .map_err(|error| format!("h2load (package nghttp2-client): {error}"))?;
    let report = String::from_utf8(output.stdout)?;
    let rate = report.split(", ").find_map(|part| part.strip_suffix(" req/s")?.parse().ok());
    Ok(rate
        .filter(|_| report.contains(" 0 failed") && report.contains(" 0 4xx, 0 5xx"))
        .ok_or(report)?)
}
