//! The sizes of keyspaces as this node knows them, and the check of storage quotas. `protocol::quota` has the rules.
//!
//! Sizes are fetched periodically while some keyspace has a quota, and otherwise only for a report.
//!
//! Invariant: a write never waits for a measurement. The last known size applies, and an unknown size refuses nothing.

mod exchange;
mod local;

use std::fmt::Arguments;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use atoll_protocol::change::RestoreMarker;
use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::quota::{self, Share, SizeCursor, WARNING_PERCENT};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Topology;
use atoll_protocol::wire::Failure;
use atoll_protocol::wire::methods::KeyspaceSize;
use tokio::sync::{Mutex, oneshot};

use super::parts::ServiceParts;
use crate::request::coordinator::Target;

use exchange::Exchange;
pub(super) use exchange::PollSizes;

/// The longest wait of a report for new sizes, so that a hanging node hardly delays it.
const REFRESH_WAIT_MAX: Duration = Duration::from_secs(1);

pub(super) struct Sizes {
    parts: Arc<ServiceParts>,
    pub(super) exchange: Exchange,
    /// The cursor and the earliest time of the next fetch. Locked during a fetch.
    next_fetch: Mutex<(SizeCursor, MonoTime)>,
    /// The last known size of each keyspace. It is replaced only during a fetch.
    known: ArcSwap<VecMap<KeyspaceId, Known>>,
}

#[derive(Clone, Copy, Default)]
struct Known {
    total: Share,
    /// The quota that the keyspace has filled, if it is full.
    full_at: Option<u64>,
}

impl Sizes {
    pub(super) fn start(parts: &Arc<ServiceParts>) -> Arc<Self> {
        let sizes = Arc::new(Self {
            parts: parts.clone(),
            exchange: Exchange::new(parts.clone()),
            next_fetch: Mutex::default(),
            known: ArcSwap::default(),
        });
        parts.deps.tasks.spawn_until_stopped("quotas", sizes.clone().watch_quotas());
        sizes
    }

    /// Checks that a client may add data to the keyspace of `target`.
    pub(super) fn check_quota(&self, target: &Target) -> Result<(), Failure> {
        let (topology, keyspace) = (&target.view.topology, &target.keyspace);
        let Some(quota) = topology.quota(keyspace.id) else { return Ok(()) };
        let Some(size) = self.get(topology, keyspace.id).filter(|size| size.is_full) else {
            return Ok(());
        };
        // A keyspace that is being restored is exempt: the backup may exceed the quota, which a resumed restore has already set.
        // The restore marker must be the only grant, so a client that adds one to evade the quota loses its own access.
        let sole_grant = topology.grants_of(keyspace.id).filter(|grants| grants.len() == 1);
        if RestoreMarker::in_grants(sole_grant).is_some() {
            return Ok(());
        }
        Err(quota::exceeded(&keyspace.name, size.bytes, quota))
    }

    /// The last known size of `keyspace`.
    pub(super) fn get(&self, topology: &Topology, keyspace: KeyspaceId) -> Option<KeyspaceSize> {
        let Known { total, full_at } = *self.known.load().get(&keyspace)?;
        let mut size = KeyspaceSize::new(total.bytes, total.keys);
        (size.dead_bytes, size.dead_keys) = (total.dead_bytes, total.dead_keys);
        size.is_full = topology
            .quota(keyspace)
            .is_some_and(|quota| quota::is_full(total.bytes, quota, full_at));
        Some(size)
    }

    /// Updates the sizes. After `deadline`, that continues in the background.
    pub(super) async fn refresh(self: &Arc<Self>, deadline: MonoTime) {
        let (this, (done, finished)) = (self.clone(), oneshot::channel::<()>());
        self.parts.deps.tasks.spawn_until_stopped("sizes", async move {
            this.fetch().await;
            drop(done);
        });
        let env = &self.parts.deps.env;
        _ = env.until(deadline.min(env.mono().after(REFRESH_WAIT_MAX)), finished).await;
    }

    async fn watch_quotas(self: Arc<Self>) {
        let deps = &self.parts.deps;
        loop {
            let (epoch, has_quotas) = {
                let view = deps.cluster.view();
                (view.topology.epoch(), view.topology.quotas().next().is_some())
            };
            if has_quotas {
                self.fetch().await;
                self.warn();
                deps.env.sleep(self.exchange.period()).await;
            } else {
                self.warn();
                deps.cluster.later_epoch(epoch).await;
            }
        }
    }

    async fn fetch(&self) {
        let deps = &self.parts.deps;
        let mut next = self.next_fetch.lock().await;
        if deps.env.mono() < next.1 {
            return;
        }
        let update = self.exchange.totals(next.0).await;
        next.1 = deps.env.mono().after(self.exchange.period() / 4);
        if let Some(update) = update {
            next.0 = update.cursor;
            self.adopt(update.rows);
        }
    }

    fn adopt(&self, rows: Vec<(KeyspaceId, Share)>) {
        let view = self.parts.deps.cluster.view();
        let mut all: VecMap<KeyspaceId, Known> = (**self.known.load()).clone();
        for (keyspace, total) in rows {
            all.entry(keyspace).or_default().total = total;
        }
        for (keyspace, known) in all.iter_mut() {
            let Known { total, full_at } = *known;
            known.full_at = view
                .topology
                .quota(*keyspace)
                .filter(|quota| quota::is_full(total.bytes, *quota, full_at));
        }
        self.known.store(Arc::new(all));
    }

    /// Raises or clears the warnings about quotas. Only the node that collects the sizes raises them, so that status shows them
    /// once. They name no keyspace, because every client can read them.
    fn warn(&self) {
        let deps = &self.parts.deps;
        let view = deps.cluster.view();
        let (mut near, mut full, mut dead): (usize, usize, usize) = (0, 0, 0);
        for (id, quota) in view.topology.quotas() {
            if let Some(size) = view.in_use.by_id(id).and_then(|_| self.get(&view.topology, id)) {
                near += usize::from(quota::reaches(size.bytes, quota, WARNING_PERCENT));
                full += usize::from(size.is_full);
                dead += usize::from(size.dead_bytes > quota);
            }
        }
        let is_collector = self.exchange.is_collector();
        let report = |kind: ConditionKind, count: usize, detail: Arguments<'_>| match count {
            1.. if is_collector => deps.conditions.raise(kind, "", detail.to_string()),
            _ => deps.conditions.clear(kind, ""),
        };
        let fix = "see `atoll keyspace list`, then delete data or raise the quota";
        report(
            ConditionKind::QuotaNearlyFull,
            near,
            format_args!(
                "keyspaces above {WARNING_PERCENT}% of their quota: {near}, of which full: {full}; {fix}"
            ),
        );
        report(
            ConditionKind::QuotaFull,
            full,
            format_args!("keyspaces that are full and refuse puts: {full}; {fix}"),
        );
        report(
            ConditionKind::DeadRecordsExceedQuota,
            dead,
            format_args!(
                "keyspaces with more deleted and expired data than their quota: {dead}; it takes disk space until it is purged; \
                 see `atoll keyspace list` and `atoll tombstones`"
            ),
        );
    }
}
