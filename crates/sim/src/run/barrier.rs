//! Administrators who run `atoll repair sync` from each datacenter during the faults, polling a random node each time.
//!
//! I45: when a sync completes, a majority in each target has every write that a majority in the source had acknowledged before it
//! began. Every sync completes once the faults have healed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::{DcIndex, Name, NodeIndex};
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Topology;
use atoll_protocol::version::Context;
use atoll_protocol::wire::methods::{PollSync, StartSync, SyncProgress};
use atoll_protocol::wire::{Call, Failure, Method, Reply, Request, from_json};
use bytes::Bytes;
use parking_lot::Mutex;

use super::admin::Admin;
use super::visitor::PATIENCE;
use crate::check::levels::fewest;
use crate::exec::Exec;
use crate::history::{Forgetting, History, Key, KeyId, LossKind, Op, Outcome};
use crate::plan::Healers;
use crate::record::Recorder;
use crate::world::World;

/// When `repair sync` succeeds, a majority in each target has the writes that a majority in the
/// source had acknowledged.
const INVARIANT: &str = "I45 after a sync, the targets have the source's writes";

/// The pause between two polls: a few round trips between datacenters.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// The latest progress of each administrator who is still running syncs, keyed by source datacenter.
#[derive(Clone, Default)]
pub(super) struct Barrier(Arc<Mutex<BTreeMap<DcIndex, SyncProgress>>>);

struct Operator {
    admin: Admin,
    exec: Exec,
    recorder: Recorder,
    topology: Arc<Topology>,
    keys: Vec<KeyId>,
    source: DcIndex,
    barrier: Barrier,
}

/// Starts syncs at random times during `span`.
pub(super) fn start_barrier(world: &World, keys: &[KeyId], span: Duration) -> Barrier {
    let barrier = Barrier::default();
    // Skip plans that test healing by hints alone, because a sync would repair their replicas.
    if world.plan().workload.data.feeds == 0
        || world.topology.dcs().len() < 2
        || world.plan().knobs.healers == Healers::Hints
    {
        return barrier;
    }
    for (source, dc) in world.topology.dc_indices().zip(world.topology.dcs()) {
        let Some((admin, owner)) = Admin::new(world) else { continue };
        barrier.0.lock().insert(source, SyncProgress::default());
        let operator = Operator {
            admin,
            exec: world.exec.clone(),
            recorder: world.recorder.clone(),
            topology: world.topology.clone(),
            keys: keys.to_vec(),
            source,
            barrier: barrier.clone(),
        };
        world.exec.spawn(owner, "sync", Box::pin(operator.run(dc.name.clone(), span)));
    }
    barrier
}

/// Waits for the syncs that the faults have blocked.
pub(super) fn check_barrier(world: &mut World, barrier: &Barrier) {
    let is_over = |_: &World| barrier.0.lock().is_empty();
    if !is_over(world) && !world.run_until(world.exec.now().after(PATIENCE), is_over) {
        world
            .recorder
            .find("I13 liveness", format!("a sync did not complete: {:?}", barrier.0.lock()));
    }
}

impl Operator {
    async fn run(mut self, from: Name, span: Duration) {
        let end = self.exec.now().after(span);
        while self.exec.now() < end {
            self.admin.env.sleep(self.admin.env.jitter(span / 4)).await;
            let began = self.exec.now();
            let Some(Ok(poll)) = self.call(&StartSync::new(from.clone(), BTreeSet::new())).await
            else {
                continue;
            };
            let Some(progress) = self.wait(&poll).await else { continue };
            self.recorder.reach("sync completed");
            for target in &poll.to {
                for &key in &self.keys {
                    if let Some(detail) = self.missing_write(key, target, &progress, began) {
                        self.recorder.find(INVARIANT, format!("from {from} to {target}: {detail}"));
                    }
                }
            }
        }
        self.barrier.0.lock().remove(&self.source);
    }

    /// Polls until the sync is complete; `None` if it is refused, as after the removal of a datacenter.
    async fn wait(&mut self, poll: &PollSync) -> Option<SyncProgress> {
        loop {
            match self.call(poll).await {
                Some(Ok(progress)) if progress.is_complete() => return Some(progress),
                Some(Ok(progress)) => {
                    if !progress.blocked_by.is_empty() {
                        self.recorder.reach("sync blocked");
                    }
                    self.barrier.0.lock().insert(self.source, progress);
                }
                Some(Err(Failure::Invalid(_))) => return None,
                Some(Err(_)) | None => {}
            }
            self.admin.env.sleep(POLL_INTERVAL).await;
        }
    }

    async fn call<M: Method>(&mut self, params: &M) -> Option<Result<M::Reply, Failure>> {
        let node = self.admin.prng.index(self.topology.nodes().len());
        match self.admin.ask(node, &Request::Call(Call::new(params)), Bytes::new()).await?.0 {
            Reply::Call(json) => Some(Ok(from_json(&json).expect("a node encoded it"))),
            Reply::Failed(failure) => Some(Err(failure)),
            _ => None,
        }
    }

    /// Describes a write of key `id` that the sync should have replicated, but that a majority in the datacenter `target` lacks.
    fn missing_write(
        &self,
        id: KeyId,
        target: &Name,
        progress: &SyncProgress,
        began: MonoTime,
    ) -> Option<String> {
        let key: Key = self.recorder.state().history.keys.get(id.0)?.clone();
        let dc: DcIndex = self.topology.dc_by_name(target)?.0;
        let is_omitted = progress
            .not_replicated
            .get(&key.keyspace)
            .is_some_and(|targets| targets.contains(target));
        let is_in_source = key.all_counts().all(|counts| factor(counts, self.source) > 0);
        if is_omitted
            || !is_in_source
            || factor(&key.counts, dc) == 0
            || self.may_be_lost(&self.recorder.state().history, id, &key)
        {
            return None;
        }
        let writes: Vec<Context> = self
            .recorder
            .state()
            .history
            .ops
            .iter()
            .filter(|op| op.key == id)
            .filter_map(|op| self.covered(op, &key, began))
            .collect();
        let owners: Vec<NodeIndex> =
            key.owners.iter().filter(|(_, its)| *its == dc).map(|(node, _)| *node).collect();
        let records: Vec<_> = owners.iter().map(|node| self.recorder.read(*node, id)).collect();
        writes.iter().find_map(|write| {
            self.recorder.reach("write checked after a sync");
            // Count only readable replicas as lacking the write, because an unreadable one may have it.
            let lacking: usize = records
                .iter()
                .flatten()
                .flatten()
                .filter(|record| record.as_ref().is_none_or(|record| !record.has_seen(write)))
                .count();
            (2 * (owners.len() - lacking) <= factor(&key.counts, dc))
                .then(|| format!("{lacking} of {owners:?} lack {write:?} of key {}", id.0))
        })
    }

    /// The context of `op`, if a majority of the source's owners acknowledged it before `began`.
    fn covered(&self, op: &Op, key: &Key, began: MonoTime) -> Option<Context> {
        let Outcome::Acked { context, acked } = &op.outcome else { return None };
        let has_majority = match op.level {
            Level::LocalQuorum | Level::LocalQuorumPlus(_) => op.local == self.source,
            level => matches!(level, Level::EachQuorum | Level::All),
        };
        let needed =
            key.all_counts().filter_map(|counts| fewest(counts, (op.level, op.local))).max()?;
        (has_majority && *acked >= needed && op.end? < began).then(|| context.clone())
    }

    /// Whether a purge or lost disks excuse a missing write. A single replaced disk in the source does not: it is refilled first.
    fn may_be_lost(&self, history: &History, id: KeyId, key: &Key) -> bool {
        let losses: Vec<&Forgetting> = history
            .forgettings
            .iter()
            .filter(|loss| key.all_owners().any(|(node, _)| node == loss.node))
            .collect();
        let is_refilled = |loss: &&Forgetting| {
            loss.how == LossKind::Replaced
                && key.owners.contains(&(loss.node, self.source))
                && key.all_counts().all(|counts| factor(counts, self.source) >= 3)
        };
        history.purges.contains_key(&id) || losses.len() > 1 || !losses.iter().all(is_refilled)
    }
}

fn factor(counts: &[u8], dc: DcIndex) -> usize {
    counts.get(usize::from(dc.0)).copied().map_or(0, usize::from)
}
