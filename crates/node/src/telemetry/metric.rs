//! Metrics: what they are called, and what was measured at one moment.

use super::Durations;

/// The definition of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metric {
    /// Its OpenTelemetry name, such as `atoll.replication.lag`.
    pub name: &'static str,
    /// How its values relate to each other.
    pub kind: MetricKind,
    /// The unit as UCUM writes it: `s`, `By`, or an annotation in braces. Collectors would append any other unit to the name.
    pub unit: &'static str,
    /// One or two sentences for people.
    pub help: &'static str,
}

/// How the values of a metric relate to each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    /// A sum that only grows, from zero at the start of the node.
    Counter,
    /// A value that goes up and down.
    Gauge,
    /// Durations, counted by their length from the start of the node.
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
    /// What the value is of. Names are the same in all samples of a metric.
    pub labels: Vec<(&'static str, String)>,
    /// The value.
    pub value: Value,
}

/// A value, as the kind of its metric demands.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// Of a counter or a gauge.
    Number(f64),
    /// Of a histogram.
    Durations(Durations),
}

/// All metrics of a node at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Snapshot {
    /// Which node it is: labels of every sample.
    pub node: Vec<(&'static str, String)>,
    /// The metrics, each once.
    pub families: Vec<Family>,
}

impl Metric {
    /// A sum that only grows.
    pub const fn counter(name: &'static str, unit: &'static str, help: &'static str) -> Self {
        Self { name, kind: MetricKind::Counter, unit, help }
    }

    /// A value that goes up and down.
    pub const fn gauge(name: &'static str, unit: &'static str, help: &'static str) -> Self {
        Self { name, kind: MetricKind::Gauge, unit, help }
    }

    /// Durations by their length.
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
