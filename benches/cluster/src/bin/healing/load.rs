//! Requests at a steady rate, and their latencies by phase.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use rig::{median, pause};

use crate::records::{Failed, Records};

/// Requests in flight at once; beyond, a request is not begun and counts as an error.
const IN_FLIGHT_MAX: u64 = 4_000;

/// Longest pause between two readings of the clock.
const TICK: Duration = Duration::from_millis(1);

/// A phase has a p99 for each window of this length. Their median does not depend on one stall of the machine.
const WINDOW: Duration = Duration::from_secs(10);

/// Different messages of errors that are printed for a phase.
const MESSAGES_MAX: usize = 10;

/// What one phase saw.
struct Phase {
    name: &'static str,
    began: Instant,
    took: Duration,
    /// Latencies in microseconds, by [`WINDOW`].
    windows: Vec<Histogram<u64>>,
    errors: u64,
    /// Those of the errors that are puts of unknown outcome.
    unknown: u64,
    /// How often each message came.
    messages: BTreeMap<String, u64>,
}

/// A running load. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Load {
    phases: Arc<Mutex<Vec<Phase>>>,
    in_flight: Arc<AtomicU64>,
    stopped: Arc<AtomicBool>,
}

impl Load {
    /// Begins with `rate` requests per second, in a phase without a name.
    pub(crate) fn start(records: Records, rate: u64) -> Self {
        let load = Self {
            phases: Arc::new(Mutex::new(vec![Phase::begin()])),
            in_flight: Arc::default(),
            stopped: Arc::default(),
        };
        tokio::spawn(load.clone().run(records, rate));
        load
    }

    /// Ends the current phase, and gives it this name.
    pub(crate) fn phase(&self, name: &'static str) {
        let mut phases = self.phases();
        if let Some(last) = phases.last_mut() {
            last.name = name;
            last.took = last.began.elapsed();
        }
        phases.push(Phase::begin());
    }

    /// Begins no more requests, and waits for those in flight.
    pub(crate) async fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
        while self.in_flight.load(Ordering::Relaxed) > 0 {
            pause(TICK).await;
        }
    }

    /// The median p99 of all windows of the last phases with `names`, in milliseconds.
    pub(crate) fn last_median_p99(&self, names: &[&str]) -> f64 {
        let phases = self.phases();
        let last = names.iter().filter_map(|name| phases.iter().rfind(|phase| phase.name == *name));
        median(last.flat_map(Phase::p99_by_window))
    }

    /// Prints every phase, with ratios against the first one called `baseline`.
    pub(crate) fn report(&self, baseline: &str) {
        let phases = self.phases();
        let Some(base) = phases.iter().find(|phase| phase.name == baseline) else { return };
        println!(
            "phase                seconds     ops/s  errors  unknown    p50 ms    p99 ms  p99.9 ms    max ms  p99 ratio  p99 of 10 s"
        );
        for phase in phases.iter().filter(|phase| !phase.name.is_empty()) {
            let micros = phase.micros();
            let at = |quantile| millis(&micros, quantile);
            println!(
                "{:<20} {:>7.1} {:>9.0} {:>7} {:>8} {:>9.2} {:>9.2} {:>9.2} {:>9.2} {:>10.2} {:>12.2}",
                phase.name,
                phase.took.as_secs_f64(),
                micros.len() as f64 / phase.took.as_secs_f64().max(0.001),
                phase.errors,
                phase.unknown,
                at(0.5),
                at(0.99),
                at(0.999),
                at(1.0),
                at(0.99) / millis(&base.micros(), 0.99).max(0.001),
                median(phase.p99_by_window())
            );
        }
        for phase in phases.iter() {
            for (message, count) in phase.messages.iter().take(MESSAGES_MAX) {
                println!("{count} in `{}`: {message}", phase.name);
            }
        }
    }

    fn phases(&self) -> MutexGuard<'_, Vec<Phase>> {
        self.phases.lock().expect("no holder panics")
    }

    async fn run(self, records: Records, rate: u64) {
        let (began, mut number) = (Instant::now(), 0);
        let spacing = Duration::from_secs(1) / u32::try_from(rate).unwrap_or(1);
        while !self.stopped.load(Ordering::Relaxed) {
            let due = began + spacing * number;
            if due > Instant::now() {
                pause(TICK.min(due - Instant::now())).await;
                continue;
            }
            number += 1;
            if self.in_flight.load(Ordering::Relaxed) >= IN_FLIGHT_MAX {
                self.note(due, Err(Failed::Other("too many requests in flight".to_owned())));
                continue;
            }
            self.in_flight.fetch_add(1, Ordering::Relaxed);
            let (load, records) = (self.clone(), records.clone());
            tokio::spawn(async move {
                load.note(due, records.next_request().await);
                load.in_flight.fetch_sub(1, Ordering::Relaxed);
            });
        }
    }

    fn note(&self, due: Instant, outcome: Result<(), Failed>) {
        let mut phases = self.phases();
        let Some(phase) = phases.last_mut() else { return };
        match outcome {
            Ok(()) => phase.record(due.elapsed()),
            Err(failed) => {
                phase.errors += 1;
                phase.unknown += u64::from(matches!(failed, Failed::Unknown(_)));
                *phase.messages.entry(failed.to_string()).or_default() += 1;
            }
        }
    }
}

impl Phase {
    fn begin() -> Self {
        Self {
            name: "",
            began: Instant::now(),
            took: Duration::ZERO,
            windows: Vec::new(),
            errors: 0,
            unknown: 0,
            messages: BTreeMap::new(),
        }
    }

    fn record(&mut self, latency: Duration) {
        let window = self.began.elapsed().div_duration_f64(WINDOW) as usize;
        self.windows.resize_with(self.windows.len().max(window + 1), histogram);
        self.windows[window].saturating_record(latency.as_micros().try_into().unwrap_or(u64::MAX));
    }

    fn micros(&self) -> Histogram<u64> {
        self.windows.iter().fold(histogram(), |sum, window| sum + window)
    }

    /// In milliseconds. The last window is left out if it is less than half full.
    fn p99_by_window(&self) -> impl Iterator<Item = f64> {
        let count = self.took.div_duration_f64(WINDOW).round().max(1.0) as usize;
        self.windows.iter().take(count).map(|window| millis(window, 0.99))
    }
}

fn histogram() -> Histogram<u64> {
    Histogram::new_with_max(120_000_000, 3).expect("the bounds are sound")
}

fn millis(micros: &Histogram<u64>, quantile: f64) -> f64 {
    micros.value_at_quantile(quantile) as f64 / 1_000.0
}
