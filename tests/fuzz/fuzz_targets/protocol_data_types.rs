//! Records with tallies, edits and their replies, and request IDs. The first byte selects the decoder.

#![no_main]

use atoll_protocol::codec;
use atoll_protocol::ids::Incarnation;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::record::{Cell, Record};
use atoll_protocol::redis::{NoScripts, Operation, Step};
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::IfAbsent;
use atoll_protocol::types::{
    EditAction, Edited, KeyEdit, Kind, RequestId, Round, Rules, Update, portable,
};
use atoll_protocol::version::{Dot, Timestamp};
use bytes::Bytes;
use libfuzzer_sys::fuzz_target;

const NOW: WallTime = WallTime::from_micros(1_800_000_000_000_000);
const RULES: Rules = Rules {
    kind: Kind::Merged,
    if_absent: IfAbsent::Local,
    bytes_max: 1 << 16,
    default_ttl: None,
};

const COMMANDS: [&str; 15] = [
    "incrby k 3",
    "decrby k 9223372036854775807",
    "incrbyfloat k 0.1",
    "set k 100",
    "set k text",
    "del k",
    "expire k 60",
    "persist k",
    "hincrby k a 2",
    "hset k b 1",
    "hdel k a",
    "sadd k a",
    "zincrby k 1.5 a",
    "zadd k 7 b",
    "pfadd k a",
];

fuzz_target!(|data: &[u8]| {
    let Some((&first, rest)) = data.split_first() else { return };
    // The first bytes describe writes. They make a valid record, which random bytes rarely are.
    let (writes, input) = rest.split_at(rest.len().min(usize::from(first / 8)));
    match first % 8 {
        0 => drop(Edited::from_payload(rest)),
        1 => {
            if let Ok(id) = String::from_utf8_lossy(rest).parse::<RequestId>() {
                assert_eq!(id.to_string().parse::<RequestId>().ok(), Some(id));
                _ = id.deadline();
            }
        }
        2 | 3 => {
            if let Ok(operations) = codec::decode_payload::<Vec<Operation>>(input) {
                write(&mut record_of(writes), Incarnation(1), &operations, Timestamp(0));
            }
        }
        4 => decode_and_use(rest.to_vec()),
        _ => {
            let mut bytes: Vec<u8> = record_of(writes).encode().to_vec();
            for change in input.chunks_exact(3) {
                let at = usize::from(u16::from_le_bytes([change[0], change[1]])) % bytes.len();
                bytes[at] = change[2];
            }
            decode_and_use(bytes);
        }
    }
});

/// One of `COMMANDS`, or an addition with a request ID.
fn operation(number: u8) -> Operation {
    if let Some(line) = COMMANDS.get(usize::from(number)) {
        return Operation::Single(Step::Command(line.split(' ').map(Bytes::from).collect()));
    }
    let mut edit = KeyEdit::new(EditAction::Add(1));
    edit.request = Some(RequestId::from_parts(NOW, 1));
    edit.into()
}

/// The join of two replicas. Each byte holds an operation, the replica that runs it, and whether they settle first.
fn record_of(writes: &[u8]) -> Record {
    let [mut left, mut right] = [Conflict::Siblings; 2].map(Record::empty);
    let mut settled = Timestamp(0);
    for byte in writes {
        if byte & 0x20 != 0 {
            left.join(&right);
            right.join(&left);
            settled = left.timestamp_max();
        }
        let (record, actor) = if byte & 0x10 == 0 { (&mut left, 1) } else { (&mut right, 2) };
        write(record, Incarnation(actor), &[operation(byte & 0x0f)], settled);
    }
    left.join(&right);
    left
}

fn write(
    record: &mut Record,
    incarnation: Incarnation,
    operations: &[Operation],
    settled: Timestamp,
) {
    let mut round = Round::new(record, RULES, NOW, settled);
    round.run(operations, RULES, &NoScripts);
    let context = round.context(0);
    let Update::Put(body, expires_at) = round.finish() else { return };
    let timestamp = Timestamp(record.timestamp_max().0.max(NOW.as_micros()) + 1);
    let dot = Dot { incarnation, counter: record.counter_max(incarnation) + 1 };
    record.apply_put(dot, Cell { timestamp, expires_at, body }, &context);
    Record::decode(record.encode()).expect("a written record can be read");
}

fn decode_and_use(bytes: Vec<u8>) {
    let Ok(record) = Record::decode(bytes.clone().into()) else { return };
    assert_eq!(record.encode(), bytes, "a record has one encoding");
    if !record.is_mergeable() {
        return;
    }
    assert!(portable(&record, NOW).len() <= 1, "a mergeable record shows one value");
    _ = (record.value_bytes(NOW), record.needs_sweep(NOW), record.tally_bytes());
    for number in 0..=0x0f {
        let mut round = Round::new(&record, RULES, NOW, record.timestamp_max());
        round.run(&[operation(number)], RULES, &NoScripts);
        drop(round.finish());
    }
}
