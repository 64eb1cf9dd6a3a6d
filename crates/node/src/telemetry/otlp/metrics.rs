//! Feeds snapshots of the node's atomic counters to the OpenTelemetry SDK.
//!
//! Counters and gauges are observable instruments that read the latest snapshot. The SDK has no observable histogram, so the growth
//! of each bucket since the last snapshot is recorded again, with values that reproduce its count and the sum.
//!
//! Invariant: every point has the labels of a scraped sample, so that the same queries work on both.

use std::sync::{Arc, Weak};
use std::time::Duration;

use atoll_protocol::collections::{VecMap, VecSet};
use opentelemetry::KeyValue;
use opentelemetry::metrics::{AsyncInstrument, BoundHistogram, Meter, MeterProvider};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::metrics::data::ResourceMetrics;
use opentelemetry_sdk::metrics::reader::MetricReader;
use opentelemetry_sdk::metrics::{
    Aggregation, Instrument, InstrumentKind, ManualReader, Pipeline, SdkMeterProvider, Stream,
    Temporality,
};
use parking_lot::Mutex;

use super::resource::scope;
use crate::telemetry::{Durations, Family, Metric, MetricKind, Sample, Snapshot, Value};

/// The name of a metric, and the labels of one of its samples.
type SeriesId = (&'static str, Vec<(&'static str, String)>);

/// The SDK's instruments for the metrics of one node.
pub(crate) struct Instruments {
    /// The provider is kept only because dropping it would shut the reader down.
    _provider: SdkMeterProvider,
    meter: Meter,
    reader: SharedReader,
    latest: Arc<Mutex<Snapshot>>,
    observed: VecSet<&'static str>,
    /// Each histogram with the totals already recorded in it.
    histograms: VecMap<SeriesId, (BoundHistogram<f64>, Durations)>,
}

impl Instruments {
    pub(crate) fn new(resource: Resource, temporality: Temporality) -> Self {
        let reader =
            SharedReader(Arc::new(ManualReader::builder().with_temporality(temporality).build()));
        let provider = SdkMeterProvider::builder()
            .with_resource(resource)
            .with_reader(reader.clone())
            .with_view(buckets)
            .build();
        Self {
            meter: provider.meter_with_scope(scope()),
            _provider: provider,
            reader,
            latest: Arc::default(),
            observed: VecSet::new(),
            histograms: VecMap::new(),
        }
    }

    /// `snapshot` in the SDK's data model. Takes CPU time in proportion to the requests since the last call.
    pub(crate) fn collect(&mut self, snapshot: Snapshot) -> ResourceMetrics {
        for family in &snapshot.families {
            if family.metric.kind == MetricKind::Histogram {
                self.record(&snapshot, family);
            } else if self.observed.insert(family.metric.name) {
                self.observe(family.metric);
            }
        }
        *self.latest.lock() = snapshot;
        let mut metrics = ResourceMetrics::default();
        if let Err(error) = self.reader.collect(&mut metrics) {
            tracing::warn!(%error, "metrics were not collected");
        }
        metrics
    }

    fn observe(&self, Metric { name, kind, unit, help }: Metric) {
        let latest = Arc::clone(&self.latest);
        let callback = move |instrument: &dyn AsyncInstrument<f64>| {
            let snapshot = latest.lock();
            let families = snapshot.families.iter().filter(|family| family.metric.name == name);
            for sample in families.flat_map(|family| &family.samples) {
                if let Value::Number(value) = sample.value {
                    instrument.observe(value, &attributes(&snapshot, sample));
                }
            }
        };
        if kind == MetricKind::Counter {
            self.meter
                .f64_observable_counter(name)
                .with_unit(unit)
                .with_description(help)
                .with_callback(callback)
                .build();
        } else {
            self.meter
                .f64_observable_gauge(name)
                .with_unit(unit)
                .with_description(help)
                .with_callback(callback)
                .build();
        }
    }

    fn record(&mut self, snapshot: &Snapshot, Family { metric, samples }: &Family) {
        for sample in samples {
            let Value::Durations(now) = &sample.value else { continue };
            let (histogram, recorded) =
                self.histograms.entry((metric.name, sample.labels.clone())).or_insert_with(|| {
                    let histogram = self
                        .meter
                        .f64_histogram(metric.name)
                        .with_unit(metric.unit)
                        .with_description(metric.help)
                        .build();
                    (
                        histogram.bind(&attributes(snapshot, sample)),
                        Durations { buckets: vec![0; now.buckets.len()], sum: 0.0 },
                    )
                });
            for (count, value) in growth(recorded, now) {
                (0..count).for_each(|_| histogram.record(value));
                recorded.sum += count as f64 * value;
            }
            recorded.buckets.clone_from(&now.buckets);
        }
    }
}

/// Returns a count and a value for each bucket, such that recording each value that many times turns `before` into `now`. Values
/// start at their bucket's lower bound, and are raised towards the upper bound until the histogram's sum matches.
fn growth(before: &Durations, now: &Durations) -> Vec<(u64, f64)> {
    let counts =
        now.buckets.iter().zip(&before.buckets).map(|(now, before)| now.saturating_sub(*before));
    let lowest = std::iter::once(0.0).chain(Durations::bounds().map(f64::next_up));
    let mut growth: Vec<(u64, f64)> = counts.zip(lowest).collect();
    let mut missing = now.sum
        - before.sum
        - growth.iter().map(|(count, value)| *count as f64 * value).sum::<f64>();
    for ((count, value), highest) in growth.iter_mut().zip(Durations::bounds().chain([f64::MAX])) {
        if *count > 0 && missing > 0.0 {
            let raised = highest.min(*value + missing / *count as f64);
            missing -= (raised - *value) * *count as f64;
            *value = raised;
        }
    }
    growth
}

/// Configures an SDK histogram to use the node's bucket bounds. Minimum and maximum are omitted, because the node does not
/// measure them.
fn buckets(instrument: &Instrument) -> Option<Stream> {
    let aggregation = Aggregation::ExplicitBucketHistogram {
        boundaries: Durations::bounds().collect(),
        record_min_max: false,
    };
    (instrument.kind() == InstrumentKind::Histogram)
        .then(|| Stream::builder().with_aggregation(aggregation).build().ok())?
}

fn attributes(snapshot: &Snapshot, sample: &Sample) -> Vec<KeyValue> {
    snapshot
        .node
        .iter()
        .chain(&sample.labels)
        .map(|(name, value)| KeyValue::new(*name, value.clone()))
        .collect()
}

/// The provider takes ownership of its reader; this keeps a handle to it.
#[derive(Clone, Debug)]
struct SharedReader(Arc<ManualReader>);

impl MetricReader for SharedReader {
    fn register_pipeline(&self, pipeline: Weak<Pipeline>) {
        self.0.register_pipeline(pipeline);
    }

    fn collect(&self, metrics: &mut ResourceMetrics) -> OTelSdkResult {
        self.0.collect(metrics)
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.0.force_flush()
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.0.shutdown_with_timeout(timeout)
    }

    fn temporality(&self, kind: InstrumentKind) -> Temporality {
        self.0.temporality(kind)
    }
}
