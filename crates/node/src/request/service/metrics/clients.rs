//! Metrics by client and keyspace, and those of the audit log.

use std::collections::BTreeMap;

use atoll_protocol::wire::methods::{RequestCounts, Traffic};

use super::Labels;
use super::catalogue::{
    AUDIT_LOST, AUDIT_UNWRITTEN, CLIENT_ERRORS, CLIENT_IN_FLIGHT, CLIENT_REQUESTS,
    KEYSPACE_REQUESTS,
};
use crate::request::service::Service;
use crate::telemetry::Family;

impl Service {
    pub(super) fn of_clients(&self) -> [Family; 6] {
        let Traffic { clients, keyspaces, .. } = self.reports.accounts.totals();
        let operations =
            |counts: &RequestCounts| [("read", counts.reads), ("write", counts.writes)];
        let errors = |counts: &RequestCounts| {
            [
                ("denied", counts.denied),
                ("rate_limit", counts.rate_limited),
                ("share", counts.over_share),
                ("failed", counts.failed),
            ]
        };
        [
            CLIENT_REQUESTS.of(samples(&clients, "client", "operation", operations)),
            CLIENT_ERRORS.of(samples(&clients, "client", "reason", errors)),
            CLIENT_IN_FLIGHT.of(clients
                .iter()
                .map(|(name, counts)| (vec![("client", name.clone())], counts.in_flight as f64))),
            KEYSPACE_REQUESTS.of(samples(&keyspaces, "keyspace", "operation", operations)),
            AUDIT_UNWRITTEN.is(self.audit().unwritten() as f64),
            AUDIT_LOST.is(self.audit().lost() as f64),
        ]
    }
}

/// One sample for each name and each of its `kinds`.
fn samples<const N: usize>(
    by_name: &BTreeMap<String, RequestCounts>,
    name_label: &'static str,
    kind_label: &'static str,
    kinds: fn(&RequestCounts) -> [(&'static str, u64); N],
) -> impl Iterator<Item = (Labels, f64)> {
    by_name.iter().flat_map(move |(name, counts)| {
        kinds(counts).map(|(kind, count)| {
            (vec![(name_label, name.clone()), (kind_label, kind.to_owned())], count as f64)
        })
    })
}
