//! Offers without their values, and frames with several offers.

use super::*;
use crate::ids::OperationId;
use crate::record::{Cell, CellBody, Operand, RoundId, Term};

fn term(time: u64) -> Term {
    Term { time: Timestamp(time), incarnation: Incarnation(7) }
}

fn round(counter: u64, value: &'static str) -> Record {
    let cell =
        Cell { timestamp: Timestamp(3), expires_at: None, body: CellBody::Value(value.into()) };
    Record::proposing(RoundId { term: term(2), counter }, cell, [])
}

fn promised(mut record: Record, time: u64) -> Record {
    record.join(&Record::promising(term(time)));
    record
}

/// The operand with which `record` keeps the value of the round before it.
fn kept(record: &Record) -> Bytes {
    let RoundId { term, counter } = record.accepted().unwrap();
    Operand::on(RoundId { term, counter: counter - 1 }, record).encode()
}

/// The results of all orders in which neighbours can be joined.
fn groupings(entries: &[Bytes]) -> Vec<Bytes> {
    let mut results = vec![Operand::join(entries.iter()).unwrap()];
    for split in 1..entries.len() {
        for older in groupings(&entries[..split]) {
            let join = |newer| Operand::join([&older, &newer].into_iter()).unwrap();
            results.extend(groupings(&entries[split..]).into_iter().map(join));
        }
    }
    results
}

#[test]
fn only_an_offer_that_keeps_a_large_value_has_an_operand() {
    let stored = round(1, "large");
    let operand = Operand::of(&round(2, "large"), &stored, 4).unwrap();
    assert_eq!(operand.onto(&stored), Some(round(2, "large")));
    assert_eq!(operand.onto(&round(3, "other")), None);
    assert_eq!(Operand::of(&round(2, "large"), &stored, 5), None);
    assert_eq!(Operand::of(&round(2, "other"), &stored, 4), None);
    let prepare = Operand::of(&Record::promising(term(5)), &stored, 4).unwrap();
    assert_eq!((Some(prepare.base()), prepare.onto(&stored)), (stored.accepted(), None));
}

#[test]
fn operands_join_in_any_grouping() {
    let entries = [
        round(2, "value").encode(),
        kept(&promised(round(3, "value"), 9)),
        // A bulk transfer adds records without a read.
        round(1, "older").encode(),
        kept(&round(4, "value")),
        Record::promising(term(5)).encode(),
        kept(&round(5, "value")),
    ];
    for joined in groupings(&entries) {
        assert_eq!(Record::decode(joined), Ok(promised(round(5, "value"), 9)));
    }
}

#[test]
fn an_operand_without_its_base_reaches_no_older_cell() {
    let mut entries =
        vec![round(1, "older").encode(), kept(&round(3, "value")), kept(&round(4, "value"))];
    for joined in groupings(&entries) {
        assert!(Operand::is_encoded(&joined) && Record::decode(joined.clone()).is_err());
        assert_eq!(Operand::without_lost_round(joined), Ok(round(1, "older")));
    }
    for repair in [round(2, "value"), round(4, "value")] {
        entries.truncate(3);
        entries.push(repair.encode());
        assert!(groupings(&entries).iter().all(|joined| *joined == round(4, "value").encode()));
    }
    let alone = Operand::without_lost_round(kept(&round(3, "value")));
    assert_eq!(alone, Ok(Record::promising(term(2))));
}

#[test]
fn an_operand_has_the_bytes_of_its_fixture() {
    let hex = include_str!("operand.hex").split_whitespace().collect::<String>();
    let bytes = Bytes::from(hex::decode(hex).unwrap());
    assert_eq!(kept(&round(2, "value")), bytes);
    let operand = Operand::decode(bytes.clone()).unwrap();
    assert_eq!(operand.onto(&round(1, "value")), Some(round(2, "value")));
    assert!((0..bytes.len()).all(|length| Operand::decode(bytes.slice(..length)).is_err()));
}

#[test]
fn a_frame_of_offers_has_fixed_bytes() {
    let payload = pack_offers(&[(0, b"a", b"xy"), (5, b"bc", b"z")]);
    assert_eq!(hex::encode(&payload), "81000100020000006178790502000100000062637a");
    let offers = unpack_offers(OperationId(64), &payload).unwrap();
    let offer =
        |id, key: &'static str, offer: &'static str| (OperationId(id), key.into(), offer.into());
    assert_eq!(offers, [offer(64, "a", "xy"), offer(69, "bc", "z")]);
    for other in [payload.slice(..payload.len() - 1), round(1, "value").encode()] {
        assert_eq!(unpack_offers(OperationId(64), &other), None);
    }
}
