//! Reads for other coordinators, of one key or of a batch.
//!
//! Invariant: an answer counts only if this replica serves reads, and still owns the key after the read.

#[cfg(test)]
mod tests;

use std::num::NonZeroU64;

use atoll_protocol::get::batch::{self, Form, Held};
use atoll_protocol::ids::{Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::record::{PIECE_BYTES_MAX, Record};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::{Partition, Token};
use atoll_protocol::wire::{Invalid, Known, PeerReply, PeerRequest};
use bytes::Bytes;

use super::apply::Planned;
use super::{PeerService, storage_failure};
use crate::mutants::{Mutant, seeded_bug};
use crate::request::service::params::RequestParams;
use crate::store::replica::{ReplicaError, StoredKey};
use crate::telemetry::SpanKind;

impl PeerService {
    /// Answers a batch from memory, so that a cold key does not delay the others.
    pub(super) fn read_batch(
        &self,
        payload: Bytes,
        planned: Epoch,
        bytes_max: usize,
    ) -> (PeerReply, Bytes) {
        let Some((form, keys)) = batch::decode_request(payload) else {
            let invalid = Invalid::Message { detail: "malformed read batch".to_owned() };
            return (PeerReply::Failed(invalid.into()), Bytes::new());
        };
        let mut reply = Vec::with_capacity(keys.len() * (1 + size_of::<u64>()));
        for key in keys {
            let room = bytes_max.saturating_sub(reply.len());
            self.held(key, form, planned, room).unwrap_or(Held::Unknown).encode(&mut reply);
        }
        (PeerReply::Noted, reply.into())
    }

    fn held(&self, key: Bytes, form: Form, epoch: Epoch, room: usize) -> Option<Held> {
        let replica = &self.replica;
        let keyspace = StoredKey::keyspace_in(&key)?;
        let key = StoredKey::parse(key)?;
        let request = Planned { keyspace, partition: key.partition(replica.partitions()), epoch };
        self.check_admitted(request).ok()?;
        let held = if form == Form::Digests {
            replica.digest_in_memory(&key).ok()?.map(Held::Digest)
        } else {
            replica.row_in_memory(&key).ok()?.map(|(record, _)| {
                if record.len() <= room { Held::Record(record) } else { Held::Unknown }
            })
        };
        self.check_admitted(request).ok()?;
        // A batch names no holders, so its coordinator has to read such a key again.
        self.holders_in(keyspace, request.partition).is_none().then(|| held.unwrap_or(Held::Absent))
    }

    /// The holders to name in a reply about a key that this node has read or stored.
    pub(super) fn holders_of(
        &self,
        (keyspace, key): (KeyspaceId, &Bytes),
    ) -> Option<Box<[NodeIndex]>> {
        let token =
            self.cluster.ever_had_local_reads(keyspace).then(|| Token::of(keyspace, key))?;
        self.holders_in(keyspace, self.replica.partitions().partition_of(token))
    }

    pub(super) fn holders_in(
        &self,
        keyspace: KeyspaceId,
        partition: Partition,
    ) -> Option<Box<[NodeIndex]>> {
        let named = self.parts.deps.leases.named(keyspace, partition);
        (!named.is_empty()).then(|| named.into_iter().collect())
    }

    /// Whether the record of a key has `digest`. An error counts as a mismatch, and the full read that follows reports it.
    pub(super) async fn has_digest(
        &self,
        keyspace: KeyspaceId,
        key: &Bytes,
        digest: NonZeroU64,
        planned: Epoch,
        deadline: MonoTime,
    ) -> bool {
        let Ok((key, request)) = self.admitted_key(keyspace, key, planned) else { return false };
        let stored = self.replica.digest_anywhere(&key, deadline).await;
        stored.is_ok_and(|stored| stored == Some(digest.get()))
            && self.check_admitted(request).is_ok()
    }

    /// Reads a record from memory. Fails if it is not cached, or if this replica may have lost data.
    pub(super) fn read_at_once(
        &self,
        keyspace: KeyspaceId,
        key: &Bytes,
        planned: Epoch,
    ) -> Result<Option<Bytes>, ReplicaError> {
        let (key, request) = self.admitted_key(keyspace, key, planned)?;
        let row = self.replica.row_in_memory(&key)?;
        self.check_admitted(request).map(|()| row.map(|(record, _)| record))
    }

    pub(super) async fn read(
        &self,
        keyspace: KeyspaceId,
        key: &Bytes,
        planned: Epoch,
        params: RequestParams,
    ) -> Result<Option<Bytes>, ReplicaError> {
        let span = params.arrival.trace.map(|trace| self.tracer.open_now(trace));
        let read = async {
            let (key, request) = self.admitted_key(keyspace, key, planned)?;
            let read = self.replica.read_encoded_anywhere(&key, params.deadline).await?;
            self.check_admitted(request).map(|()| read)
        };
        let stored = read.await;
        if let Some(span) = span {
            let error = stored.as_ref().err().map(ToString::to_string);
            self.tracer
                .close(&span, |span| span.named("read").of_kind(SpanKind::Server).failed(error));
        }
        stored
    }
}

/// The key of a read or write-back, if it is serial.
pub(super) fn serial_key(request: &PeerRequest) -> Option<(KeyspaceId, &Bytes)> {
    let (PeerRequest::Read { keyspace, key, .. } | PeerRequest::Repair { keyspace, key }) = request
    else {
        return None;
    };
    keyspace.is_serial().then_some((*keyspace, key))
}

/// Builds the reply to a peer's read from the `stored` record and the version `known` to the peer.
pub(super) fn answer_read(
    stored: Result<Option<Bytes>, ReplicaError>,
    known: Option<&Known>,
) -> (PeerReply, Bytes) {
    let answer = stored.and_then(|stored| match stored {
        Some(record) => answer_with(record, known),
        None => Ok((PeerReply::Absent, Bytes::new())),
    });
    answer.unwrap_or_else(|error| {
        let is_expected = matches!(
            error,
            ReplicaError::Filling | ReplicaError::Moved | ReplicaError::Overloaded(_)
        );
        if !is_expected {
            tracing::error!(%error, "replica cannot read");
        }
        (storage_failure(&error), Bytes::new())
    })
}

/// Replies with the record, unless the peer's `known` version covers it.
///
/// Cost: one pass over its bytes. It is decoded only if the digests differ.
fn answer_with(record: Bytes, known: Option<&Known>) -> Result<(PeerReply, Bytes), ReplicaError> {
    let Some(known) = known else { return Ok((PeerReply::Record, next_piece(record, None)?)) };
    let digest = Record::digest_of(&record);
    let is_alike = digest % 16 == known.digest % 16 && seeded_bug(Mutant::DigestTruncated);
    if digest == known.digest || is_alike {
        return Ok((PeerReply::Same, Bytes::new()));
    }
    let decoded = Record::decode(record.clone());
    let decoded = decoded.map_err(|error| ReplicaError::Storage(error.to_string()))?;
    if decoded.is_covered_by(&known.version) {
        Ok((PeerReply::Older { digest }, Bytes::new()))
    } else {
        Ok((PeerReply::Record, next_piece(record, Some(known))?))
    }
}

/// The whole record if it fits a frame, or else the next piece not covered by `known`. The receiver then asks for the rest.
fn next_piece(record: Bytes, known: Option<&Known>) -> Result<Bytes, ReplicaError> {
    if record.len() <= PIECE_BYTES_MAX {
        return Ok(record);
    }
    let record = Record::decode(record);
    let record = record.map_err(|error| ReplicaError::Storage(error.to_string()))?;
    Ok(record.piece(known.map(|known| &known.version)).encode())
}
