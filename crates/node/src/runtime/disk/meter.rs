//! Fsync latency by kind of file, since startup and over the last minute.
//!
//! 1. Each kind has a histogram of all syncs, and a ring of histograms of ten seconds each.
//! 2. Each sync is recorded in the cumulative histogram and in the current slot of the ring. A slot is reset before it is reused.
//! 3. A report joins the slots of the last minute. The newest slot may have just begun, so that 50 to 60 seconds are covered.
//!
//! Memory: a histogram with two significant digits grows with its largest value, to 20 KiB for one minute. Five kinds with seven
//! histograms each take at most 700 KiB, and a tenth of that on a healthy device.
//!
//! Invariant: a lock is held for one record or one report, never across a sync.

use std::time::Duration;

use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{SyncKind, SyncSpans, SyncStatus};
use hdrhistogram::Histogram;
use parking_lot::Mutex;

/// Every kind, in the order of reports.
const KINDS: [SyncKind; 5] =
    [SyncKind::Log, SyncKind::Table, SyncKind::Values, SyncKind::Manifest, SyncKind::Other];

/// Latencies are clamped to this many microseconds. A device that needs a minute to sync is broken.
const MICROS_MAX: u64 = 60_000_000;

/// Significant digits per latency. An error of 1% is below the measurement noise.
const DIGITS: u8 = 2;

/// Slots of the last minute.
const SLOTS: usize = 6;

/// Length of a slot in nanoseconds: a sixth of a minute.
const SLOT_NANOS: u64 = 10_000_000_000;

/// Fsync latencies by kind of file.
pub struct SyncMeter {
    kinds: [(SyncKind, Mutex<Latencies>); KINDS.len()],
}

impl SyncMeter {
    /// Creates an empty meter.
    pub fn new() -> Self {
        Self { kinds: KINDS.map(|kind| (kind, Mutex::new(Latencies::new()))) }
    }

    /// Records a sync of a file of `kind` that ended at `now` and lasted `took`.
    pub fn record(&self, kind: SyncKind, now: MonoTime, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX).min(MICROS_MAX);
        if let Some(latencies) = self.latencies_of(kind) {
            let mut latencies = latencies.lock();
            latencies.record(slot_number(now), micros);
            latencies.last = Some((now, took));
        }
    }

    /// The start and end of the last log sync, if it started at or after `since`. A traced write uses this to find its sync.
    pub fn last_log_sync_since(&self, since: MonoTime) -> Option<(MonoTime, MonoTime)> {
        let (ended, took) = self.latencies_of(SyncKind::Log)?.lock().last?;
        let before = ended.since(since).checked_sub(took)?;
        Some((since.after(before), ended))
    }

    /// The statistics at `now`, for each kind with at least one sync.
    pub fn report(&self, now: MonoTime) -> Vec<SyncStatus> {
        let reports = self.kinds.iter().map(|(kind, latencies)| {
            let latencies = latencies.lock();
            let last_minute = summary(&latencies.last_minute(slot_number(now)));
            SyncStatus { kind: *kind, since_start: summary(&latencies.since_start), last_minute }
        });
        reports.filter(|status| status.since_start.count > 0).collect()
    }

    fn latencies_of(&self, kind: SyncKind) -> Option<&Mutex<Latencies>> {
        self.kinds.iter().find(|(candidate, _)| *candidate == kind).map(|(_, latencies)| latencies)
    }
}

impl Default for SyncMeter {
    fn default() -> Self {
        Self::new()
    }
}

/// The sync latencies of one kind of file.
struct Latencies {
    /// The end time and duration of the last sync.
    last: Option<(MonoTime, Duration)>,
    since_start: Histogram<u64>,
    slots: [Slot; SLOTS],
}

/// The latencies of one ten-second interval.
struct Slot {
    /// The index of the interval since startup.
    number: u64,
    latencies: Histogram<u64>,
}

impl Latencies {
    fn new() -> Self {
        let slots =
            std::array::from_fn(|number| Slot { number: number as u64, latencies: empty() });
        Self { last: None, since_start: empty(), slots }
    }

    fn record(&mut self, number: u64, micros: u64) {
        add(&mut self.since_start, micros);
        let Some(slot) = self.slots.iter_mut().find(|slot| is_same_place(slot.number, number))
        else {
            unreachable!("there is a slot for every remainder");
        };
        if slot.number < number {
            slot.latencies.reset();
            slot.number = number;
        }
        add(&mut slot.latencies, micros);
    }

    /// Merges the slots of the minute that ends with interval `number`.
    fn last_minute(&self, number: u64) -> Histogram<u64> {
        let mut joined = empty();
        let oldest = number.saturating_sub(SLOTS as u64 - 1);
        for slot in self.slots.iter().filter(|slot| slot.number >= oldest) {
            // Cannot fail: the histogram resizes automatically.
            let _ = joined.add(&slot.latencies);
        }
        joined
    }
}

fn is_same_place(one: u64, other: u64) -> bool {
    one % SLOTS as u64 == other % SLOTS as u64
}

fn slot_number(now: MonoTime) -> u64 {
    now.as_nanos() / SLOT_NANOS
}

fn empty() -> Histogram<u64> {
    Histogram::new(DIGITS).expect("the digits are within 0..=5")
}

fn add(latencies: &mut Histogram<u64>, micros: u64) {
    // Cannot fail: the histogram resizes automatically, and `MICROS_MAX` is far below its limit.
    let _ = latencies.record(micros);
}

fn summary(latencies: &Histogram<u64>) -> SyncSpans {
    if latencies.is_empty() {
        return SyncSpans::default();
    }
    SyncSpans {
        count: latencies.len(),
        p50_us: latencies.value_at_quantile(0.5),
        p99_us: latencies.value_at_quantile(0.99),
        max_us: latencies.max(),
    }
}
