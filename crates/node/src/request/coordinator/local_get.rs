//! A client's linearizable get in a keyspace with local reads.
//!
//! 1. A node that is not the key's holder in its datacenter sends the get there. If the holder fails or is slow, it asks a quorum.
//! 2. The holder answers alone if it has a valid mark of its record, and the record is settled.
//! 3. Otherwise it asks a quorum, which marks the key (`get_holders.rs`).
//!
//! Invariant: a holder never decides that a value has expired, or answers beside a lock or a promise.

use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::merkle::record_digest;
use atoll_protocol::put::Liveness;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::serial::{is_settled, write_level};
use atoll_protocol::time::MonoTime;
use atoll_protocol::transaction::ReadAt;
use atoll_protocol::wire::{Failure, PeerReply, from_json, to_json};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Answer, Coordinator, Get, GetAnswer, Target, answer_of};
use crate::cluster::leases::Answerer;
use crate::cluster::net::PeerMethod;
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::ReplicaError;
use crate::telemetry::Arrival;
use crate::telemetry::counters::Counter;

/// Asks a holder for a linearizable get of the key in the payload.
#[derive(Serialize, Deserialize)]
pub(crate) struct AskHolder {
    keyspace: KeyspaceId,
}

impl PeerMethod for AskHolder {
    const NAME: &'static str = "lease.get";
    /// The number of replicas that have answered, and the encoded record, which travels as the payload.
    type Reply = (u16, Bytes);

    fn encode_reply((answered, record): Self::Reply) -> (PeerReply, Bytes) {
        (PeerReply::Call(to_json(&answered)), record)
    }

    fn decode_reply(reply: PeerReply, record: Bytes) -> Option<Self::Reply> {
        let PeerReply::Call(json) = reply else { return None };
        Some((from_json(&json).ok()?, record))
    }
}

impl Get {
    /// Whether a holder may answer this linearizable get. Those of scans and feeds would fill the marks with keys that are read once.
    pub(super) fn may_be_local(&self) -> bool {
        self.target.has_local_reads()
            && self.read_at == ReadAt::Once
            && self.ttl.is_none()
            && write_level(self.level) == Level::Quorum
    }
}

impl Coordinator {
    /// Runs a get that [may be local](Get::may_be_local).
    pub(super) fn get_near(&self, get: Get, answer: Answer<GetAnswer>) {
        let (peers, now) = (&self.inner.peers, self.inner.env.mono());
        let holder = get.target.holder_in(self.inner.cluster.own_dc()).filter(|holder| {
            *holder != self.inner.cluster.own()
                && peers.liveness(*holder) == Liveness::Alive
                && !peers.is_impaired(*holder, now)
        });
        let Some(holder) = holder else { return self.get_here(get, now, answer) };
        let (this, slot) = match self.enter() {
            Ok(slot) => (self.clone(), slot),
            Err(failure) => return answer(Err(failure)),
        };
        self.inner.tasks.spawn("get-from-holder", async move {
            answer(this.ask_holder(holder, get).await);
            drop(slot);
        });
    }

    /// Answers an [`AskHolder`]. It is not sent on, even if the topologies of the two nodes differ.
    pub(in crate::request) async fn get_for_peer(
        &self,
        AskHolder { keyspace }: AskHolder,
        key: Bytes,
        deadline: MonoTime,
    ) -> Result<(u16, Bytes), Failure> {
        let (view, now) = (self.inner.cluster.view(), self.inner.env.mono());
        let keyspace =
            view.in_use.by_id(keyspace).filter(|_| view.topology.has_local_reads(keyspace));
        let keyspace =
            keyspace.cloned().ok_or_else(|| self.not_serving("it has no local reads"))?;
        let (target, arrival) =
            (Target::of_key(view, keyspace, key)?, Arrival { at: now, trace: None });
        self.check_doubts(&target.keyspace, Some(target.partition))?;
        let get = Get::plain(target, Level::Quorum, self.inner.cluster.own_dc(), deadline, arrival);
        let found = answer_of(|answer| self.get_here(get.for_client(), now, answer)).await;
        let GetAnswer { record, answered, .. } = found.unwrap_or_else(|_| Err(self.stopping()))?;
        Ok((answered, record.encode()))
    }

    async fn ask_holder(&self, holder: NodeIndex, get: Get) -> Result<GetAnswer, Failure> {
        let (inner, now) = (&self.inner, self.inner.env.mono());
        // Allow for a quorum get at the holder.
        let patience =
            self.patience(&self.nearest_first(&get.target, now), &[], get.deadline.since(now));
        let ask = AskHolder { keyspace: get.target.keyspace.id };
        let call = inner.peers.invoke(holder, &ask, get.deadline).payload(get.target.key.clone());
        let mut asked = std::pin::pin!(async {
            let (answered, record) = call.await.ok()?;
            Some(GetAnswer { record: Record::decode(record).ok()?, answered, touched_at: None })
        });
        let is_pending = match inner.env.until(now.after(patience), &mut asked).await {
            Some(Some(found)) => return Ok(found),
            late => late.is_none(),
        };
        let from_quorum = answer_of(|answer| self.get_from_quorum(get, answer));
        tokio::select! {
            biased;
            Some(found) = asked, if is_pending => Ok(found),
            found = from_quorum => found.unwrap_or_else(|_| Err(self.stopping())),
        }
    }

    /// Answers alone if this node is the holder and may, and otherwise asks a quorum. `now` is after the arrival of the get.
    fn get_here(&self, get: Get, now: MonoTime, answer: Answer<GetAnswer>) {
        let (inner, target) = (&self.inner, &get.target);
        if target.holder_in(inner.cluster.own_dc()) != Some(inner.cluster.own()) {
            return self.get_from_quorum(get, answer);
        }
        inner.leases.want(&target.replicas, now);
        let (key, replicas) = (target.stored.as_bytes(), target.replicas.nodes.len());
        let Some(marked) = inner.leases.marked(key, target.planned(), replicas, now) else {
            return self.get_from_quorum(get, answer);
        };
        match inner.replica.row_in_memory(&target.stored) {
            Err(ReplicaError::NotInMemory) => self.get_from_disk(get, marked, answer),
            row => self.answer_alone(get, marked, row.map(|row| row.map(|row| row.0)), answer),
        }
    }

    fn get_from_disk(&self, get: Get, marked: u64, answer: Answer<GetAnswer>) {
        let (this, slot) = match self.enter() {
            Ok(slot) => (self.clone(), slot),
            Err(failure) => return answer(Err(failure)),
        };
        self.inner.tasks.spawn("local-get-from-disk", async move {
            let (env, replica) = (&this.inner.env, &this.inner.replica);
            // Leave time for a quorum, in case the disk hangs.
            let until = env.mono().after(get.deadline.since(env.mono()) / 4);
            let read = env.until(until, replica.read_encoded_anywhere(&get.target.stored, until));
            let stored = read.await.unwrap_or(Err(ReplicaError::NotInMemory));
            drop(slot);
            this.answer_alone(get, marked, stored, answer);
        });
    }

    /// Answers with the `stored` record if it has the `marked` digest, and otherwise asks a quorum.
    fn answer_alone(
        &self,
        get: Get,
        marked: u64,
        stored: Result<Option<Bytes>, ReplicaError>,
        answer: Answer<GetAnswer>,
    ) {
        let is_marked = |stored: &Option<Bytes>| {
            stored.as_deref().map_or(0, record_digest) == marked
                || seeded_bug(Mutant::MarkIgnoresRecord)
        };
        let record = stored.ok().filter(is_marked).and_then(|stored| match stored {
            Some(encoded) => self.inner.replica.decode(encoded),
            None => Some(Record::empty(get.target.keyspace.conflict)),
        });
        let is_final = |record: &Record| {
            is_settled(record, self.inner.env.wall()) && self.admits_own(&get.target)
        };
        let Some(record) = record.filter(is_final) else {
            return self.get_from_quorum(get, answer);
        };
        self.inner.counters.increment(Counter::LocalGets);
        self.inner.leases.count_get(get.target.keyspace.id, Answerer::Holder);
        answer(Ok(GetAnswer { record, answered: 1, touched_at: None }));
    }

    fn get_from_quorum(&self, get: Get, answer: Answer<GetAnswer>) {
        self.inner.counters.increment(Counter::QuorumGets);
        self.inner.leases.count_get(get.target.keyspace.id, Answerer::Quorum);
        self.get_serial(get, answer);
    }
}
