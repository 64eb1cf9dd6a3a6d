//! The sizes and quotas of keyspaces. All nodes have the same figures, so in a large cluster only the collector reports them.

use std::time::Duration;

use super::Labels;
use super::catalogue::{
    KEYSPACE_DEAD, KEYSPACE_FULL, KEYSPACE_KEYS, KEYSPACE_QUOTA, KEYSPACE_SIZE,
};
use crate::cluster::state::View;
use crate::request::service::Service;
use crate::telemetry::Family;

/// How long a scrape waits for new sizes before it reports the previous ones.
const WAIT_MAX: Duration = Duration::from_millis(100);

impl Service {
    pub(super) async fn of_sizes(&self, view: &View) -> Vec<Family> {
        let sizes = &self.reports.sizes;
        if self.reports.is_large() && !sizes.exchange.is_collector() {
            return Vec::new();
        }
        sizes.refresh(self.parts.deps.env.mono().after(WAIT_MAX)).await;
        let [mut bytes, mut keys, mut dead, mut quotas, mut full]: [Vec<(Labels, f64)>; 5] =
            Default::default();
        for keyspace in view.in_use.iter() {
            let sample = |value: u64| (vec![("keyspace", keyspace.name.to_string())], value as f64);
            let quota: Option<u64> = view.topology.quota(keyspace.id);
            let size = sizes
                .get(&view.topology, keyspace.id)
                .filter(|size| size.keys > 0 || size.dead_keys > 0 || quota.is_some());
            bytes.extend(size.map(|size| sample(size.bytes)));
            keys.extend(size.map(|size| sample(size.keys)));
            dead.extend(size.map(|size| sample(size.dead_bytes)));
            quotas.extend(quota.map(sample));
            full.extend(quota.and(size).map(|size| sample(u64::from(size.is_full))));
        }
        vec![
            KEYSPACE_SIZE.of(bytes),
            KEYSPACE_KEYS.of(keys),
            KEYSPACE_DEAD.of(dead),
            KEYSPACE_QUOTA.of(quotas),
            KEYSPACE_FULL.of(full),
        ]
    }
}
