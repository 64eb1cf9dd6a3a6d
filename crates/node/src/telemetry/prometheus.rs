//! Metrics as text that Prometheus reads (exposition format 0.0.4).

use std::fmt::Write;

use super::Durations;
use super::metric::{Family, MetricKind, Sample, Snapshot, Value};

/// The content type of the text.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

impl Snapshot {
    /// Renders the snapshot in the Prometheus text format.
    pub fn to_prometheus(&self) -> String {
        let mut text = String::new();
        for family in self.families.iter().filter(|family| !family.samples.is_empty()) {
            self.write_family(&mut text, family);
        }
        text
    }

    fn write_family(&self, text: &mut String, Family { metric, samples }: &Family) {
        let name = metric.prometheus_name();
        let kind = match metric.kind {
            MetricKind::Counter => "counter",
            MetricKind::Gauge => "gauge",
            MetricKind::Histogram => "histogram",
        };
        let help = metric.help.replace('\\', "\\\\").replace('\n', "\\n");
        // Writing to a string does not fail.
        let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
        for Sample { labels, value } in samples {
            match value {
                Value::Number(value) => self.write_line(text, &name, labels, *value),
                Value::Durations(durations) => {
                    self.write_durations(text, &name, labels, durations);
                }
            }
        }
    }

    /// Writes a histogram. Prometheus buckets are cumulative.
    #[expect(clippy::cast_precision_loss, reason = "metrics are floats everywhere")]
    fn write_durations(
        &self,
        text: &mut String,
        name: &str,
        labels: &[(&'static str, String)],
        durations: &Durations,
    ) {
        let bounds = Durations::bounds().map(|bound| bound.to_string());
        let mut sum = 0;
        for (bound, count) in bounds.chain(["+Inf".to_owned()]).zip(&durations.buckets) {
            sum += count;
            let mut labels = labels.to_vec();
            labels.push(("le", bound));
            self.write_line(text, &format!("{name}_bucket"), &labels, sum as f64);
        }
        self.write_line(text, &format!("{name}_sum"), labels, durations.sum);
        self.write_line(text, &format!("{name}_count"), labels, sum as f64);
    }

    fn write_line(
        &self,
        text: &mut String,
        name: &str,
        labels: &[(&'static str, String)],
        value: f64,
    ) {
        text.push_str(name);
        self.write_labels(text, labels);
        let _ = writeln!(text, " {value}");
    }

    fn write_labels(&self, text: &mut String, labels: &[(&'static str, String)]) {
        let mut separator = '{';
        for (label, value) in self.node.iter().chain(labels) {
            let value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            let _ = write!(text, "{separator}{label}=\"{value}\"");
            separator = ',';
        }
        if separator == ',' {
            text.push('}');
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Metric;
    use super::*;

    #[test]
    fn names_have_units_and_labels_are_escaped() {
        let sent = Metric::counter("atoll.repair.traffic", "By", "Bytes of repair.");
        let lag = Metric::gauge("atoll.replication.lag", "s", "How old\nthe oldest write is.");
        let nodes = Metric::gauge("atoll.cluster.nodes", "{node}", "Nodes.");
        let snapshot = Snapshot {
            node: vec![("node", "eu-1".to_owned())],
            families: vec![
                sent.is(1_048_576.0),
                lag.of([(vec![("destination_dc", "u\"s\\".to_owned())], 0.25)]),
                nodes.of([]),
            ],
        };
        let expected = "# HELP atoll_repair_traffic_bytes_total Bytes of repair.\n\
                        # TYPE atoll_repair_traffic_bytes_total counter\n\
                        atoll_repair_traffic_bytes_total{node=\"eu-1\"} 1048576\n\
                        # HELP atoll_replication_lag_seconds How old\\nthe oldest write is.\n\
                        # TYPE atoll_replication_lag_seconds gauge\n\
                        atoll_replication_lag_seconds{node=\"eu-1\",destination_dc=\"u\\\"s\\\\\"} 0.25\n";
        assert_eq!(snapshot.to_prometheus(), expected);
    }
}
