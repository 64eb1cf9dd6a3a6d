//! The latency of client requests, by operation, consistency level and result.

use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::topology::Right;
use atoll_protocol::wire::{Failure, RequestCounts};

use crate::telemetry::{DurationHistogram, Durations, Sample, Value};

/// The operation and consistency level of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// A get at this level.
    Get(Level),
    /// A put at this level.
    Put(Level),
    /// A transaction that needs this right. In the totals it is a get or a put at `QUORUM`.
    Transaction(Right),
}

/// The values of the `level` label. `LOCAL_QUORUM+k` has one value for all k.
const LEVELS: [&str; 9] = [
    "ONE",
    "TWO",
    "THREE",
    "LOCAL_ONE",
    "LOCAL_QUORUM",
    "QUORUM",
    "EACH_QUORUM",
    "ALL",
    "LOCAL_QUORUM+k",
];

/// The values of the `result` label.
const RESULTS: [&str; 5] = ["ok", "unavailable", "timeout", "overloaded", "error"];

/// The indices in [`RESULTS`] of executed requests, and of those rejected for overload.
const SERVED: [usize; 2] = [0, 4];
const REFUSED: usize = 3;

/// The indices in [`LEVELS`] of the levels that one datacenter can satisfy.
const LOCAL: [usize; 3] = [0, 3, 4];

/// Selects the requests whose latencies are included in the totals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// All requests.
    Everywhere,
    /// Only requests that wait for no other datacenter.
    OwnDatacenter,
}

/// Request counts and latencies, either cumulative or for an interval.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RequestTotals {
    /// The number of executed requests.
    served: u64,
    /// The number of requests rejected for overload.
    pub refused: u64,
    /// The latency buckets of the successful requests in scope.
    took: Vec<u64>,
}

/// A latency histogram for each operation, level and result.
#[derive(Debug, Default)]
pub struct RequestDurations {
    gets: OfLevels,
    puts: OfLevels,
    atomic_reads: OfResults,
    atomic_writes: OfResults,
}

type OfResults = [DurationHistogram; RESULTS.len()];
type OfLevels = [OfResults; LEVELS.len()];

impl RequestDurations {
    /// Records the latency and result of a request.
    pub fn record(&self, asked: RequestKind, took: Duration, failure: Option<&Failure>) {
        let of_results = match asked {
            RequestKind::Get(level) => self.gets.get(place_of(level)),
            RequestKind::Put(level) => self.puts.get(place_of(level)),
            RequestKind::Transaction(Right::Read) => Some(&self.atomic_reads),
            RequestKind::Transaction(_) => Some(&self.atomic_writes),
        };
        let histogram = of_results.and_then(|results| results.get(result_of(failure)));
        if let Some(histogram) = histogram {
            histogram.record(took);
        }
    }

    /// The totals since startup.
    pub fn totals(&self, scope: Scope) -> RequestTotals {
        let mut totals = RequestTotals::default();
        for (of_levels, atomic) in self.by_access() {
            let atomic = (place_of(Level::Quorum), atomic);
            for (level, of_results) in of_levels.iter().enumerate().chain([atomic]) {
                let durations: Vec<_> =
                    of_results.iter().map(|result| result.durations().buckets).collect();
                let count =
                    |result: usize| durations.get(result).map_or(0, |buckets| buckets.iter().sum());
                totals.refused += count(REFUSED);
                totals.served += SERVED.into_iter().map(count).sum::<u64>();
                if scope == Scope::Everywhere || LOCAL.contains(&level) {
                    totals.add(durations.first().map_or(&[], Vec::as_slice));
                }
            }
        }
        totals
    }

    /// The counts of reads and of writes, over all levels.
    pub(crate) fn reads_and_writes(&self) -> [RequestCounts; 2] {
        self.by_access().map(|(of_levels, atomic)| {
            let (mut totals, mut failed) = (RequestTotals::default(), 0);
            for [ok, failures @ ..] in of_levels.iter().chain([atomic]) {
                totals.add(&ok.durations().buckets);
                failed += failures.iter().map(|failure| failure.durations().count()).sum::<u64>();
            }
            RequestCounts { by_latency: totals.took, failed }
        })
    }

    /// A sample for each non-empty histogram.
    pub fn samples(&self) -> Vec<Sample> {
        let mut samples = Vec::new();
        let mut add = |operation: &str, level: &str, result: &str, durations: Durations| {
            if durations.count() > 0 {
                let labels = [("operation", operation), ("level", level), ("result", result)];
                let labels = labels.map(|(name, value)| (name, value.to_owned())).to_vec();
                samples.push(Sample { labels, value: Value::Durations(durations) });
            }
        };
        for (operation, of_levels) in [("get", &self.gets), ("put", &self.puts)] {
            for (level, of_results) in LEVELS.into_iter().zip(of_levels) {
                for (result, histogram) in RESULTS.into_iter().zip(of_results) {
                    add(operation, level, result, histogram.durations());
                }
            }
        }
        let atomic = self.atomic_reads.iter().zip(&self.atomic_writes);
        for (result, (reads, writes)) in RESULTS.into_iter().zip(atomic) {
            let (mut all, writes) = (reads.durations(), writes.durations());
            all.buckets.iter_mut().zip(writes.buckets).for_each(|(sum, count)| *sum += count);
            all.sum += writes.sum;
            add("transaction", "QUORUM", result, all);
        }
        samples
    }

    /// The histograms of reads and of writes: of single keys by level, and of transactions.
    fn by_access(&self) -> [(&OfLevels, &OfResults); 2] {
        [(&self.gets, &self.atomic_reads), (&self.puts, &self.atomic_writes)]
    }
}

impl RequestTotals {
    /// Totals for `served` requests in the lowest latency bucket.
    #[cfg(test)]
    pub(crate) fn fast(served: u64) -> Self {
        Self { served, refused: 0, took: vec![served] }
    }

    /// The number of requests served.
    pub fn served(&self) -> u64 {
        self.served
    }

    /// The difference from the `earlier` totals.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        let before = earlier.took.iter().chain(std::iter::repeat(&0));
        Self {
            served: self.served.saturating_sub(earlier.served),
            refused: self.refused.saturating_sub(earlier.refused),
            took: self
                .took
                .iter()
                .zip(before)
                .map(|(now, then)| now.saturating_sub(*then))
                .collect(),
        }
    }

    /// The p99 latency, rounded up to a bucket bound.
    pub fn p99(&self) -> Duration {
        Durations { buckets: self.took.clone(), sum: 0.0 }.quantile(0.99)
    }

    fn add(&mut self, buckets: &[u64]) {
        self.took.resize(self.took.len().max(buckets.len()), 0);
        self.took.iter_mut().zip(buckets).for_each(|(sum, count)| *sum += count);
    }
}

fn place_of(level: Level) -> usize {
    match level {
        Level::One => 0,
        Level::Two => 1,
        Level::Three => 2,
        Level::LocalOne => 3,
        Level::LocalQuorum => 4,
        Level::Quorum => 5,
        Level::EachQuorum => 6,
        Level::All => 7,
        Level::LocalQuorumPlus(_) => 8,
    }
}

fn result_of(failure: Option<&Failure>) -> usize {
    match failure {
        None => 0,
        Some(Failure::Unavailable { .. } | Failure::NotServing { .. }) => 1,
        Some(Failure::Unknown { .. } | Failure::Deadline { .. }) => 2,
        Some(Failure::Overloaded { .. }) => 3,
        Some(_) => 4,
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::limits::Limit;

    use super::*;

    #[test]
    fn totals_tell_what_was_served_lately_and_how_fast() {
        let durations = RequestDurations::default();
        let millis = Duration::from_millis;
        let refused = crate::request::coordinator::overloaded(Limit::OperationsInflight);
        durations.record(RequestKind::Get(Level::One), millis(700), None);
        let before = durations.totals(Scope::OwnDatacenter);
        for _ in 0..99 {
            durations.record(RequestKind::Get(Level::LocalQuorum), millis(4), None);
        }
        durations.record(RequestKind::Put(Level::EachQuorum), millis(150), None);
        durations.record(RequestKind::Put(Level::LocalQuorum), millis(1), Some(&refused));
        let lately = durations.totals(Scope::OwnDatacenter).since(&before);
        assert_eq!((lately.served(), lately.refused, lately.p99()), (100, 1, millis(5)));
        let all = durations.totals(Scope::Everywhere);
        assert_eq!(all.p99(), millis(200), "the oceans count");
    }

    #[test]
    fn transactions_have_their_own_label_and_count_in_the_totals_as_requests_at_quorum() {
        let (named, plain) = (RequestDurations::default(), RequestDurations::default());
        let (read, write) = (Duration::from_millis(3), Duration::from_secs(3));
        named.record(RequestKind::Transaction(Right::Read), read, None);
        named.record(RequestKind::Transaction(Right::Write), write, None);
        plain.record(RequestKind::Get(Level::Quorum), read, None);
        plain.record(RequestKind::Put(Level::Quorum), write, None);
        for scope in [Scope::Everywhere, Scope::OwnDatacenter] {
            assert_eq!(named.totals(scope), plain.totals(scope));
        }
        assert_eq!(named.reads_and_writes(), plain.reads_and_writes());
        let samples = named.samples();
        let [Sample { labels, value: Value::Durations(durations) }] = samples.as_slice() else {
            panic!("all transactions share one histogram")
        };
        assert_eq!((labels[0].1.as_str(), durations.count()), ("transaction", 2));
    }

    #[test]
    fn a_request_counts_by_what_it_asked_and_how_it_ended() {
        let durations = RequestDurations::default();
        let unknown =
            Failure::Unknown { level: Level::LocalQuorumPlus(2), dc: None, needed: 3, acked: 2 };
        let took = Duration::from_millis(3);
        durations.record(RequestKind::Get(Level::One), took, None);
        durations.record(RequestKind::Put(Level::LocalQuorumPlus(2)), took, Some(&unknown));
        let labels = |sample: &Sample| {
            sample.labels.iter().map(|(_, value)| value.clone()).collect::<Vec<_>>().join(" ")
        };
        let counted: Vec<String> = durations.samples().iter().map(labels).collect();
        assert_eq!(counted, ["get ONE ok", "put LOCAL_QUORUM+k timeout"]);
        let named = Level::NAMED.map(|level| LEVELS[place_of(level)].to_owned());
        assert_eq!(named.to_vec(), Level::NAMED.map(|level| level.to_string()).to_vec());
    }
}
