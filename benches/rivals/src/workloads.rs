//! The workloads, which are the same for every engine. `benches/performance/README.md` lists them.
//!
//! A key is a hash of the record's number, so records are written in random key order. A value is a
//! JSON document whose first bytes are replaced by its key.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use atoll_prng::{JsonProfiles, Prng, mix};
use rustix::fs::{Advice, fadvise};
use rustix::time::{ClockId, clock_gettime};

use crate::{Durability, Engine, Outcome};

const KEY_BYTES: usize = 16;
const VALUE_BYTES: usize = 1_024;
const THREADS: usize = 2;
const SYNCING_THREADS: usize = 64;

/// Cold gets read one record in this many, so that most of them still miss the page cache.
const COLD_SHARE: usize = 40;

/// When the threads of a workload end.
#[derive(Clone, Copy)]
enum Stop {
    Count(usize),
    Time(Duration),
}

pub(crate) fn run(
    open: impl Fn(&Path, Durability) -> Outcome<Box<dyn Engine>>,
    folder: &Path,
    records: usize,
    duration: Duration,
) -> Outcome {
    let values = values(records);
    let put = |engine: &dyn Engine, number: usize| engine.put(&key(number), &values[number]);
    let store = folder.join("logged");
    let engine = open(&store, Durability::Logged)?;
    let get = |_, prng: &mut Prng| engine.get(&key(prng.index(records)), check);

    let before = cpu_time()?;
    println!("fill {}", rate(1, THREADS, Stop::Count(records), |at, _| put(&*engine, at))?);
    engine.settle()?;
    println!("cpu {}", (cpu_time()? - before).as_secs_f64() * 1e6 / records as f64);
    // Reading the files also brings those into the page cache that were written around it.
    let bytes = sum_of_files(&store, |mut file| io::copy(&mut file, &mut io::sink()))?;
    println!("space {}", bytes as f64 / records as f64);

    rate(2, THREADS, Stop::Time(duration / 4), get)?;
    println!("get {}", rate(3, THREADS, Stop::Time(duration), get)?);

    let start = Instant::now();
    assert_eq!(engine.scan(check)?, records, "a scan finds every record");
    println!("scan {}", records as f64 / start.elapsed().as_secs_f64());

    sum_of_files(&store, |file| {
        file.sync_all()?;
        fadvise(&file, 0, None, Advice::DontNeed)?;
        Ok(0)
    })?;
    println!("cold {}", rate(4, THREADS, Stop::Count(records / COLD_SHARE), get)?);

    sum_of_files(&store, |mut file| io::copy(&mut file, &mut io::sink()))?;
    let get_or_put = |at, prng: &mut Prng| {
        if prng.per_mille(500) { get(at, prng) } else { put(&*engine, prng.index(records)) }
    };
    println!("mixed {}", rate(5, THREADS, Stop::Time(duration), get_or_put)?);
    // Leftover work and dirty pages would delay the syncs of the next workload.
    engine.settle()?;
    drop(engine);
    rustix::fs::syncfs(File::open(folder)?)?;

    let engine = open(&folder.join("synced"), Durability::Synced)?;
    let put_next = |at, _: &mut Prng| put(&*engine, at % records);
    println!("synced {}", rate(6, SYNCING_THREADS, Stop::Time(duration), put_next)?);
    Ok(())
}

/// The calls of `step` per second, in closed loops. Each call gets another number, from 0 on.
fn rate(
    seed: u64,
    threads: usize,
    stop: Stop,
    step: impl Fn(usize, &mut Prng) -> Outcome + Sync,
) -> Outcome<f64> {
    let start = Instant::now();
    let work = |first: usize| -> Outcome<usize> {
        let mut prng = Prng::process_stream(seed, first as u64, 0);
        let mut numbers = (first..).step_by(threads).take_while(|&number| match stop {
            Stop::Count(count) => number < count,
            Stop::Time(duration) => start.elapsed() < duration,
        });
        numbers.try_fold(0, |calls, number| step(number, &mut prng).map(|()| calls + 1))
    };
    let calls: Outcome<usize> = thread::scope(|scope| {
        let running: Vec<_> = (0..threads).map(|first| scope.spawn(move || work(first))).collect();
        running.into_iter().map(|thread| thread.join().expect("no client panics")).sum()
    });
    Ok(calls? as f64 / start.elapsed().as_secs_f64())
}

fn key(number: usize) -> [u8; KEY_BYTES] {
    let high = mix(number as u64);
    (u128::from(high) << 64 | u128::from(mix(high))).to_be_bytes()
}

fn values(records: usize) -> Vec<Vec<u8>> {
    let (profiles, mut prng) = (JsonProfiles::default(), Prng::stream(0, "engines"));
    let value = |number| {
        let mut value = Vec::with_capacity(VALUE_BYTES);
        profiles.write(&mut value, VALUE_BYTES, &mut prng);
        value[..KEY_BYTES].copy_from_slice(&key(number));
        value
    };
    (0..records).map(value).collect()
}

fn check(key: &[u8], value: &[u8]) -> Outcome {
    if value.len() == VALUE_BYTES && value.starts_with(key) {
        Ok(())
    } else {
        Err(format!("the key {key:02x?} has a wrong value").into())
    }
}

fn cpu_time() -> Outcome<Duration> {
    Ok(clock_gettime(ClockId::ProcessCPUTime).try_into()?)
}

/// An engine may delete obsolete files meanwhile.
fn sum_of_files(folder: &Path, visit: impl Fn(File) -> io::Result<u64>) -> Outcome<u64> {
    let mut sum = 0;
    for entry in fs::read_dir(folder)? {
        match File::open(entry?.path()) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            file => sum += visit(file?)?,
        }
    }
    Ok(sum)
}
