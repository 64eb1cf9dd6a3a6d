//! One request of a scan to one node. A single partition is listed with the message that every release knows.

use atoll_protocol::codec::{decode_payload, encode_payload};
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::scan::Order;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Extensions, PeerReply, PeerRequest, RangeRequest, Told};
use bytes::Bytes;

use super::Scans;
use crate::cluster::net::CallError;
use crate::store::replica::{Span, SpanLists};

impl Scans<'_> {
    /// Requests the lists of `spans` from `node`, which may be this node. Returns `None` on a failure or timeout.
    pub(super) async fn list(
        &self,
        node: NodeIndex,
        planned: Epoch,
        request: RangeRequest,
        spans: &[Span],
        order: Order,
        deadline: MonoTime,
    ) -> Option<SpanLists> {
        let deps = self.deps;
        if node == deps.cluster.own() {
            let keyspace = request.keyspace;
            let listed = async {
                match spans {
                    [span] if order == Order::Reverse => {
                        let listed = deps.replica.list(order, request, deadline).await;
                        listed.map(|(reply, records)| SpanLists::single(span.list, reply, records))
                    }
                    _ => deps.replica.list_spans(request, spans.to_vec(), deadline).await,
                }
            };
            let listed = deps.env.until(deadline, listed).await?.ok()?;
            let mut partitions = spans.iter().flat_map(Span::partitions);
            let counts = partitions
                .all(|partition| deps.cluster.admits(keyspace, partition, planned))
                && deps.env.until(deadline, deps.leases.confirm_listing(keyspace, planned)).await?;
            return counts.then_some(listed);
        }
        let (single, payload) = match spans {
            [span] if span.first == span.last => (Some(span), Bytes::new()),
            _ => (None, encode_payload(&spans).ok()?),
        };
        let request = PeerRequest::Range(request);
        let mut extensions = Extensions::NONE;
        extensions.order = order;
        let call =
            || deps.peers.invoke(node, &request, deadline).planned(planned).extensions(&extensions);
        let answer = match call().payload(payload.clone()).await {
            // Retry once: if the peer has restarted, the call succeeds on its new connection.
            Err(CallError::Lost) => call().payload(payload).await,
            answer => answer,
        };
        match (answer.ok()?, single) {
            ((PeerReply::Call(_), payload), None) => decode_payload(&payload).ok(),
            ((PeerReply::Range(reply), mut payload), Some(span)) => {
                let lengths = reply.entries.iter().filter_map(|entry| Some(entry.bytes? as usize));
                let lengths = lengths.filter(|_| span.told == Told::Records);
                let record = |length| (length <= payload.len()).then(|| payload.split_to(length));
                let records: Vec<Bytes> = lengths.map(record).collect::<Option<_>>()?;
                Some(SpanLists::single(span.list, reply, records))
            }
            // Any other reply is a failure.
            _ => None,
        }
    }
}
