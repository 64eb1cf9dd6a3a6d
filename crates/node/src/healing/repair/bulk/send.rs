//! The sending side of a bulk transfer. It keeps no state between pieces.

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::merkle::PlacementGroup;
use atoll_protocol::token::Token;
use atoll_protocol::wire::{Failure, RepairReply, encode_piece};
use atoll_storage::ScanLimit;
use bytes::Bytes;

use super::PIECE_BYTES_MAX;
use crate::healing::repair::error::{failure, invalid};
use crate::healing::repair::ranges::sets_of;
use crate::healing::repair::state::Responder;
use crate::store::replica::{Replica, ReplicaError, StoredKey};

/// Keys of one read. Their values are requested from the device together.
const PAGE_KEYS: usize = 1_024;

/// What examining a key counts against the size of a piece, so that a piece over other keyspaces ends too.
const EXAMINED_KEY_BYTES: usize = 16;

impl Responder {
    /// The records of `ranges` from the stored key `start`, up to about `bytes_max`.
    pub(in crate::healing::repair) async fn piece(
        &self,
        to: NodeIndex,
        group: PlacementGroup,
        ranges: Vec<(Token, Token)>,
        start: Bytes,
        bytes_max: u32,
    ) -> Result<(RepairReply, Bytes), Failure> {
        if !ranges.is_sorted_by(|left, right| left.0 <= left.1 && left.1 < right.0) {
            return Err(invalid("token ranges must ascend"));
        }
        let (replica, view, began) =
            (self.local.replica.clone(), self.local.cluster.view(), self.local.env.mono());
        let bytes = bytes_max.clamp(1, self.local.piece_bytes_max(self.peers.rtt(to))) as usize;
        let read = move || {
            read_piece(&replica, &ranges, &start, bytes, &|key| sets_of(&view, key) == Some(group))
        };
        let piece = self.local.env.background(read).await;
        self.local.replica.pace_transfer(began).await;
        piece.map_err(|error| failure(error.into()))
    }
}

fn read_piece(
    replica: &Replica,
    ranges: &[(Token, Token)],
    start: &[u8],
    mut bytes_left: usize,
    takes: &dyn Fn(&[u8]) -> bool,
) -> Result<(RepairReply, Bytes), ReplicaError> {
    let mut records = Vec::new();
    for range in ranges.iter().copied().map(StoredKey::range) {
        let mut next = Some(start.max(&range.start).to_vec());
        while let Some(from) = next {
            if bytes_left == 0 {
                return Ok((
                    RepairReply::Piece { next: Some(from.into()) },
                    encode_piece(&records),
                ));
            }
            let page = replica.encoded_records(
                &from..&range.end,
                ScanLimit { entries_max: PAGE_KEYS, bytes_max: bytes_left },
                takes,
            )?;
            let bytes: usize =
                page.entries.iter().map(|(key, record)| key.len() + record.len()).sum();
            (bytes_left, next) =
                (bytes_left.saturating_sub(bytes + page.examined * EXAMINED_KEY_BYTES), page.next);
            // A longer record might not fit the frame. The comparison fetches it in parts.
            records.extend(
                page.entries
                    .into_iter()
                    .filter(|(_, record)| record.len() <= PIECE_BYTES_MAX as usize),
            );
        }
    }
    Ok((RepairReply::Piece { next: None }, encode_piece(&records)))
}
