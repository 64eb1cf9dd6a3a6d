//! Tests and samples of the messages for bulk transfers and batched client requests.

use super::super::{
    BatchRequest, BatchedPut, Failure, Invalid, PutBody, RepairReply, RepairRequest, Reply,
    Request, decode_piece, encode_piece,
};
use super::redis::lines;
use super::{SECOND, bytes, name};
use crate::merkle::PlacementGroup;
use crate::quorum::Level;
use crate::token::{Partition, Token};

fn batch<T>(item: T) -> BatchRequest<T> {
    BatchRequest { keyspace: name("ks"), level: Level::One, items: vec![item] }
}

pub(super) fn requests() -> [Request; 2] {
    let put = BatchedPut {
        key: bytes("k"),
        context: Some(bytes("c")),
        body: PutBody::Value,
        ttl: Some(SECOND),
        length: 3,
    };
    [Request::Contexts(batch(bytes("k"))), Request::Puts(batch(put))]
}

pub(super) fn replies() -> [Reply; 2] {
    [
        Reply::Contexts(vec![Ok(bytes("c"))]),
        Reply::Puts(vec![Err(Failure::Invalid(Invalid::EmptyKey))]),
    ]
}

pub(super) fn repair_requests() -> [RepairRequest; 2] {
    let sets = PlacementGroup(7);
    [
        RepairRequest::KeyCounts { sets, partitions: vec![Partition(1)] },
        RepairRequest::Piece {
            sets,
            ranges: vec![(Token(1), Token(2))],
            start: bytes("s"),
            bytes_max: 9,
        },
    ]
}

pub(super) fn repair_replies() -> [RepairReply; 2] {
    [RepairReply::KeyCounts(vec![5]), RepairReply::Piece { next: Some(bytes("n")) }]
}

#[test]
fn golden_bytes_of_bulk_messages() {
    let piece = encode_piece(&[(bytes("k"), bytes("record"))]);
    let groups = [
        lines(&requests()),
        lines(&replies()),
        lines(&repair_requests()),
        lines(&repair_replies()),
        lines(&[piece]),
    ];
    assert_eq!(groups.join("\n"), include_str!("bulk.hex"));
}

#[test]
fn a_damaged_or_truncated_piece_is_refused() {
    let records = vec![(bytes("a"), bytes("first")), (bytes("b"), bytes("second"))];
    let piece = encode_piece(&records);
    for at in 0..piece.len() {
        let mut damaged = piece.to_vec();
        damaged[at] ^= 1;
        assert_eq!((decode_piece(damaged.into()), decode_piece(piece.slice(..at))), (None, None));
    }
    assert_eq!(decode_piece(piece), Some(records));
}
