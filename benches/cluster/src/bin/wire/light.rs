//! Median latencies at light load, against bare round trips and a bare sync.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use atoll_client::Level;
use rig::{Asked, AtollAsker, DevCluster, Failure, Loop, Run, median};

use crate::ceiling::{Echo, Exchange};
use crate::scans::medians;
use crate::{FRAME_BYTES, RunArguments};

/// Syncs in one sample.
const SYNCS: usize = 500;

pub(crate) async fn measure(arguments: &RunArguments, cluster: &DevCluster) -> Result<(), Failure> {
    let RunArguments { keys, value_bytes, seconds, .. } = *arguments;
    let (span, clients) = (Duration::from_secs(seconds), [cluster.client().await?]);
    let get = Loop { asked: Asked::Get, level: Level::Quorum, askers: 1, keys, value_bytes, span };
    let (mut one, mut many) = (
        AtollAsker::deal(&clients, 1),
        AtollAsker::deal(&clients, arguments.under_way.try_into()?),
    );
    get.fill(&mut one).await?;
    let (mut gets, mut puts, mut paced) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..arguments.rounds {
        let exchange = Exchange { request: FRAME_BYTES, reply: FRAME_BYTES + value_bytes };
        let trips = 2.0
            * Echo::start()
                .await?
                .measure(exchange, (1, 1), span)
                .await?
                .micros
                .value_at_quantile(0.5) as f64;
        let lone = p50(&get.run(&mut one).await?)?;
        gets.push((lone, trips));
        puts.push((
            p50(&Loop { asked: Asked::Put, ..get.clone() }.run(&mut one).await?)?,
            trips + sync_micros(&arguments.dir, value_bytes)?,
        ));
        let rate = get.run(&mut many).await?.rate() / 4.0;
        paced.push((p50(&get.run_at(rate, &mut many).await?)?, lone));
    }
    for (name, rival, both) in [
        ("lone get", "two bare round trips", gets),
        ("lone durable put", "the same plus a sync", puts),
        ("get at a quarter of the highest rate", "lone get", paced),
    ] {
        let (ours, theirs, ratio) = medians(&both);
        println!("{name}: {ours:.0} us, {rival} {theirs:.0} us, ratio {ratio:.2}");
    }
    Ok(())
}

fn p50(run: &Run) -> Result<f64, Failure> {
    run.error
        .clone()
        .map_or(Ok(run.micros.value_at_quantile(0.5) as f64), |error| Err(error.into()))
}

/// The median time to write and sync `bytes` in preallocated space, as the log does.
fn sync_micros(dir: &Path, bytes: usize) -> Result<f64, Failure> {
    let (file, record, mut micros) =
        (std::fs::File::create(dir.join("sync"))?, vec![1; bytes], Vec::new());
    file.write_all_at(&vec![0; SYNCS * bytes], 0)?;
    file.sync_all()?;
    for index in 0..SYNCS {
        let began = Instant::now();
        file.write_all_at(&record, (index * bytes) as u64)?;
        file.sync_data()?;
        micros.push(began.elapsed().as_secs_f64() * 1e6);
    }
    Ok(median(micros))
}
