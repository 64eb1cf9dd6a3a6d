//! Full scans: their throughput against bare QUIC, and the latency of requests beside them.

use std::time::{Duration, Instant};

use atoll_client::{Keyspace, Level};
use rig::{DevCluster, Failure, Load, median, pause};

use crate::ceiling::{Echo, Exchange};
use crate::{FRAME_BYTES, Operation, RunArguments};

/// Bytes of a full page.
const PAGE_BYTES: usize = 768 * 1_024;

/// Requests per second beside a scan.
pub(crate) const RATE: u32 = 2_000;

/// Time for the flushes and compactions that follow the filling.
pub(crate) const SETTLE: Duration = Duration::from_secs(20);

/// Keys of the small keyspace.
const SMALL_KEYS: usize = 1_000;

pub(crate) async fn measure(arguments: &RunArguments, cluster: &DevCluster) -> Result<(), Failure> {
    cluster.command(&["keyspace", "create", "small"]).await?;
    let small = cluster.client().await?.keyspace("small");
    for number in 0..SMALL_KEYS {
        small.put(number.to_string(), vec![1; arguments.value_bytes]).await?;
    }
    let alone = scan_small(&small).await?;
    arguments.fill(cluster, arguments.in_flight).await?;
    let (rounds, duration) = (arguments.rounds, arguments.duration());
    pause(SETTLE).await;
    let beside = scan_small(&small).await?;
    println!(
        "scan of {SMALL_KEYS} keys beside the others: {beside:.1} ms, alone {alone:.1} ms, ratio {:.2}",
        beside / alone
    );
    let keyspace = cluster.client().await?.keyspace("default");
    for (level, readers) in [(Level::One, 1), (Level::One, 4), (Level::Quorum, 4)] {
        let mut both = Vec::new();
        for _ in 0..rounds {
            let (exchange, lanes) =
                (Exchange { request: FRAME_BYTES, reply: PAGE_BYTES }, readers as usize);
            let bare = Echo::start().await?.measure(exchange, (lanes, lanes), duration).await?;
            both.push((
                scan(&keyspace, (level, readers), duration).await?,
                bare.rate * PAGE_BYTES as f64 / 1e6,
            ));
        }
        let (ours, bare, ratio) = medians(&both);
        println!(
            "scan at {level}, {readers} readers: {ours:.0} MB/s, bare QUIC {bare:.0} MB/s, ratio {ratio:.2}"
        );
    }
    for operation in [Operation::Get, Operation::Put] {
        let load =
            arguments.load(cluster, operation, Level::Quorum).with(&format!("--rate {RATE}"));
        let (mut both, mut rates) = (Vec::new(), Vec::new());
        for _ in 0..rounds {
            let calm = p99(&load, duration).await?;
            let (rate, beside) = load.beside(scan(&keyspace, (Level::Quorum, 1), duration)).await?;
            both.push((beside.checked()?.p99_micros, calm));
            rates.push(rate);
        }
        let ((beside, calm, ratio), rate) = (medians(&both), median(rates));
        println!(
            "{operation:?} beside a scan of {rate:.0} MB/s: p99 {beside:.0} us, calm {calm:.0} us, ratio {ratio:.2}"
        );
    }
    Ok(())
}

/// The median milliseconds of a scan of the small keyspace.
async fn scan_small(small: &Keyspace) -> Result<f64, Failure> {
    let mut millis = Vec::new();
    // The first scans are throttled, until the nodes count as idle.
    for _ in 0..51 {
        let (began, mut items, mut found) =
            (Instant::now(), small.scan().level(Level::Quorum).items(), 0);
        while items.next().await?.is_some() {
            found += 1;
        }
        if found != SMALL_KEYS {
            return Err(format!("the scan found {found} keys").into());
        }
        millis.push(began.elapsed().as_secs_f64() * 1e3);
    }
    Ok(median(millis))
}

/// Each of the `readers` scans one segment repeatedly for `duration`. Returns megabytes of keys and values per second.
async fn scan(
    keyspace: &Keyspace,
    (level, readers): (Level, u32),
    duration: Duration,
) -> Result<f64, Failure> {
    let began = Instant::now();
    let read = |index| {
        let first = keyspace.scan().level(level).segment(index, readers);
        tokio::spawn(async move {
            let (mut next, mut bytes) = (first.clone(), 0);
            while began.elapsed() < duration {
                let page = next.page().await?;
                bytes += page
                    .items()
                    .iter()
                    .map(|item| item.key().len() as u64 + item.value_bytes())
                    .sum::<u64>();
                next = page
                    .cursor()
                    .map_or_else(|| first.clone(), |cursor| next.after(cursor.clone()));
            }
            Ok::<_, Failure>(bytes)
        })
    };
    let mut bytes = 0;
    for reader in (0..readers).map(read).collect::<Vec<_>>() {
        bytes += reader.await??;
    }
    Ok(bytes as f64 / 1e6 / began.elapsed().as_secs_f64())
}

/// Runs `load`, and returns its p99 in microseconds. No request may fail.
pub(crate) async fn p99(load: &Load, duration: Duration) -> Result<f64, Failure> {
    Ok(load.run(duration).await?.checked()?.p99_micros)
}

/// The medians of the first figures, of the second ones, and of their ratios.
pub(crate) fn medians(both: &[(f64, f64)]) -> (f64, f64, f64) {
    let median_of = |figure: fn(&(f64, f64)) -> f64| median(both.iter().map(figure));
    (median_of(|pair| pair.0), median_of(|pair| pair.1), median_of(|pair| pair.0 / pair.1))
}
