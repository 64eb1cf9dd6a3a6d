//! Lists a range of keys for the coordinator of a scan.

use atoll_protocol::codec::{CodecError, decode_payload};
use atoll_protocol::ids::Epoch;
use atoll_protocol::scan::Order;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{PeerReply, RangeRequest};
use bytes::Bytes;

use super::{PeerService, storage_failure};
use crate::cluster::net::binary_reply;
use crate::store::replica::{ReplicaError, Span, StoredKey};

impl PeerService {
    /// Answers another node with a list of keys. A `payload` names the partitions; without one, only the first is listed.
    pub(super) async fn list(
        &self,
        order: Order,
        request: RangeRequest,
        payload: Bytes,
        deadline: MonoTime,
        planned: Epoch,
    ) -> (PeerReply, Bytes) {
        match self.list_own(order, request, payload, deadline, planned).await {
            Ok((reply, records)) => (reply, records),
            Err(error) => (storage_failure(&error), Bytes::new()),
        }
    }

    async fn list_own(
        &self,
        order: Order,
        request: RangeRequest,
        payload: Bytes,
        deadline: MonoTime,
        epoch: Epoch,
    ) -> Result<(PeerReply, Bytes), ReplicaError> {
        let replica = &self.replica;
        let malformed = || ReplicaError::Storage("a scan names an invalid range".to_owned());
        let undecodable = |error: CodecError| ReplicaError::Storage(error.to_string());
        let token = StoredKey::head(&request.start).ok_or_else(malformed)?;
        let (keyspace, first) = (request.keyspace, replica.partitions().partition_of(token));
        let spans: Vec<Span> = if payload.is_empty() {
            vec![Span { first, last: first, list: 0, told: request.told }]
        } else {
            decode_payload(&payload).map_err(undecodable)?
        };
        if !replica.are_valid(&spans) || order == Order::Reverse && !payload.is_empty() {
            return Err(malformed());
        }
        let scans = self.parts.scans();
        if !scans.may_list(keyspace, spans.clone(), epoch).await {
            return Err(ReplicaError::Moved);
        }
        let answer = if payload.is_empty() {
            let (reply, records) = replica.list(order, request, deadline).await?;
            (PeerReply::Range(reply), records.concat().into())
        } else {
            binary_reply(&replica.list_spans(request, spans.clone(), deadline).await?)
        };
        let counts = scans.confirm_listing(keyspace, spans, epoch).await;
        counts.then_some(answer).ok_or(ReplicaError::Moved)
    }
}
