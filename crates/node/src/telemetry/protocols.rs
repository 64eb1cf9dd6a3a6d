//! Client traffic by protocol: QUIC, and the gateways that have registered.

#![expect(clippy::cast_precision_loss, reason = "metrics are floats")]

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::wire::ListenerStatus;
use parking_lot::{Mutex, RwLock};

use super::{DurationHistogram, Family, Metric, Sample, Value};

const REQUESTS: Metric =
    Metric::counter("atoll.node.requests", "{request}", "Client requests by protocol.");
const DURATION: Metric = Metric::histogram(
    "atoll.gateway.request.duration",
    "s",
    "Gateway requests by protocol, operation and result, from the request headers to the response.",
);
const CONNECTIONS: Metric =
    Metric::gauge("atoll.gateway.connections", "{connection}", "Open gateway connections.");
const EVICTIONS: Metric = Metric::counter(
    "atoll.gateway.evictions",
    "{connection}",
    "Connections that were closed or refused at the connection limit.",
);

/// The metrics of this module.
pub const DEFINITIONS: [Metric; 4] = [REQUESTS, DURATION, CONNECTIONS, EVICTIONS];

/// All protocols of one node.
#[derive(Default)]
pub struct Protocols {
    quic_requests: AtomicU64,
    gateways: Mutex<Vec<Arc<GatewayMeter>>>,
}

/// The measurements of one gateway.
pub struct GatewayMeter {
    protocol: &'static str,
    listener: ListenerStatus,
    /// Request latencies by operation and result. The labels are static strings, which bounds the number of series.
    durations: RwLock<VecMap<(&'static str, &'static str), DurationHistogram>>,
    connections: AtomicU64,
    evictions: AtomicU64,
}

impl Protocols {
    /// Counts a request that came over QUIC.
    pub fn count_quic_request(&self) {
        self.quic_requests.fetch_add(1, Ordering::Relaxed);
    }

    /// Adds a gateway to the metrics and the status.
    pub fn register(&self, protocol: &'static str, listener: ListenerStatus) -> Arc<GatewayMeter> {
        let (durations, connections, evictions) = Default::default();
        let meter =
            Arc::new(GatewayMeter { protocol, listener, durations, connections, evictions });
        self.gateways.lock().push(meter.clone());
        meter
    }

    /// The sockets of the gateways.
    pub fn listeners(&self) -> Vec<ListenerStatus> {
        self.gateways.lock().iter().map(|gateway| gateway.listener.clone()).collect()
    }

    /// The current values.
    pub fn metrics(&self) -> [Family; 4] {
        let label = |protocol: &str| vec![("protocol", protocol.to_owned())];
        let value =
            |protocol, count: &AtomicU64| (label(protocol), count.load(Ordering::Relaxed) as f64);
        let gateways = self.gateways.lock();
        let (mut requests, mut samples) = (vec![value("quic", &self.quic_requests)], Vec::new());
        for gateway in gateways.iter() {
            let mut count = 0;
            for (&(operation, result), histogram) in gateway.durations.read().iter() {
                let (mut labels, durations) = (label(gateway.protocol), histogram.durations());
                labels.extend([("operation", operation.to_owned()), ("result", result.to_owned())]);
                count += durations.count();
                samples.push(Sample { labels, value: Value::Durations(durations) });
            }
            requests.push((label(gateway.protocol), count as f64));
        }
        [
            REQUESTS.of(requests),
            Family { metric: DURATION, samples },
            CONNECTIONS
                .of(gateways.iter().map(|gateway| value(gateway.protocol, &gateway.connections))),
            EVICTIONS
                .of(gateways.iter().map(|gateway| value(gateway.protocol, &gateway.evictions))),
        ]
    }
}

impl GatewayMeter {
    /// Records a request.
    pub fn record(&self, operation: &'static str, result: &'static str, duration: Duration) {
        if let Some(histogram) = self.durations.read().get(&(operation, result)) {
            return histogram.record(duration);
        }
        self.durations.write().entry((operation, result)).or_default().record(duration);
    }

    /// Sets the number of open connections.
    pub fn set_connections(&self, count: usize) {
        self.connections.store(count as u64, Ordering::Relaxed);
    }

    /// Counts a connection that was closed or refused at the limit.
    pub fn count_eviction(&self) {
        self.evictions.fetch_add(1, Ordering::Relaxed);
    }
}
