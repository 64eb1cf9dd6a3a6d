//! Sums up the nodes' replication reports for each ordered pair of datacenters.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_client::Name;
use atoll_protocol::wire::methods::ReplicationLink;
use schemars::JsonSchema;
use serde::Serialize;

use super::{ClusterReport, DcHealth, Liveness, NodeHealth};
use crate::text::millis;

/// Replication from one datacenter to another. The figures cover the nodes that have reported, and are null if none has.
#[derive(Serialize, JsonSchema)]
#[non_exhaustive]
pub struct DcReplication {
    /// The sending datacenter.
    #[schemars(with = "String")]
    pub from: Name,
    /// The receiving datacenter.
    #[schemars(with = "String")]
    pub to: Name,
    /// The age of the oldest write that the receiver may lack.
    pub lag_ms: Option<u64>,
    /// Whether the true lag is unknown, and may be much lower.
    pub lag_is_upper_bound: bool,
    /// Hints on disk, one per key and remote replica.
    pub backlog_hints: Option<u64>,
    /// Bytes that wait in memory.
    pub queued_bytes: Option<u64>,
    /// Bytes sent since each node started, after compression.
    pub sent_bytes: Option<u64>,
    /// The same before compression.
    pub uncompressed_bytes: Option<u64>,
    /// The recent sending rate.
    pub bytes_per_second: Option<u64>,
    /// The bandwidth limit; null without one.
    pub bytes_per_second_max: Option<u64>,
    /// The estimated time until the backlog is sent; null if it is not shrinking.
    pub catch_up_ms: Option<u64>,
    /// The datacenters that forward writes around a cut link.
    #[schemars(with = "Vec<String>")]
    pub detours: BTreeSet<Name>,
    /// The receiving nodes that some sender cannot reach.
    #[schemars(with = "Vec<String>")]
    pub unreachable_nodes: BTreeSet<Name>,
    /// The senders whose share is unknown, because they have not answered.
    #[schemars(with = "Vec<String>")]
    pub unknown_nodes: Vec<Name>,
    /// The highest lag that is not just an upper bound.
    #[serde(skip)]
    pub(super) measured_lag: Duration,
}

impl ClusterReport {
    /// One entry per ordered pair of datacenters; none if no node reports its replication.
    pub fn replication(&self) -> Vec<DcReplication> {
        if self.nodes.iter().all(|node| node.replication.is_none()) {
            return Vec::new();
        }
        let dcs = self.dcs();
        let pairs = dcs.iter().flat_map(|from| dcs.iter().map(move |to| (from, to)));
        pairs
            .filter(|(from, to)| from.name != to.name)
            .map(|(from, to)| self.replication_between(from, to))
            .collect()
    }

    pub(super) fn replication_between(
        &self,
        from: &DcHealth<'_>,
        target: &DcHealth<'_>,
    ) -> DcReplication {
        let to = target.name;
        let links: Vec<_> = from.nodes.iter().filter_map(|node| link_of(node, to)).collect();
        let sum = |figure: fn(&ReplicationLink) -> u64| {
            links.iter().copied().map(figure).reduce(u64::saturating_add)
        };
        let lag = links.iter().map(|link| link.lag).max();
        let measured = links.iter().filter(|link| !link.is_upper_bound).map(|link| link.lag).max();
        let mut unreachable = BTreeSet::from_iter(links.iter().flat_map(|link| &link.unreachable));
        if links.iter().any(|link| link.reachable_nodes.is_some()) {
            // The lists are truncated.
            let is_cut = from.counts_none_reachable(target);
            let missing = target.nodes.iter().filter(|node| {
                is_cut || (node.liveness == Liveness::Down && !self.cut_off.contains(&node.name))
            });
            unreachable.extend(missing.map(|node| &node.name));
        }
        let unknown = from.nodes.iter().filter(|node| node.replication.is_none());
        DcReplication {
            from: from.name.clone(),
            to: to.clone(),
            lag_ms: lag.map(millis),
            lag_is_upper_bound: lag > measured,
            backlog_hints: sum(|link| link.backlog_hints),
            queued_bytes: sum(|link| link.queued_bytes),
            sent_bytes: sum(|link| link.sent_bytes),
            uncompressed_bytes: sum(|link| link.uncompressed_bytes),
            bytes_per_second: sum(|link| link.bytes_per_second),
            bytes_per_second_max: self.network.link(from.name, to).settings.bytes_per_second_max,
            catch_up_ms: catch_up_ms(&links),
            detours: links.iter().filter_map(|link| link.detour.clone()).collect(),
            unreachable_nodes: unreachable.into_iter().cloned().collect(),
            unknown_nodes: unknown.map(|node| node.name.clone()).collect(),
            measured_lag: measured.unwrap_or_default(),
        }
    }
}

/// The time of the slowest sender. The senders share one link, so if one of them is not catching up yet, their total counts.
fn catch_up_ms(links: &[&ReplicationLink]) -> Option<u64> {
    if links.iter().all(|link| link.backlog_hints == 0 || link.catch_up.is_some()) {
        return links.iter().map(|link| millis(link.catch_up.unwrap_or_default())).max();
    }
    let backlog = links.iter().map(|link| link.backlog_hints).fold(0, u64::saturating_add);
    let trend = links.iter().map(|link| link.backlog_trend).fold(0, i64::saturating_add);
    backlog.saturating_mul(60_000).checked_div(trend.min(0).unsigned_abs())
}

pub(super) fn link_of<'a>(node: &'a NodeHealth, to: &Name) -> Option<&'a ReplicationLink> {
    node.replication.as_ref()?.iter().find(|link| link.peer_dc == *to)
}
