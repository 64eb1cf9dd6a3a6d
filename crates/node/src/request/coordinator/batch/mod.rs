//! Groups gets by their replicas, and sends each group as one batch (`protocol::get::batch`). `running.rs` handles the replies.
//!
//! A get waits only for the tasks that are already ready to run, so a batch holds what the last socket reads delivered. Each request
//! thread has its own queue, which the operation slots bound.
//!
//! Invariants
//! - Replicas are read after every get of the batch has arrived.
//! - A replica that would name a holder of local reads leaves the key to a get of its own.

mod running;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use atoll_protocol::collections::sort;
use atoll_protocol::get::batch::{self, Held, KEYS_MAX};
use atoll_protocol::ids::{Epoch, KeyspaceId, NodeIndex};

use super::{Answer, Coordinator, Get, GetAnswer, OperationSlot, Target};
use crate::cluster::state::PerReplica;
use crate::runtime::env::Sizing;
use crate::runtime::sharded::{Sharded, thread_number};
use crate::runtime::tasks::yield_to_ready;

use running::Batch;

/// A get of a larger local record runs alone, where its memory is counted. A batch would save it little.
const OWN_RECORD_BYTES_MAX: usize = 64 << 10;

/// The gets that have not been sent yet, by replica set. All gets in a group have the same consistency level.
pub(super) struct WaitingGets(Sharded<BTreeMap<ReplicaSet, Vec<Group>>>);

type ReplicaSet = (KeyspaceId, Epoch, PerReplica<NodeIndex>);

type Group = Vec<Box<Member>>;

/// One get of a batch.
struct Member {
    slot: OperationSlot,
    get: Get,
    answer: Answer<GetAnswer>,
}

impl WaitingGets {
    pub(super) fn new(sizing: Sizing) -> Self {
        Self(Sharded::new(sizing))
    }
}

impl Coordinator {
    /// Reads the replicas of an admitted get, in a batch if possible.
    pub(super) fn read(&self, slot: OperationSlot, get: Get, answer: Answer<GetAnswer>) {
        if !self.may_batch(&get) {
            return self.read_unbatched(Member { slot, get, answer });
        }
        let mut nodes: PerReplica<_> =
            get.target.replicas.nodes.iter().map(|(node, _)| *node).collect();
        sort::ascending(&mut nodes);
        let thread = thread_number();
        let mut waiting = self.inner.waiting_gets.0.lock(thread);
        let is_first = waiting.is_empty();
        let groups =
            waiting.entry((get.target.keyspace.id, get.target.planned(), nodes)).or_default();
        let member = Box::new(Member { slot, get, answer });
        let fits = |group: &&mut Group| {
            group.len() < KEYS_MAX
                && group.first().is_some_and(|first| first.get.level == member.get.level)
        };
        match groups.iter_mut().rfind(fits) {
            Some(group) => group.push(member),
            None => groups.push(vec![member]),
        }
        drop(waiting);
        if is_first {
            let this = self.clone();
            self.inner.tasks.spawn("read-batches", async move {
                yield_to_ready().await;
                let waiting = std::mem::take(&mut *this.inner.waiting_gets.0.lock(thread));
                waiting.into_values().flatten().for_each(|group| this.send_group(group));
            });
        }
    }

    fn may_batch(&self, get: &Get) -> bool {
        let replicas = &get.target.replicas;
        let is_plain = get.at_least.is_none() && get.ttl.is_none() && get.arrival.trace.is_none();
        is_plain
            && !get.target.has_local_reads()
            && replicas.handovers.is_empty()
            && replicas.next.is_none()
            && get.local == self.inner.cluster.own_dc()
    }

    fn read_unbatched(&self, Member { slot, get, answer }: Member) {
        let answer = self.settling(&get, answer);
        self.begin_get(slot, get, answer);
    }

    fn send_group(&self, mut group: Group) {
        let now = self.inner.env.mono();
        let most_urgent = group.iter().min_by_key(|member| member.get.deadline);
        let plan = most_urgent.and_then(|member| self.plan_get(&member.get, now).ok());
        let nodes =
            plan.as_ref().and_then(|plan| batch::replicas(plan, self.inner.cluster.own_dc()));
        let Some((plan, nodes)) = plan.zip(nodes) else {
            return group.into_iter().for_each(|member| self.read_unbatched(*member));
        };
        let own = nodes.contains(&plan.coordinator).then(|| {
            let mut own = Vec::with_capacity(group.len());
            let is_cold = |member: &mut Box<Member>| {
                self.held_in_memory(&member.get.target).map(|held| own.push(held)).is_none()
            };
            group.extract_if(.., is_cold).for_each(|member| self.read_unbatched(*member));
            own
        });
        Batch::start(self.clone(), plan, now, &nodes, group, own);
    }

    fn held_in_memory(&self, target: &Target) -> Option<Held> {
        let held: Held = match self.inner.replica.row_in_memory(&target.stored).ok()? {
            None => Held::Absent,
            Some((record, _)) if record.len() > OWN_RECORD_BYTES_MAX => return None,
            Some((record, Some(digest))) => Held::Cached(record, digest),
            Some((record, None)) => Held::Record(record),
        };
        let named = self.inner.leases.named(target.keyspace.id, target.partition);
        (self.admits_own(target) && named.is_empty()).then_some(held)
    }
}
