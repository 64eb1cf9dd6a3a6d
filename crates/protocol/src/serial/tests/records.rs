//! The join, the bytes and the purge of serial records.

use super::*;
use crate::purge::{PurgeFrontier, Trimmed};
use crate::record::{Cell, CellBody, RoundId, Term};

fn term(time: u64) -> Term {
    Term { time: Timestamp(time), incarnation: Incarnation(9 - time) }
}

fn cell(time: u64, counter: u64, body: CellBody) -> Record {
    let round = RoundId { term: term(time), counter };
    Record::proposing(round, Cell { timestamp: Timestamp(3), expires_at: None, body }, [round])
}

fn value(time: u64) -> Record {
    cell(time, 1, CellBody::Value(Bytes::from("v")))
}

fn joined(a: &Record, b: &Record) -> Record {
    let mut joined = a.clone();
    joined.join(b);
    joined
}

fn all_shapes() -> Vec<Record> {
    let cells = [
        empty(),
        value(1),
        value(2),
        cell(2, 1, CellBody::Tombstone),
        cell(2, 2, CellBody::Tombstone),
    ];
    let promises = [empty(), Record::promising(term(2)), Record::promising(term(3))];
    cells
        .iter()
        .flat_map(|cell| promises.iter().map(move |promise| joined(cell, promise)))
        .collect()
}

#[test]
fn the_join_is_a_semilattice() {
    let all = all_shapes();
    for (a, b) in all.iter().flat_map(|a| all.iter().map(move |b| (a, b))) {
        let both = joined(a, b);
        assert_eq!((&both, &both), (&joined(b, a), &joined(&both, a)));
        assert_eq!(a.absorbs(b), both == *a, "{a:?} {b:?}");
        all.iter().for_each(|c| assert_eq!(joined(&both, c), joined(a, &joined(b, c))));
    }
}

#[test]
fn only_canonical_bytes_decode() {
    for record in all_shapes() {
        let bytes = record.encode();
        assert_eq!(
            (Record::decode(bytes.clone()), Record::digest_of(&bytes)),
            (Ok(record.clone()), record.digest())
        );
        for at in 0..bytes.len() {
            assert!(Record::decode(bytes.slice(..at)).is_err());
            for bit in 0..8 {
                let mut flipped = bytes.to_vec();
                flipped[at] ^= 1 << bit;
                assert!(
                    Record::decode(flipped.clone().into())
                        .ok()
                        .is_none_or(|other| other.encode() == flipped)
                );
            }
        }
    }
}

#[test]
fn the_released_bytes_still_decode() {
    let hex: String = include_str!("record.hex").split_whitespace().collect();
    let bytes = hex::decode(hex).unwrap();
    assert_eq!(Record::decode(bytes.into()), Ok(joined(&value(2), &Record::promising(term(4)))));
}

#[test]
fn a_purge_takes_what_is_dead_and_of_an_ended_term() {
    let (frontier, later) =
        (PurgeFrontier::at(WallTime::from_micros(5)), Record::promising(term(6)));
    let deleted = |time| cell(time, 1, CellBody::Tombstone);
    for (mut record, trimmed, left) in [
        (deleted(5), Trimmed::All, empty()),
        (Record::promising(term(5)), Trimmed::All, empty()),
        (joined(&deleted(5), &later), Trimmed::Some, later.clone()),
        (deleted(6), Trimmed::Nothing, deleted(6)),
        (value(5), Trimmed::Nothing, value(5)),
    ] {
        assert_eq!((frontier.trim(&mut record, None), record), (trimmed, left));
    }
    for (mut late, own, left) in [
        (joined(&value(4), &later), empty(), later.clone()),
        (value(4), value(3), value(4)),
        (value(6), empty(), value(6)),
    ] {
        frontier.strip(&mut late, &own);
        assert_eq!(late, left);
    }
}
