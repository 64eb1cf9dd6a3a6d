//! Metrics of publish and subscribe.

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::DcIndex;

use super::catalogue::{
    PUBSUB_DELIVERED, PUBSUB_PUBLISHED, PUBSUB_QUEUED, PUBSUB_SENT, PUBSUB_SLOW,
    PUBSUB_SUBSCRIPTIONS, PUBSUB_UNCONFIRMED,
};
use super::of_dc;
use crate::cluster::state::View;
use crate::request::service::Service;
use crate::telemetry::{Family, Metric};

impl Service {
    pub(super) fn of_pubsub(&self, view: &View) -> [Family; 7] {
        let statistics = self.pubsub.statistics();
        let by_dc = |metric: Metric, counts: &VecMap<DcIndex, u64>| {
            metric.of(view.topology.dc_indices().filter_map(|dc| {
                Some((of_dc(view.dc_name(dc)?), counts.get(&dc).copied().unwrap_or(0) as f64))
            }))
        };
        [
            PUBSUB_SUBSCRIPTIONS.is(statistics.subscriptions as f64),
            PUBSUB_PUBLISHED.is(statistics.totals.published as f64),
            PUBSUB_DELIVERED.is(statistics.delivered as f64),
            by_dc(PUBSUB_SENT, &statistics.totals.sent),
            by_dc(PUBSUB_UNCONFIRMED, &statistics.totals.unconfirmed),
            PUBSUB_QUEUED.is(statistics.queued_bytes as f64),
            PUBSUB_SLOW.is(statistics.slow_subscribers as f64),
        ]
    }
}
