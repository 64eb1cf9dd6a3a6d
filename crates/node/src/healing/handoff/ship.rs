//! Sends records to one node, which stores them and may forward them (`relay.rs`).
//!
//! Keys and digests are offered first. Only the records that the node asks for follow, in small messages, because a large one would
//! keep its CPUs from requests for milliseconds.

use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::merkle::record_digest;
use atoll_protocol::wan::{Class, Traffic};
use atoll_protocol::wire::{
    Extended, Failure, HandoffReply, HandoffRequest, PeerReply, PeerRequest,
};
use bytes::Bytes;

use super::Handoff;
use crate::healing::repair::{RecordBatch, is_deletion, scope_of_keys};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::join::join_all;

/// The longest wait for a reply without progress.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout for a relay, which first waits for its own targets.
const RELAY_TIMEOUT: Duration = Duration::from_secs(12);

/// The lowest rate at which a detour (a relay outside the target's datacenter) is expected to forward records.
const DETOUR_BYTES_PER_SECOND_MIN: u64 = 8 * 1_024;

/// The maximum number of records in one message. The receiver needs a millisecond or two of CPU time for this many.
const DELIVERED_AT_ONCE: usize = 64;

/// The upper limit on the pause that a receiver may request between two messages.
const REST_MAX: Duration = Duration::from_secs(4);

/// A digest that matches any record. A node that no longer owns a key offers it to ask the relay to forward the relay's own
/// record.
pub(super) const ANY_DIGEST: u64 = 0;

/// A stored key and its record, which is empty for [`ANY_DIGEST`].
pub(super) type Keyed = (Bytes, Bytes);

/// Where records are sent, and the replicas that must store them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Route {
    pub(super) relay: NodeIndex,
    pub(super) targets: Vec<NodeIndex>,
}

/// The result for one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Shipped {
    /// These targets have stored the record durably.
    Stored(Vec<NodeIndex>),
    /// Another node is delivering the record and may still fail, or the receiver cannot read its own record yet.
    Coming,
    Failed,
}

impl Shipped {
    pub(super) fn is_stored_by(&self, target: NodeIndex) -> bool {
        match self {
            Self::Stored(targets) => targets.contains(&target),
            Self::Coming => seeded_bug(Mutant::ComingCountsAsHeld),
            Self::Failed => seeded_bug(Mutant::HintRemovedUnacked),
        }
    }
}

impl Handoff {
    /// Sends the digests of `records`, delivers those that the receiver asks for, and returns a result for each.
    pub(super) async fn ship(&self, route: &Route, records: &[Keyed]) -> Vec<Shipped> {
        let digest = |(_, record): &Keyed| {
            if record.is_empty() { ANY_DIGEST } else { record_digest(record) }
        };
        let offer = HandoffRequest::Offer {
            keys: records.iter().map(|(key, _)| key.clone()).collect(),
            digests: records.iter().map(digest).collect(),
        };
        let bytes: usize = records.iter().map(|(_, record)| record.len()).sum();
        let Some((HandoffReply::Wanted { lacks, coming, .. }, stored)) =
            self.ask(route, offer, Bytes::new(), self.timeout_for(route, bytes)).await
        else {
            return vec![Shipped::Failed; records.len()];
        };
        let mut results = results_of_offer(records.len(), &lacks, &coming, &stored);
        let wanted = records
            .iter()
            .zip(&mut results)
            .filter(|((_, record), result)| **result == Shipped::Failed && !record.is_empty());
        let mut wanted: Vec<_> = wanted.collect();
        if self.inner.backlogs.of(route.relay).is_refusing.load(Ordering::Relaxed) {
            wanted = self.probe(route, wanted).await;
        }
        let messages = wanted.chunks_mut(DELIVERED_AT_ONCE);
        if self.inner.peers.has_receipts(route.relay) {
            join_all(messages.map(|message| self.deliver(route, message)).collect::<Vec<_>>())
                .await;
        } else {
            for message in messages {
                if !self.deliver(route, message).await {
                    break;
                }
            }
        }
        results
    }

    /// Sends the oldest value to a node whose disk was full, to test whether it has space again. Returns the records that remain
    /// to be delivered, which are only the deletions if the test failed.
    async fn probe<'a>(
        &self,
        route: &Route,
        mut wanted: Vec<(&'a Keyed, &'a mut Shipped)>,
    ) -> Vec<(&'a Keyed, &'a mut Shipped)> {
        let Some(at) = wanted.iter().position(|((_, record), _)| !is_deletion(record)) else {
            return wanted;
        };
        let mut oldest = [wanted.remove(at)];
        if self.deliver(route, &mut oldest).await {
            self.inner.backlogs.of(route.relay).is_refusing.store(false, Ordering::Relaxed);
        } else {
            wanted.retain(|((_, record), _)| is_deletion(record));
        }
        wanted
    }

    /// Delivers one message and sets its results. Returns whether it was accepted.
    async fn deliver(&self, route: &Route, records: &mut [(&Keyed, &mut Shipped)]) -> bool {
        let mut batch = RecordBatch::default();
        records.iter().for_each(|((key, record), _)| batch.add(key.clone(), record));
        let timeout = self.timeout_for(route, batch.payload.len());
        let request = HandoffRequest::Deliver { keys: batch.keys, lengths: batch.lengths };
        let Some((HandoffReply::Held { .. }, stored)) =
            self.ask(route, request, batch.payload.into(), timeout).await
        else {
            return false;
        };
        records.iter_mut().for_each(|(_, result)| **result = Shipped::Stored(stored.clone()));
        true
    }

    /// The timeout for offering or delivering `bytes` of records. A relay outside the target's datacenter gets time to forward
    /// them, because this node cannot see its progress, and a retry on another route would send them across the link again.
    fn timeout_for(&self, route: &Route, bytes: usize) -> Duration {
        if route.targets == [route.relay] {
            TIMEOUT
        } else if route.targets.iter().all(|node| self.dc_of(*node) == self.dc_of(route.relay)) {
            RELAY_TIMEOUT
        } else {
            RELAY_TIMEOUT + Duration::from_secs(bytes as u64 / DETOUR_BYTES_PER_SECOND_MIN)
        }
    }

    /// Sends a request and pauses as the receiver asks. Returns the reply, and the targets that it is valid for.
    async fn ask(
        &self,
        route: &Route,
        request: HandoffRequest,
        payload: Bytes,
        timeout: Duration,
    ) -> Option<(HandoffReply, Vec<NodeIndex>)> {
        let inner = &self.inner;
        let (HandoffRequest::Offer { keys, .. } | HandoffRequest::Deliver { keys, .. }) = &request;
        let traffic = Traffic::new(Class::Bulk, scope_of_keys(keys));
        let is_direct = route.targets == [route.relay];
        let mut request = Extended::from(PeerRequest::Handoff(request));
        request.extensions.replicas = (!is_direct).then(|| route.targets.as_slice().into());
        let deadline = inner.env.mono().after(timeout);
        let call = inner.peers.invoke(route.relay, &request.message, deadline).payload(payload);
        let answer = call.extensions(&request.extensions).traffic(traffic).in_full().await.ok()?;
        match answer.reply {
            PeerReply::Handoff(
                reply @ (HandoffReply::Wanted { rest, .. } | HandoffReply::Held { rest }),
            ) => {
                inner.env.sleep(rest.min(REST_MAX)).await;
                Some((
                    reply,
                    answer.extensions.replicas.map_or_else(|| vec![route.relay], Vec::from),
                ))
            }
            PeerReply::Failed(failure) => {
                if matches!(failure, Failure::Storage { .. }) {
                    inner.backlogs.of(route.relay).is_refusing.store(true, Ordering::Relaxed);
                }
                tracing::warn!(target = %inner.cluster.view().label(route.relay), %failure, "hints were refused; trying again");
                None
            }
            _ => None,
        }
    }
}

/// The results after only keys and digests were sent. A record that the receiver asked for counts as failed until it is
/// delivered.
fn results_of_offer(
    count: usize,
    lacks: &[u16],
    coming: &[u16],
    stored: &[NodeIndex],
) -> Vec<Shipped> {
    let result = |index| match index {
        _ if lacks.contains(&index) => Shipped::Failed,
        _ if coming.contains(&index) => Shipped::Coming,
        _ => Shipped::Stored(stored.to_vec()),
    };
    (0..).take(count).map(result).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hint_stays_while_another_node_is_bringing_its_record() {
        let results = results_of_offer(3, &[0], &[1], &[NodeIndex(1)]);
        let stored_by = |node| {
            results.iter().map(|result| result.is_stored_by(NodeIndex(node))).collect::<Vec<_>>()
        };
        assert_eq!(stored_by(1), [false, false, true]);
        assert_eq!(stored_by(2), [false; 3], "the relay did not reach it");
    }
}
