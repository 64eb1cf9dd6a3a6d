//! This node as a holder: it renews its leases while it serves gets, and keeps its marks.
//!
//! Invariant: a grantor is in `wanted` exactly while a task renews its lease.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::local_reads::{
    ClockRate, Held, KeyState, Mark, Marks, RENEWAL_INTERVAL, Reading, Ticket, lease_length,
};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::MonoTime;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Leases;
use super::granting::{Renew, Renewed};
use crate::cluster::net::PeerMethod;
use crate::cluster::state::Replicas;
use crate::mutants::{Mutant, seeded_bug};

/// How long a holder renews its leases after its last get. Until then, writes wait for it.
const IDLE: Duration = Duration::from_secs(10);

/// How often the time of the last get is updated, which takes an exclusive lock.
const IDLE_PRECISION: Duration = Duration::from_secs(1);

/// The memory for all marks: about 300,000 with keys of 30 bytes.
const MARK_BYTES_MAX: usize = 64 << 20;

/// Asks a holder to drop its marks of the [`KeyState`]s in the payload.
#[derive(Serialize, Deserialize)]
pub(crate) struct Forget {}

impl PeerMethod for Forget {
    const NAME: &'static str = "lease.forget";
    type Reply = ();
}

/// Who answers a get.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answerer {
    Holder,
    Quorum,
}

/// A quorum get that may mark its key.
pub(crate) struct Marking {
    key: Bytes,
    ticket: Ticket,
    epoch: Epoch,
    began: MonoTime,
}

#[derive(Default)]
pub(super) struct Holding {
    pub(super) held: Held,
    /// The time of the last get that needed each grantor.
    wanted: VecMap<NodeIndex, MonoTime>,
    rates: VecMap<NodeIndex, ClockRate>,
}

#[derive(Default)]
pub(super) struct Shard {
    marks: Marks,
    /// The numbers of local gets and of quorum gets.
    pub(super) gets: VecMap<KeyspaceId, (u64, u64)>,
}

impl Leases {
    /// Keeps leases with the other `replicas` of a key that this node holds.
    pub(crate) fn want(self: &Arc<Self>, replicas: &Replicas, now: MonoTime) {
        let own = self.cluster.own();
        let grantors = replicas.nodes.iter().map(|(node, _)| *node).filter(|node| *node != own);
        let holding = self.holding.read();
        let is_recent = |at: &MonoTime| now.since(*at) < IDLE_PRECISION;
        if grantors.clone().all(|node| holding.wanted.get(&node).is_some_and(is_recent)) {
            return;
        }
        drop(holding);
        for grantor in grantors {
            let is_new = self.holding.write().wanted.insert(grantor, now).is_none();
            if is_new {
                self.tasks.spawn_until_stopped("lease-holder", self.clone().keep_lease(grantor));
            }
        }
    }

    /// The digest of the record that this node may return alone for the stored `key`, which has this many `replicas` in `epoch`.
    pub(crate) fn marked(
        &self,
        key: &[u8],
        epoch: Epoch,
        replicas: usize,
        now: MonoTime,
    ) -> Option<u64> {
        let shard = self.shards.lock(KeyState::hash_of(key));
        let mark = shard.marks.get(key)?;
        self.holding.read().held.backs(mark, epoch, replicas, now).then_some(mark.digest)
    }

    /// Call it before a quorum get of the stored `key` reads any replica.
    pub(crate) fn begin_marking(&self, key: &Bytes, epoch: Epoch) -> Marking {
        let bytes_max = MARK_BYTES_MAX / self.env.sizing().shards();
        let ticket = self.shards.lock(KeyState::hash_of(key)).marks.begin(key, bytes_max);
        Marking { key: key.clone(), ticket, epoch, began: self.env.mono() }
    }

    /// Marks a key whose record with `digest` this node and the `witnesses` have. No other holder may have an older mark.
    pub(crate) fn mark(&self, marking: Marking, digest: u64, witnesses: Box<[NodeIndex]>) {
        let Marking { key, ticket, epoch, began } = marking;
        let mark = Mark { digest, epoch, began, witnesses };
        self.shards.lock(KeyState::hash_of(&key)).marks.complete(&key, ticket, mark);
    }

    pub(crate) fn forget(&self, keys: &[KeyState]) {
        for key in keys.iter().filter(|_| !seeded_bug(Mutant::HolderKeepsMark)) {
            self.shards.lock(key.hash).marks.forget(*key);
        }
    }

    /// Counts a get for the status.
    pub(crate) fn count_get(&self, keyspace: KeyspaceId, answerer: Answerer) {
        let mut shard = self.shards.lock_own();
        let (local, quorum) = shard.gets.entry(keyspace).or_default();
        *if answerer == Answerer::Holder { local } else { quorum } += 1;
    }

    async fn keep_lease(self: Arc<Self>, grantor: NodeIndex) {
        while self.is_wanted(grantor) {
            // Renewals overlap, because a round trip may take longer than their interval. Each ends with its lease.
            self.tasks.spawn_until_stopped("lease-renewal", self.clone().renew(grantor));
            self.env.sleep(RENEWAL_INTERVAL).await;
        }
    }

    /// Whether the lease from `grantor` is still needed. If not, the next get starts another task.
    fn is_wanted(&self, grantor: NodeIndex) -> bool {
        let (topology, now) = (&self.cluster.view().topology, self.env.mono());
        let mut holding = self.holding.write();
        let is_wanted = holding.wanted.get(&grantor).is_some_and(|at| now.since(*at) < IDLE)
            && topology.keyspaces_with_leases().any(|id| topology.has_local_reads(id))
            || seeded_bug(Mutant::RenewalsNeverEnd);
        if !is_wanted {
            holding.wanted.remove(&grantor);
            self.conditions.clear(ConditionKind::ClockRateWrong, &grantor.to_string());
        }
        is_wanted
    }

    async fn renew(self: Arc<Self>, grantor: NodeIndex) {
        let length = lease_length(self.peers.rtt(grantor).unwrap_or_default());
        let differed = self.holding.read().rates.get(&grantor).is_some_and(ClockRate::differs);
        let renew = Renew { length: if differed { Duration::ZERO } else { length } };
        let (epoch, sent) = (self.peers.epoch(), self.env.mono());
        let call = self.peers.invoke(grantor, &renew, sent.after(length)).planned(epoch);
        let Ok(Renewed { is_granted, clock }) = call.await else { return };
        let (boot, received) = (self.peers.boot(grantor), self.env.mono());
        let Holding { held, wanted, rates } = &mut *self.holding.write();
        let rate = rates.entry(grantor).or_default();
        rate.note(Reading { boot, theirs: MonoTime::from_nanos(clock), sent, received });
        if rate.differs() {
            held.end(grantor);
            if wanted.contains_key(&grantor) {
                self.report_rate(grantor);
            }
        } else if differed {
            self.conditions.clear(ConditionKind::ClockRateWrong, &grantor.to_string());
        } else if is_granted {
            held.on_granted(grantor, epoch, sent..sent.after(length), received);
        }
    }

    fn report_rate(&self, grantor: NodeIndex) {
        let detail = format!(
            "the monotonic clocks of this node and of {} differ in rate by more than 1%, so local reads use no lease between them; \
             check the clock sources of both machines, and whether one was frozen",
            self.cluster.view().label(grantor)
        );
        self.conditions.raise(ConditionKind::ClockRateWrong, &grantor.to_string(), detail);
    }
}
