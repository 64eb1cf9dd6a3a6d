//! Metric definitions and snapshots.

use super::Durations;

/// The definition of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metric {
    /// Its OpenTelemetry name, such as `atoll.replication.lag`.
    pub name: &'static str,
    /// The metric type.
    pub kind: MetricKind,
    /// The unit as UCUM writes it: `s`, `By`, or an annotation in braces. Collectors would append any other unit to the name.
    pub unit: &'static str,
    /// A description of one or two sentences.
    pub help: &'static str,
}

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    /// A sum that only grows, from zero at the start of the node.
    Counter,
    /// A value that goes up and down.
    Gauge,
    /// A distribution of durations, cumulative since the node started.
    Histogram,
}

/// A metric with its values at one moment.
#[derive(Clone, Debug, PartialEq)]
pub struct Family {
    /// The definition.
    pub metric: Metric,
    /// One for each combination of labels.
    pub samples: Vec<Sample>,
}

/// One value of a metric.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// The label names and values. All samples of a metric have the same names.
    pub labels: Vec<(&'static str, String)>,
    /// The value.
    pub value: Value,
}

/// The value of a sample.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// The value of a counter or gauge.
    Number(f64),
    /// The value of a histogram.
    Durations(Durations),
}

/// All metrics of a node at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Snapshot {
    /// The labels that identify the node, which are added to every sample.
    pub node: Vec<(&'static str, String)>,
    /// The metrics, each once.
    pub families: Vec<Family>,
}

impl Metric {
    /// Defines a counter.
    pub const fn counter(name: &'static str, unit: &'static str, help: &'static str) -> Self {
        Self { name, kind: MetricKind::Counter, unit, help }
    }

    /// Defines a gauge.
    pub const fn gauge(name: &'static str, unit: &'static str, help: &'static str) -> Self {
        Self { name, kind: MetricKind::Gauge, unit, help }
    }

    /// Defines a histogram of durations.
    pub const fn histogram(name: &'static str, unit: &'static str, help: &'static str) -> Self {
        Self { name, kind: MetricKind::Histogram, unit, help }
    }

    /// Its name in Prometheus: with the unit in words, and `_total` at the end of a counter.
    pub fn prometheus_name(&self) -> String {
        let mut name = self.name.replace('.', "_");
        let unit = match self.unit {
            "s" => "_seconds",
            "By" => "_bytes",
            _ => "",
        };
        name.push_str(unit);
        if self.kind == MetricKind::Counter {
            name.push_str("_total");
        }
        name
    }

    /// The metric with a single value that has no labels.
    pub fn is(self, value: f64) -> Family {
        self.of([(Vec::new(), value)])
    }

    /// The metric with a value for each combination of labels.
    pub fn of(
        self,
        samples: impl IntoIterator<Item = (Vec<(&'static str, String)>, f64)>,
    ) -> Family {
        let sample = |(labels, value)| Sample { labels, value: Value::Number(value) };
        Family { metric: self, samples: samples.into_iter().map(sample).collect() }
    }
}
