//! Rates and latency percentiles between two summaries of a node.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_client::Name;
use atoll_node::telemetry::Durations;
use atoll_protocol::wire::{NodeSummary, RequestCounts};
use schemars::JsonSchema;
use serde::Serialize;

/// An average over a longer time is not current. Browsers poll once a minute from a background tab.
const WINDOW_MAX: Duration = Duration::from_secs(90);

/// Everything is per second.
pub(super) struct Rates {
    pub(super) reads: RequestRate,
    pub(super) writes: RequestRate,
    pub(super) bytes_to: BTreeMap<Name, f64>,
}

pub(super) struct RequestRate {
    by_latency: Vec<f64>,
    failed: f64,
}

#[derive(Clone, Copy, Serialize, JsonSchema)]
pub(super) struct Rate {
    pub(super) per_second: f64,
    errors_per_second: f64,
    p50_us: Option<f64>,
    p95_us: Option<f64>,
    pub(super) p99_us: Option<f64>,
}

impl Rates {
    /// `None` after a restart or a long pause. Time is measured by the node itself, so network delays do not distort rates.
    pub(super) fn between(before: &NodeSummary, after: &NodeSummary) -> Option<Self> {
        let window = after.uptime.saturating_sub(before.uptime);
        if before.boot != after.boot || window.is_zero() || window > WINDOW_MAX {
            return None;
        }
        let rate =
            |before: u64, after: u64| after.saturating_sub(before) as f64 / window.as_secs_f64();
        let requests = |before: &RequestCounts, after: &RequestCounts| RequestRate {
            by_latency: before
                .by_latency
                .iter()
                .zip(&after.by_latency)
                .map(|(a, b)| rate(*a, *b))
                .collect(),
            failed: rate(before.failed, after.failed),
        };
        // When more nodes become reachable, the earlier bytes of their connections are counted again.
        let links = before
            .links
            .iter()
            .zip(&after.links)
            .filter(|(a, b)| a.dc == b.dc && a.reachable == b.reachable);
        Some(Self {
            reads: requests(&before.reads, &after.reads),
            writes: requests(&before.writes, &after.writes),
            bytes_to: links
                .map(|(a, b)| (b.dc.clone(), rate(a.sent_bytes, b.sent_bytes)))
                .collect(),
        })
    }
}

impl Rate {
    pub(super) fn sum<'a>(rates: impl IntoIterator<Item = &'a RequestRate>) -> Self {
        let (mut buckets, mut failed) = (vec![0.0; Durations::bounds().count() + 1], 0.0);
        for rate in rates {
            buckets.iter_mut().zip(&rate.by_latency).for_each(|(sum, rate)| *sum += rate);
            failed += rate.failed;
        }
        let succeeded: f64 = buckets.iter().sum();
        let [p50_us, p95_us, p99_us] = [0.5, 0.95, 0.99].map(|share| {
            (succeeded > 0.0).then(|| (latency_at(&buckets, share * succeeded) * 1e6).round())
        });
        let rounded = |rate: f64| (rate * 100.0).round() / 100.0;
        Self {
            per_second: rounded(succeeded + failed),
            errors_per_second: rounded(failed),
            p50_us,
            p95_us,
            p99_us,
        }
    }
}

/// The latency in seconds of the request at `rank`, interpolated within its bucket as Prometheus does.
fn latency_at(buckets: &[f64], mut rank: f64) -> f64 {
    let mut lower = 0.0;
    for (count, upper) in buckets.iter().zip(Durations::bounds()) {
        if rank <= *count {
            return lower + (upper - lower) * rank / count;
        }
        (rank, lower) = (rank - count, upper);
    }
    lower
}
