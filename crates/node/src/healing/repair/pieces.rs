//! Transfers records that are larger than a frame in pieces (`protocol::record`).

use std::time::Duration;

use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::record::{PIECE_BYTES_MIN, Record};
use atoll_protocol::wire::{Known, PeerReply, PeerRequest};
use bytes::Bytes;

use super::error::{RepairError, malformed, unexpected};
use super::state::Initiator;
use crate::store::replica::{ReadSource, ReplicaError, StoredKey};

/// The timeout for one piece: 16 MiB over a shared link.
const PIECE_DEADLINE: Duration = Duration::from_secs(20);

/// The maximum number of pieces per record. Each piece must add data, so only a faulty peer reaches the limit.
const PIECES_MAX: usize = 4_096;

impl Initiator {
    /// Fetches the remaining pieces of the received records that are large enough to have been split.
    pub(super) async fn fetch_rest(
        &self,
        peer: NodeIndex,
        sizes: Vec<(Bytes, usize)>,
    ) -> Result<(), RepairError> {
        for (key, length) in sizes {
            if length >= PIECE_BYTES_MIN {
                let key = StoredKey::parse(key).ok_or_else(malformed)?;
                self.fetch_pieces(peer, &key).await?;
            }
        }
        Ok(())
    }

    /// Requests the missing parts of a record until the peer returns a short piece or has nothing new.
    async fn fetch_pieces(&self, peer: NodeIndex, key: &StoredKey) -> Result<(), RepairError> {
        for _ in 0..PIECES_MAX {
            let (replica, stored) = (self.local.replica.clone(), key.clone());
            let own = self.env.blocking(move || replica.read_encoded(&stored, ReadSource::Disk));
            let own = match own.await {
                Err(ReplicaError::Damaged(_)) => return self.fetch_whole(peer, key).await,
                own => own?.map(Record::decode).transpose().map_err(|_| malformed())?,
            };
            let Some(piece) = self.next_piece(peer, key, own.as_ref()).await? else {
                return Ok(());
            };
            let length = piece.len();
            self.local.join_records(vec![(key.bytes().clone(), piece)]).await?;
            if length < PIECE_BYTES_MIN {
                return Ok(());
            }
        }
        Err(unexpected())
    }

    /// Fetches all pieces of a record without reading the local one.
    async fn fetch_whole(&self, peer: NodeIndex, key: &StoredKey) -> Result<(), RepairError> {
        let Some(whole) = self.read_rest(peer, key, None).await? else { return Ok(()) };
        for piece in whole.pieces() {
            self.local.join_records(vec![(key.bytes().clone(), piece.encode())]).await?;
        }
        Ok(())
    }

    /// Decodes a fetched record of `peer`, of which `bytes` may be only the first piece. They are empty if it has none.
    pub(super) async fn complete_record(
        &self,
        peer: NodeIndex,
        key: &StoredKey,
        bytes: Bytes,
    ) -> Result<Option<Record>, RepairError> {
        if bytes.is_empty() {
            return Ok(None);
        }
        let is_whole = bytes.len() < PIECE_BYTES_MIN;
        let first = Some(Record::decode(bytes).map_err(|_| malformed())?);
        if is_whole { Ok(first) } else { self.read_rest(peer, key, first).await }
    }

    /// Joins the `received` pieces of a peer's record with the remaining ones, in memory.
    async fn read_rest(
        &self,
        peer: NodeIndex,
        key: &StoredKey,
        mut received: Option<Record>,
    ) -> Result<Option<Record>, RepairError> {
        for _ in 0..PIECES_MAX {
            let Some(piece) = self.next_piece(peer, key, received.as_ref()).await? else {
                return Ok(received);
            };
            let is_last = piece.len() < PIECE_BYTES_MIN;
            join_into(&mut received, &Record::decode(piece).map_err(|_| malformed())?)?;
            if is_last {
                return Ok(received);
            }
        }
        Err(unexpected())
    }

    /// The next piece of a peer's record; `None` if it adds nothing to `known`.
    async fn next_piece(
        &self,
        peer: NodeIndex,
        key: &StoredKey,
        known: Option<&Record>,
    ) -> Result<Option<Bytes>, RepairError> {
        let (keyspace, key) = name_of(key)?;
        let known = known.map(|own| Known { digest: own.digest(), version: own.version() });
        let request = PeerRequest::Read { keyspace, key, known };
        let deadline = self.env.mono().after(PIECE_DEADLINE);
        let (reply, piece) = self.peers.invoke(peer, &request, deadline).await?;
        match reply {
            PeerReply::Record => Ok(Some(piece)),
            PeerReply::Same | PeerReply::Older { .. } | PeerReply::Absent => Ok(None),
            PeerReply::Failed(failure) => Err(RepairError::Failed(failure.to_string())),
            _ => Err(unexpected()),
        }
    }

    /// Sends a large record in pieces. The peer stores each one durably before the next is sent.
    pub(super) async fn send_pieces(
        &self,
        peer: NodeIndex,
        key: &StoredKey,
        record: Bytes,
    ) -> Result<(), RepairError> {
        let (keyspace, user_key) = name_of(key)?;
        let record = Record::decode(record).map_err(|_| malformed())?;
        for piece in record.pieces() {
            let request = PeerRequest::Repair { keyspace, key: user_key.clone() };
            let deadline = self.env.mono().after(PIECE_DEADLINE);
            match self.peers.invoke(peer, &request, deadline).payload(piece.encode()).await?.0 {
                PeerReply::Repaired => {}
                PeerReply::Failed(failure) => return Err(RepairError::Failed(failure.to_string())),
                _ => return Err(unexpected()),
            }
        }
        Ok(())
    }
}

/// Joins a peer's record into `joined`.
pub(super) fn join_into(joined: &mut Option<Record>, theirs: &Record) -> Result<(), RepairError> {
    let joined: &mut Record = joined.get_or_insert_with(|| Record::empty(theirs.conflict()));
    if joined.conflict() != theirs.conflict() {
        return Err(unexpected());
    }
    joined.join(theirs);
    Ok(())
}

/// Splits a stored key into keyspace and user key.
fn name_of(key: &StoredKey) -> Result<(KeyspaceId, Bytes), RepairError> {
    let keyspace = StoredKey::keyspace_in(key.as_bytes()).ok_or_else(malformed)?;
    Ok((keyspace, key.user_key()))
}
