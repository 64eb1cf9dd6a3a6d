//! The sending side of a bulk transfer. It keeps no state between requests.

use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::merkle::PlacementGroup;
use atoll_protocol::token::Token;
use atoll_protocol::wire::{Failure, RepairReply, encode_piece};
use atoll_storage::{Packer, ScanLimit, ScanPage};
use bytes::Bytes;

use super::{PIECE_BYTES_MAX, piece_time};
use crate::healing::repair::error::{failure, invalid};
use crate::healing::repair::state::Responder;
use crate::runtime::pacer::WorkClass;
use crate::store::replica::{Replica, ReplicaError, StoredKey};

/// The maximum number of keys per engine scan. Their values are read from the disk together.
const PAGE_KEYS: usize = 1_024;

/// The bytes charged per examined key, so that a reply ends even if it skips only keys of other keyspaces.
const EXAMINED_KEY_BYTES: usize = 16;

/// A request for the records of `ranges` from the stored key `start`, up to about `bytes_max`.
pub(in crate::healing::repair) struct PieceRequest {
    pub(crate) group: PlacementGroup,
    pub(crate) ranges: Vec<(Token, Token)>,
    pub(crate) start: Bytes,
    pub(crate) bytes_max: u32,
    /// The request of the receiver's `Unpacker` if it wants values compressed as stored; empty if it wants plain records.
    pub(crate) payload: Bytes,
}

impl Responder {
    pub(in crate::healing::repair) async fn piece(
        &self,
        to: NodeIndex,
        PieceRequest { group, ranges, start, bytes_max, payload }: PieceRequest,
    ) -> Result<(RepairReply, Bytes), Failure> {
        if !ranges.is_sorted_by(|left, right| left.0 <= left.1 && left.1 < right.0) {
            return Err(invalid("token ranges must ascend"));
        }
        let (replica, view, env) =
            (self.local.replica.clone(), self.local.cluster.view(), &self.local.env);
        let bytes = bytes_max.clamp(1, self.local.piece_bytes_max(self.peers.rtt(to))) as usize;
        let is_cleaning = view.topology.is_cleaning(self.local.cluster.own_dc());
        let read = move || {
            let mut packer = Packer::new(&payload).filter(|_| !is_cleaning);
            let takes = |keyspace| view.replica_sets_by_id(keyspace) == Some(group);
            let mut page = read_piece(&replica, (&ranges, &start), bytes, &takes, packer.as_mut())?;
            if let Some(packer) = packer {
                page.entries.insert(0, (Bytes::new(), packer.into_header()));
            }
            Ok((
                RepairReply::Piece { next: page.next.map(Bytes::from) },
                encode_piece(&page.entries),
            ))
        };
        let (piece, worked) = env.background(env.timed(read)).await;
        let (reply, payload) = piece.map_err(|error: ReplicaError| failure(error.into()))?;
        self.local.replica.pace_work(WorkClass::Transfer, worked + piece_time(payload.len())).await;
        Ok((reply, payload))
    }
}

fn read_piece(
    replica: &Replica,
    (ranges, start): (&[(Token, Token)], &[u8]),
    mut bytes_left: usize,
    takes: &dyn Fn(KeyspaceId) -> bool,
    mut packer: Option<&mut Packer>,
) -> Result<ScanPage, ReplicaError> {
    let length: fn(&[u8]) -> usize =
        if packer.is_some() { Packer::unpacked_len } else { <[u8]>::len };
    let weight: fn(&[u8]) -> usize = if packer.is_some() { Packer::weight } else { length };
    if packer.is_some() {
        bytes_left = bytes_left.min((PIECE_BYTES_MAX / Packer::EXPANSION_MAX) as usize);
    }
    let mut piece = ScanPage::default();
    for range in ranges.iter().copied().map(StoredKey::range) {
        piece.next = Some(start.max(&range.start).to_vec());
        while let Some(from) = &piece.next {
            if bytes_left == 0 {
                return Ok(piece);
            }
            let limit = ScanLimit { entries_max: PAGE_KEYS, bytes_max: bytes_left };
            let page =
                replica.encoded_records(from..&range.end, limit, takes, packer.as_deref_mut())?;
            let bytes: usize =
                page.entries.iter().map(|(key, record)| key.len() + weight(record)).sum();
            bytes_left = bytes_left.saturating_sub(bytes + page.examined * EXAMINED_KEY_BYTES);
            piece.next = page.next;
            // Skip records that might not fit in a frame. The comparison after the bulk transfer fetches them in parts.
            let fits = |(_, record): &(Bytes, Bytes)| length(record) <= PIECE_BYTES_MAX as usize;
            piece.entries.extend(page.entries.into_iter().filter(fits));
        }
    }
    Ok(piece)
}
