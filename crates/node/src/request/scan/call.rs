//! One request of a scan to one node. A single partition is listed with the message that every release knows.

use std::sync::atomic::Ordering;

use atoll_protocol::codec::{decode_payload, encode_payload};
use atoll_protocol::ids::{Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::index::LIST_METHOD;
use atoll_protocol::scan::Order;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Extensions, PeerReply, PeerRequest, RangeRequest, Told};
use bytes::Bytes;

use super::Scans;
use crate::cluster::net::{CallError, InvokeError, PeerMethod};
use crate::mutants::{Mutant, seeded_bug};
use crate::store::index::{EntryLists, EntryRequest};
use crate::store::replica::{Span, SpanLists};

/// What one node is asked in a round.
pub(super) enum ListRequest {
    Keys(RangeRequest),
    Entries(EntryRequest),
}

/// Asks a replica for the entries of an index. The payload is an [`EntryRequest`]. The result is `None` if it cannot list them.
#[derive(serde::Serialize, serde::Deserialize)]
pub(crate) struct ListEntries {}

impl PeerMethod for ListEntries {
    const NAME: &'static str = LIST_METHOD;
    type Reply = Option<EntryLists>;
    const HAS_BINARY_REPLY: bool = true;
}

impl Scans<'_> {
    /// Requests the lists of `spans` from `node`, which may be this node. Returns `None` on a failure or timeout.
    pub(super) async fn list(
        &self,
        node: NodeIndex,
        planned: Epoch,
        request: ListRequest,
        spans: &[Span],
        order: Order,
        deadline: MonoTime,
    ) -> Option<EntryLists> {
        let (deps, request) = match request {
            ListRequest::Entries(request) => (self.deps, request),
            ListRequest::Keys(request) => {
                let listed = self.list_keys(node, planned, request, spans, order, deadline).await?;
                return Some(EntryLists { listed, ..EntryLists::default() });
            }
        };
        deps.indexes.counts().nodes_asked.fetch_add(1, Ordering::Relaxed);
        if node == deps.cluster.own() {
            return deps
                .env
                .until(deadline, self.list_own_entries(request, planned, deadline))
                .await?;
        }
        let payload = encode_payload(&request).ok()?;
        let call = || {
            deps.peers
                .invoke(node, &ListEntries {}, deadline)
                .planned(planned)
                .payload(payload.clone())
        };
        match call().await {
            // Retry once: if the peer has restarted, the call succeeds on its new connection.
            Err(InvokeError::Call(CallError::Lost)) => call().await.ok()?,
            answer => answer.ok()?,
        }
    }

    /// Answers a peer's [`ListEntries`].
    pub(crate) async fn list_for_peer(
        &self,
        payload: &[u8],
        planned: Epoch,
        deadline: MonoTime,
    ) -> Option<EntryLists> {
        let request: EntryRequest = decode_payload(payload).ok()?;
        if !self.deps.replica.are_valid(&request.spans) {
            return None;
        }
        self.list_own_entries(request, planned, deadline).await
    }

    async fn list_own_entries(
        &self,
        request: EntryRequest,
        planned: Epoch,
        deadline: MonoTime,
    ) -> Option<EntryLists> {
        let (keyspace, spans) = (request.keyspace, request.spans.clone());
        let lists = self.deps.indexes.list(request, deadline).await.ok()?;
        self.confirm_listing(keyspace, spans, planned).await.then_some(lists)
    }

    /// Whether this node may list `spans` for a request that was `planned` in this epoch.
    pub(crate) async fn may_list(
        &self,
        keyspace: KeyspaceId,
        spans: Vec<Span>,
        planned: Epoch,
    ) -> bool {
        let cluster = self.deps.cluster.clone();
        let count = spans.iter().map(|span| span.partitions().len()).sum::<usize>();
        let admits = move || {
            let mut partitions = spans.iter().flat_map(Span::partitions);
            partitions.all(|partition| cluster.admits(keyspace, partition, planned))
        };
        self.deps.env.walk(count, admits).await || seeded_bug(Mutant::GivenAwayIsEmpty)
    }

    /// Whether a listing that this node has just made counts. A partition may have been handed over and dropped meanwhile.
    pub(crate) async fn confirm_listing(
        &self,
        keyspace: KeyspaceId,
        spans: Vec<Span>,
        planned: Epoch,
    ) -> bool {
        self.may_list(keyspace, spans, planned).await
            && self.deps.leases.confirm_listing(keyspace, planned).await
    }

    async fn list_keys(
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
            let counts = self.confirm_listing(keyspace, spans.to_vec(), planned);
            return deps.env.until(deadline, counts).await?.then_some(listed);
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
