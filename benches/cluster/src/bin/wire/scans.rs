//! Scans of everything: their bytes a second against bare QUIC, and what they do to the requests beside them.

use std::time::{Duration, Instant};

use atoll_client::{Keyspace, Level};
use rig::{Asked, AtollAsker, DevCluster, Failure, Loop, Run, median, pause};

use crate::ceiling::{Echo, Exchange};
use crate::{FRAME_BYTES, RunArguments};

/// Bytes of a full page.
const PAGE_BYTES: usize = 768 * 1_024;

/// Requests a second beside a scan.
pub(crate) const RATE: f64 = 2_000.0;

/// Time for the flushes and compactions that follow the filling.
pub(crate) const SETTLE: Duration = Duration::from_secs(20);

pub(crate) async fn measure(arguments: &RunArguments, cluster: &DevCluster) -> Result<(), Failure> {
    let RunArguments { keys, value_bytes, rounds, .. } = *arguments;
    let (span, count) = (Duration::from_secs(arguments.seconds), arguments.under_way.try_into()?);
    let lap =
        Loop { asked: Asked::Get, level: Level::Quorum, askers: count, keys, value_bytes, span };
    let mut askers = AtollAsker::deal(&[cluster.client().await?], count);
    lap.fill(&mut askers).await?;
    pause(SETTLE).await;
    let keyspace = cluster.client().await?.keyspace("default");
    for (level, readers) in [(Level::One, 1), (Level::One, 4), (Level::Quorum, 4)] {
        let mut both = Vec::new();
        for _ in 0..rounds {
            let (exchange, lanes) =
                (Exchange { request: FRAME_BYTES, reply: PAGE_BYTES }, readers as usize);
            let bare = Echo::start().await?.measure(exchange, (lanes, lanes), span).await?;
            both.push((
                scan(&keyspace, (level, readers), span).await?,
                bare.rate * PAGE_BYTES as f64 / 1e6,
            ));
        }
        let (ours, bare, ratio) = medians(&both);
        println!(
            "scan at {level}, {readers} readers: {ours:.0} MB/s, bare QUIC {bare:.0} MB/s, ratio {ratio:.2}"
        );
    }
    for asked in [Asked::Get, Asked::Put] {
        let lap = Loop { asked, ..lap.clone() };
        let (mut both, mut rates) = (Vec::new(), Vec::new());
        for _ in 0..rounds {
            let calm = lap.run_at(RATE, &mut askers).await?;
            let scanning = scan(&keyspace, (Level::Quorum, 1), span);
            let (beside, rate) = tokio::try_join!(lap.run_at(RATE, &mut askers), scanning)?;
            both.push((p99(&beside)?, p99(&calm)?));
            rates.push(rate);
        }
        let ((beside, calm, ratio), rate) = (medians(&both), median(rates));
        println!(
            "{asked:?} beside a scan of {rate:.0} MB/s: p99 {beside:.0} us, calm {calm:.0} us, ratio {ratio:.2}"
        );
    }
    Ok(())
}

/// Has `readers` scan a segment each, again and again for `span`; megabytes of keys and values a second.
async fn scan(
    keyspace: &Keyspace,
    (level, readers): (Level, u32),
    span: Duration,
) -> Result<f64, Failure> {
    let began = Instant::now();
    let read = |index| {
        let first = keyspace.scan().level(level).segment(index, readers);
        tokio::spawn(async move {
            let (mut next, mut bytes) = (first.clone(), 0);
            while began.elapsed() < span {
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

pub(crate) fn p99(run: &Run) -> Result<f64, Failure> {
    match &run.error {
        None => Ok(run.micros.value_at_quantile(0.99) as f64),
        Some(error) => Err(format!("{} requests failed: {error}", run.errors).into()),
    }
}

/// Of the first figures, of the second ones, and of their ratios.
pub(crate) fn medians(both: &[(f64, f64)]) -> (f64, f64, f64) {
    let of = |what: fn(&(f64, f64)) -> f64| median(both.iter().map(what));
    (of(|of| of.0), of(|of| of.1), of(|of| of.0 / of.1))
}
