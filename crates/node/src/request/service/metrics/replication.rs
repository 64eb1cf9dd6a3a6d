//! Metrics of the replication to each other datacenter.

use std::time::Duration;

use atoll_protocol::wire::methods::ReplicationLink;

use super::catalogue::{
    CATCH_UP, DETOUR, LAG_UNCERTAIN, REPLICATION_LIMIT, REPLICATION_QUEUED, REPLICATION_SENT,
    REPLICATION_UNCOMPRESSED,
};
use super::of_dc;
use crate::cluster::state::View;
use crate::request::service::Service;
use crate::telemetry::{Family, Metric};

impl Service {
    pub(super) fn of_replication(&self, view: &View) -> [Family; 7] {
        let links = self.parts.coordinator.replication_links();
        let family = |metric: Metric, value: &dyn Fn(&ReplicationLink) -> Option<f64>| {
            metric.of(links.iter().filter_map(|link| Some((of_dc(&link.peer_dc), value(link)?))))
        };
        [
            family(LAG_UNCERTAIN, &|link| Some(link.is_upper_bound.into())),
            family(REPLICATION_QUEUED, &|link| Some(link.queued_bytes as f64)),
            family(REPLICATION_SENT, &|link| Some(link.sent_bytes as f64)),
            family(REPLICATION_UNCOMPRESSED, &|link| Some(link.uncompressed_bytes as f64)),
            family(REPLICATION_LIMIT, &|link| {
                let (peer, _) = view.topology.dc_by_name(&link.peer_dc)?;
                let settings = view.topology.link_settings(self.parts.deps.cluster.own_dc(), peer);
                Some(settings.bytes_per_second_max? as f64)
            }),
            family(CATCH_UP, &|link| {
                let idle = (link.backlog_hints == 0).then_some(Duration::ZERO);
                Some(link.catch_up.or(idle)?.as_secs_f64())
            }),
            family(DETOUR, &|link| Some(link.detour.is_some().into())),
        ]
    }
}
