//! Applies the quorum rule of local reads (`holders.rs`) to a linearizable get, and marks its key if this node is the holder.
//!
//! The get asks the holders for their digests while it reads a majority, so that it usually takes one round trip.

use std::sync::Arc;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::local_reads::{KeyState, digest_of};
use atoll_protocol::time::MonoTime;
use atoll_protocol::transaction::transaction_of;
use atoll_protocol::wan::{Class, Scope, Traffic};
use bytes::Bytes;
use futures_util::FutureExt;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::driver::Run;
use super::holders::{Lagging, Receipt, Revealing, holders_missed};
use super::running_get::RunningGet;
use super::{Coordinator, Get, GetAnswer};
use crate::cluster::leases::Marking;
use crate::cluster::net::PeerMethod;
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::StoredKey;

/// Asks a holder for the digest of its record of the stored key in the payload. The reply is `None` if it cannot read that.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadDigest {
    keyspace: KeyspaceId,
}

impl PeerMethod for ReadDigest {
    const NAME: &'static str = "lease.digest";
    type Reply = Option<u64>;

    fn traffic(&self) -> Option<Traffic> {
        Some(Traffic::new(Class::Request, Scope::Keyspace(self.keyspace)))
    }
}

/// What a get in a keyspace with local reads has begun beside its reads.
#[derive(Default)]
pub(super) struct BesideHolders {
    digests: VecMap<NodeIndex, oneshot::Receiver<u64>>,
    marking: Option<Marking>,
}

impl Coordinator {
    /// Answers a [`ReadDigest`].
    pub(in crate::request) async fn own_digest(
        &self,
        key: Bytes,
        deadline: MonoTime,
    ) -> Option<u64> {
        let stored = self.inner.replica.digest_anywhere(&StoredKey::parse(key)?, deadline).await;
        stored.ok().map(Option::unwrap_or_default)
    }

    /// Call it before `get` reads any replica.
    pub(super) fn begin_beside_holders(&self, get: &Get) -> Option<Box<BesideHolders>> {
        let (target, own) = (&get.target, self.inner.cluster.own());
        if !target.has_local_reads() || !get.is_linearizable() || is_hidden(get) {
            return None;
        }
        let mut beside = BesideHolders::default();
        for (holder, _) in target.replicas.holders() {
            if holder != own {
                beside.digests.insert(holder, self.read_digest(holder, get));
            } else if get.may_be_local() {
                let marking =
                    self.inner.leases.begin_marking(target.stored.bytes(), target.planned());
                beside.marking = Some(marking);
            }
        }
        Some(Box::new(beside))
    }

    /// The call ends when the receiver is dropped.
    fn read_digest(&self, holder: NodeIndex, get: &Get) -> oneshot::Receiver<u64> {
        let (peers, (mut sender, receiver)) = (self.inner.peers.clone(), oneshot::channel());
        let read = ReadDigest { keyspace: get.target.keyspace.id };
        let (key, deadline) = (get.target.stored.bytes().clone(), get.deadline);
        self.inner.tasks.spawn("holder-digest", async move {
            let reply = tokio::select! {
                biased;
                () = sender.closed() => return,
                reply = peers.invoke(holder, &read, deadline).payload(key).into_future() => reply,
            };
            if let Ok(Some(digest)) = reply {
                _ = sender.send(digest);
            }
        });
        receiver
    }
}

impl RunningGet {
    /// Answers with the record that a quorum holds, once no holder can return an older one.
    pub(super) fn answer_after_holders(self: &Arc<Self>, run: &mut Run<Get>, found: GetAnswer) {
        let (get @ Get { target, .. }, inner) = (&self.operation, &self.coordinator.inner);
        // A record with a promise is not revealed. The round that follows waits for the holders.
        if !get.is_linearizable() || found.record.promise().is_some() || is_hidden(get) {
            return run.answer(Ok(found));
        }
        let mut named = std::mem::take(&mut run.state.named);
        named.extend(inner.leases.named(target.keyspace.id, target.partition));
        let beside = run.state.local_reads.take();
        if named.is_empty() && beside.is_none() {
            return run.answer(Ok(found));
        }
        let BesideHolders { mut digests, marking } = *beside.unwrap_or_default();
        let (digest, own) = (digest_of(&found.record), inner.cluster.own());
        let mut witnesses: Vec<_> = run.machine.agreeing().collect();
        named.retain(|holder| !witnesses.contains(holder) && !seeded_bug(Mutant::GetSkipsHolder));
        let marking = marking.filter(|_| witnesses.contains(&own) && found.record.lock().is_none());
        witnesses.retain(|witness| *witness != own);
        let Some(answer) = run.take_answer(None) else { return };
        let (leases, missed) =
            (inner.leases.clone(), holders_missed(get.level, found.answered, named.len()));
        let then = move |is_clear: bool| {
            if let Some(marking) = marking.filter(|_| is_clear) {
                leases.mark(marking, digest, witnesses.into());
            }
            answer(if is_clear { Ok(found) } else { Err(missed) });
        };
        if named.is_empty() {
            return then(true);
        }
        let key = KeyState::new(target.stored.as_bytes(), Some(digest));
        let lagging = named.into_iter().map(|holder| {
            let is_same = move |theirs| theirs == Ok(digest);
            let receipt = digests.remove(&holder).map(|it| Box::pin(it.map(is_same)) as Receipt);
            Lagging::new(holder, receipt, key, target.partition)
        });
        let request = Revealing::of(target, get.arrival.at, get.deadline);
        self.coordinator.clear(request, lagging.collect(), Box::new(self.clone()), Box::new(then));
    }
}

/// Whether `get` reads a decision or a claim. No client reads those, so they have no marks.
fn is_hidden(get: &Get) -> bool {
    transaction_of(&get.target.key).is_some()
}
