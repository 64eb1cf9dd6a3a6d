//! Transfers records that are larger than a frame in pieces (`protocol::record`).

use std::time::Duration;

use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::record::{PIECE_BYTES_MIN, Record};
use atoll_protocol::wire::{Known, PeerReply, PeerRequest};
use bytes::Bytes;

use super::error::{RepairError, malformed, unexpected};
use super::state::Initiator;
use crate::store::replica::{ReadSource, StoredKey};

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
        let (keyspace, user_key) = name_of(key)?;
        for _ in 0..PIECES_MAX {
            let (replica, stored) = (self.local.replica.clone(), key.clone());
            let own = self.env.blocking(move || replica.read_encoded(&stored, ReadSource::Disk));
            let own = own.await?.map(Record::decode).transpose().map_err(|_| malformed())?;
            let known = own.map(|own| Known { digest: own.digest(), version: own.version() });
            let request = PeerRequest::Read { keyspace, key: user_key.clone(), known };
            let deadline = self.env.mono().after(PIECE_DEADLINE);
            let (reply, piece) = self.peers.invoke(peer, &request, deadline).await?;
            match reply {
                PeerReply::Record => {
                    let length = piece.len();
                    self.local.join_records(vec![(key.bytes().clone(), piece)]).await?;
                    if length < PIECE_BYTES_MIN {
                        return Ok(());
                    }
                }
                PeerReply::Same | PeerReply::Older { .. } | PeerReply::Absent => return Ok(()),
                PeerReply::Failed(failure) => return Err(RepairError::Failed(failure.to_string())),
                _ => return Err(unexpected()),
            }
        }
        Err(unexpected())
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

/// Splits a stored key into keyspace and user key.
fn name_of(key: &StoredKey) -> Result<(KeyspaceId, Bytes), RepairError> {
    let keyspace = StoredKey::keyspace_in(key.as_bytes()).ok_or_else(malformed)?;
    Ok((keyspace, key.user_key()))
}
