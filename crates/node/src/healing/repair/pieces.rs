//! Records that are longer than a frame, between replicas (`protocol::record`, pieces).

use std::time::Duration;

use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::record::{PIECE_BYTES_MIN, Record};
use atoll_protocol::wire::{Known, PeerReply, PeerRequest};
use bytes::Bytes;

use super::error::{RepairError, malformed, unexpected};
use super::state::Initiator;
use crate::cluster::net::CallError;
use crate::store::replica::{ReadSource, StoredKey};

/// Longest wait for one piece: 16 MiB on a path that others use, too.
const PIECE_DEADLINE: Duration = Duration::from_secs(20);

/// Most pieces of one record: each has news, so that only a peer that answers nonsense comes to so many.
const PIECES_MAX: usize = 4_096;

impl Initiator {
    /// Fetches what is left of records that came in pieces: those that are long.
    pub(super) async fn fetch_rest(
        &self,
        peer: NodeIndex,
        came: Vec<(Bytes, usize)>,
    ) -> Result<(), RepairError> {
        for (key, length) in came {
            if length >= PIECE_BYTES_MIN {
                let key = StoredKey::parse(key).ok_or_else(malformed)?;
                self.fetch_pieces(peer, &key).await?;
            }
        }
        Ok(())
    }

    /// Asks for what this replica does not know of a record, until that is short.
    async fn fetch_pieces(&self, peer: NodeIndex, key: &StoredKey) -> Result<(), RepairError> {
        let (keyspace, user_key) = name_of(key)?;
        for _ in 0..PIECES_MAX {
            let (replica, stored) = (self.local.replica.clone(), key.clone());
            let own = self.env.blocking(move || replica.read_encoded(&stored, ReadSource::Disk));
            let own = own.await?.map(Record::decode).transpose().map_err(|_| malformed())?;
            let known = own.map(|own| Known { digest: own.digest(), version: own.version() });
            let request = PeerRequest::Read { keyspace, key: user_key.clone(), known };
            let (reply, piece) = self.call(peer, &request, Bytes::new()).await?;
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

    /// Sends a long record piece by piece: each is held durably before the next one leaves.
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
            match self.call(peer, &request, piece.encode()).await?.0 {
                PeerReply::Repaired => {}
                PeerReply::Failed(failure) => return Err(RepairError::Failed(failure.to_string())),
                _ => return Err(unexpected()),
            }
        }
        Ok(())
    }

    async fn call(
        &self,
        peer: NodeIndex,
        request: &PeerRequest,
        payload: Bytes,
    ) -> Result<(PeerReply, Bytes), RepairError> {
        let deadline = self.env.mono().after(PIECE_DEADLINE);
        let answered = self.peers.call(peer, request, payload, deadline).await;
        answered.map_err(|error| match error {
            CallError::NotSent | CallError::Lost => RepairError::Gone,
            error => RepairError::Failed(error.to_string()),
        })
    }
}

/// Keyspace and key as clients name them.
fn name_of(key: &StoredKey) -> Result<(KeyspaceId, Bytes), RepairError> {
    let keyspace = StoredKey::keyspace_in(key.as_bytes()).ok_or_else(malformed)?;
    Ok((keyspace, key.user_key()))
}
