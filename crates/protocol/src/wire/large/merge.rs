//! Merges the results of many nodes into the entries of a few. The other entries stay, with empty results.
//!
//! Invariant: a client that adds up all entries, as every release does, gets the same totals as without the merge.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use super::lists::shorten_links;
use crate::collections::{VecMap, sort, tree_of};
use crate::ids::Name;
use crate::limits::META_BYTES_MAX;
use crate::topology::Topology;
use crate::wire::methods::{AuditPage, KeyTraffic, ReplicationLink, RequestCounts, Traffic};
use crate::wire::{NodeReply, to_json};

/// The size of a merged audit page. The rest of a message is for the nodes' names and problems.
const AUDIT_BYTES_MAX: usize = META_BYTES_MAX / 2;

/// The most entries in each list of a merged traffic report. A client, a keyspace and a key take up to 1,000 bytes together.
const TRAFFIC_ROWS_MAX: usize = 400;

/// The nodes' request counts are scaled to this common period before they are added up. It is so long that rounding changes a
/// node's rate by under 0.001 per second.
const TRAFFIC_PERIOD: Duration = Duration::from_secs(1_000);

/// Merges the nodes' audit pages into the first one, which keeps the newest `limit` records, or as many as fit in a message.
pub fn merge_audit(replies: &mut [NodeReply<AuditPage>], limit: usize) {
    let pages = results(replies).map(|page| AuditPage {
        records: take(&mut page.records),
        more: take(&mut page.more),
        problems: Vec::new(),
    });
    let AuditPage { mut records, more, .. } = AuditPage::merge(pages.collect(), limit.max(1));
    let mut bytes = 0;
    let fitting = records.iter().take_while(|record| {
        bytes += to_json(record).len();
        bytes <= AUDIT_BYTES_MAX
    });
    let count = fitting.count().max(1);
    if let Some(first) = results(replies).next() {
        first.more = more || count < records.len();
        records.truncate(count);
        first.records = records;
    }
}

/// Merges the nodes' traffic reports, and moves the busiest entries of the whole cluster to the first one.
pub fn merge_traffic(replies: &mut [NodeReply<Traffic>]) {
    let mut clients = BTreeMap::<String, RequestCounts>::new();
    let mut keyspaces = clients.clone();
    let mut keys = BTreeMap::<(String, String), u64>::new();
    for traffic in results(replies).map(take) {
        let millis = traffic.period.as_millis().max(1_000);
        let scale = |count: u64| {
            let scaled = u128::from(count) * TRAFFIC_PERIOD.as_millis() / millis;
            u64::try_from(scaled).unwrap_or(u64::MAX)
        };
        for (sums, rows) in [(&mut clients, traffic.clients), (&mut keyspaces, traffic.keyspaces)] {
            for (name, counts) in rows {
                *sums.entry(name).or_default() += RequestCounts {
                    reads: scale(counts.reads),
                    writes: scale(counts.writes),
                    denied: scale(counts.denied),
                    rate_limited: scale(counts.rate_limited),
                    over_share: scale(counts.over_share),
                    failed: scale(counts.failed),
                    in_flight: counts.in_flight,
                };
            }
        }
        for KeyTraffic { keyspace, key, requests } in traffic.keys {
            *keys.entry((keyspace, key)).or_default() += scale(requests);
        }
    }
    if let Some(first) = results(replies).next() {
        *first = Traffic {
            period: TRAFFIC_PERIOD,
            clients: tree_of(busiest(clients, RequestCounts::total)),
            keyspaces: tree_of(busiest(keyspaces, RequestCounts::total)),
            keys: busiest(keys, |requests| *requests)
                .map(|((keyspace, key), requests)| KeyTraffic { keyspace, key, requests })
                .collect(),
        };
    }
}

/// Adds up the nodes' replication reports for each pair of datacenters, and stores each sum in the first reply that had such a
/// report. The reply of `coordinator` is left unchanged.
pub fn merge_replication(
    replies: &mut [NodeReply<Vec<ReplicationLink>>],
    coordinator: &Name,
    topology: &Topology,
) {
    let mut sums = VecMap::<_, (usize, ReplicationLink)>::new();
    for (position, reply) in replies.iter_mut().enumerate() {
        let Ok(links) = &mut reply.result else { continue };
        if reply.node == *coordinator {
            continue;
        }
        shorten_links(links, topology);
        for link in take(links) {
            // Merge links whose lag is only an upper bound separately, so that such a bound cannot hide a measured lag.
            let key = (reply.dc.clone(), link.peer_dc.clone(), link.is_upper_bound);
            sums.entry(key).and_modify(|(_, sum)| add_link(sum, &link)).or_insert((position, link));
        }
    }
    for (position, mut link) in sums.into_values() {
        sort::ascending(&mut link.unreachable);
        link.unreachable.dedup();
        shorten_links(std::slice::from_mut(&mut link), topology);
        if let Some(Ok(links)) = replies.get_mut(position).map(|reply| &mut reply.result) {
            links.push(link);
        }
    }
}

fn add_link(sum: &mut ReplicationLink, link: &ReplicationLink) {
    let is_stuck = |link: &ReplicationLink| link.backlog_hints > 0 && link.catch_up.is_none();
    let is_shrinking = !is_stuck(sum) && !is_stuck(link);
    sum.catch_up = sum.catch_up.max(link.catch_up).filter(|_| is_shrinking);
    sum.lag = sum.lag.max(link.lag);
    sum.backlog_hints = sum.backlog_hints.saturating_add(link.backlog_hints);
    sum.queued_bytes = sum.queued_bytes.saturating_add(link.queued_bytes);
    sum.sent_bytes = sum.sent_bytes.saturating_add(link.sent_bytes);
    sum.uncompressed_bytes = sum.uncompressed_bytes.saturating_add(link.uncompressed_bytes);
    sum.bytes_per_second = sum.bytes_per_second.saturating_add(link.bytes_per_second);
    sum.backlog_trend = sum.backlog_trend.saturating_add(link.backlog_trend);
    sum.detour = sum.detour.take().or_else(|| link.detour.clone());
    sum.reachable_nodes = sum.reachable_nodes.max(link.reachable_nodes);
    sum.unreachable.extend_from_slice(&link.unreachable);
}

fn results<T>(replies: &mut [NodeReply<T>]) -> impl Iterator<Item = &mut T> {
    replies.iter_mut().flat_map(|reply| &mut reply.result)
}

fn busiest<K, V>(rows: BTreeMap<K, V>, requests: fn(&V) -> u64) -> impl Iterator<Item = (K, V)> {
    let mut rows: Vec<_> = rows.into_iter().collect();
    sort::by_key(&mut rows, |(_, row)| Reverse(requests(row)));
    rows.into_iter().take(TRAFFIC_ROWS_MAX)
}
