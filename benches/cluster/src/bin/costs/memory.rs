//! Resident memory of one node that holds a million records, when its cache is full.
//!
//! 1. Load all records through the SDK.
//! 2. Get keys at random until the cache holds as many bytes as it may.
//! 3. Sample the memory of the process.

use std::time::{Duration, Instant};

use atoll_client::Client;
use rig::{DevCluster, Failure, UNTIL_STOPPED, fill, pause};
use rustix::process::Pid;

use crate::arguments::{IN_FLIGHT, NODE, RunArguments};
use crate::resident::{self, Resident};
use crate::verdict;

/// Target: resident memory.
const MIB_MAX: f64 = 512.0;

/// Bytes of the cache.
const CACHE_BYTES: u64 = 256 * 1_024 * 1_024;

/// Bytes of a memtable, of which there are up to five: a node's default.
const MEMTABLE_BYTES: u64 = 32 * 1_024 * 1_024;

/// Share of the cache that counts as full: the next insertion evicts an entry.
const FULL: f64 = 0.97;

/// Longest time until the cache is full.
const GETS_MAX: Duration = Duration::from_secs(300);

/// The interval between samples.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);

/// After the last request, until compactions are over and the allocator has returned what it will.
const SETTLE: Duration = Duration::from_secs(10);

const NAME: &str = "memory";

pub(crate) async fn measure(arguments: &RunArguments) -> Result<(), Failure> {
    let settings = format!(
        "durability = \"periodic\"\ncache_bytes = {CACHE_BYTES}\nmemtable_bytes_max = {MEMTABLE_BYTES}"
    );
    let cluster = arguments.start(NAME, rig::one_datacenter(1), &settings).await?;
    let measured = measure_node(arguments, &cluster).await;
    arguments.end(NAME, cluster).await?;
    measured
}

async fn measure_node(arguments: &RunArguments, cluster: &DevCluster) -> Result<(), Failure> {
    let (client, pid) = (cluster.client().await?, cluster.pid(NODE)?);
    println!(
        "memory: one node, {} records with values of {} bytes, cache of {} MiB, memtables of {} MiB",
        arguments.records,
        arguments.value_bytes,
        CACHE_BYTES >> 20,
        MEMTABLE_BYTES >> 20
    );
    resident::print_head();
    Resident::of(pid)?.print("started");
    let began = Instant::now();
    fill(&client.keyspace("default"), 0..arguments.records, arguments.value_bytes, IN_FLIGHT)
        .await?;
    let took = began.elapsed().as_secs_f64();
    Resident::of(pid)?.print("loaded");
    pause(SETTLE).await;
    Resident::of(pid)?.print("idle");
    let gets = arguments.load(cluster, arguments.records);
    let gets = gets.with(&format!("--mix get=1 --closed {IN_FLIGHT}")).start(UNTIL_STOPPED).await?;
    if arguments.records * arguments.value_bytes as u64 > CACHE_BYTES {
        wait_for_full_cache(&client).await?;
        Resident::of(pid)?.print("cache just full");
    } else {
        println!("the records do not fill the cache: raise --records to test the targets");
    }
    let most = peak(pid).await?;
    most.print("peak in 20 s of further gets");
    gets.stop().await?;
    let share = cache_share(&client).await?;
    pause(SETTLE).await;
    let idle = Resident::of(pid)?;
    idle.print("idle with a full cache");
    println!("loaded in {took:.0} s; the cache holds {:.1} % of its bytes", 100.0 * share);
    let mib = |kib: f64| kib / 1_024.0;
    verdict::report("VmRSS with a full cache, under load", mib(most.rss_kib), (MIB_MAX, "MiB"));
    verdict::report("Pss with a full cache, idle", mib(idle.pss_kib), (MIB_MAX, "MiB"));
    verdict::report("VmHWM of the whole run", mib(idle.peak_kib), (MIB_MAX, "MiB"));
    Ok(())
}

async fn wait_for_full_cache(client: &Client) -> Result<(), Failure> {
    let began = Instant::now();
    loop {
        pause(SAMPLE_INTERVAL).await;
        let share = cache_share(client).await?;
        if share >= FULL {
            return Ok(());
        }
        if began.elapsed() > GETS_MAX {
            return Err(format!("the cache is not full: {share:.3} of it").into());
        }
    }
}

/// The highest of ten samples.
async fn peak(pid: Pid) -> Result<Resident, Failure> {
    let mut highest = Resident::of(pid)?;
    for _ in 0..10 {
        pause(SAMPLE_INTERVAL).await;
        let now = Resident::of(pid)?;
        if now.rss_kib > highest.rss_kib {
            highest = now;
        }
    }
    Ok(highest)
}

/// Bytes in the cache, of those that it may hold.
async fn cache_share(client: &Client) -> Result<f64, Failure> {
    let reports = client.storage().await?;
    let report = reports.first().ok_or("no report")?;
    let status = report.told.as_ref().map_err(String::as_str)?;
    Ok(status.cache_bytes as f64 / CACHE_BYTES as f64)
}
