//! The bytes of mergeable records, edits and request IDs.

use super::*;
use crate::codec;

#[track_caller]
pub(super) fn assert_hex(bytes: &[u8], golden: &str) {
    let hex = hex::encode(bytes);
    assert_eq!(hex, String::from_iter(golden.split_whitespace()));
}

/// Two siblings with an assigned value, a compacted sum, active and cancelled per-writer totals, a request ID and an expiry.
fn history(cluster: ClusterVersion) -> Replicas {
    let mut replicas = Replicas { cluster, ..Replicas::new() };
    replicas.write(0, "hset k f 100; pexpireat k 50");
    for _ in 0..4 {
        replicas.agree_on_frontier();
        replicas.write(0, "hincrby k f -2");
    }
    replicas.write(0, "hincrbyfloat k g 0.5");
    replicas.write(0, "hdel k g; hincrby k f 1");
    let action: EditAction = edit_of(ValueType::Hash, "h+7").action;
    replicas.edit(1, KeyEdit { action, ..addition(0, 9) }).unwrap();
    replicas.assert_converges_to("hash f 93 h 7");
    replicas
}

fn sample() -> Record {
    history(ClusterVersion::V5).stored[0].clone()
}

/// The same in ledger version 2, followed by a renewal and a concurrent write that carries the expired contents.
fn renewed_sample() -> Record {
    let mut replicas: Replicas = history(ClusterVersion::V6);
    replicas.write(0, "persist k");
    replicas.clock = 60;
    let action: EditAction = edit_of(ValueType::Hash, "h+0.5").action;
    replicas.edit(1, KeyEdit { action, ..addition(0, 10) }).unwrap();
    replicas.assert_converges_to("hash f 93 h 7.5");
    replicas.stored[0].clone()
}

// format: ledger v2
#[test]
fn golden_bytes_of_a_renewed_record() {
    assert_hex(&renewed_sample().encode(), include_str!("ledger-2.hex"));
}

/// A key that carries expired contents since its era began, and was then touched.
fn touched_sample() -> Record {
    let mut replicas = history(ClusterVersion::V7);
    replicas.agree_on_frontier();
    replicas.clock = 60;
    replicas.write(0, "hset k i 1");
    replicas.write(0, "pexpireat k 900");
    replicas.stored[0].clone()
}

// format: ledger v3
#[test]
fn golden_bytes_of_a_touched_record() {
    assert_hex(&touched_sample().encode(), include_str!("ledger-3.hex"));
    assert_eq!(Record::decode(touched_sample().encode()).unwrap(), touched_sample());
}

/// An expiry, and a concurrent write that outlasts it.
fn outlasting_sample() -> Record {
    let mut replicas = history(ClusterVersion::V8);
    replicas.write(0, "pexpireat k 30");
    replicas.clock = 40;
    replicas.write(1, "hset k i 1; hincrby k f 2");
    replicas.assert_converges_to("hash f 2 i 1");
    replicas.stored[0].clone()
}

// format: ledger v4
#[test]
fn golden_bytes_of_a_write_that_outlasts_an_expiry() {
    assert_hex(&outlasting_sample().encode(), include_str!("ledger-4.hex"));
    assert_eq!(Record::decode(outlasting_sample().encode()).unwrap(), outlasting_sample());
}

#[test]
fn old_cells_keep_their_values_beside_new_ones() {
    let mut replicas: Replicas = history(ClusterVersion::V5);
    replicas.write(0, "hincrby k f 1; hincrby k g 1");
    replicas.cluster = ClusterVersion::V6;
    replicas.write(1, "hincrby k f 2");
    let action: EditAction = edit_of(ValueType::Hash, "h+7").action;
    assert!(replicas.edit(1, KeyEdit { action, ..addition(0, 9) }).unwrap().is_repeat);
    replicas.assert_converges_to("hash f 96 g 1 h 7");
}

// format: record v3
#[test]
fn golden_bytes_of_a_mergeable_record() {
    assert_hex(&sample().encode(), include_str!("record-3.hex"));
    assert_eq!(Record::decode(sample().encode()).unwrap(), sample());
}

#[test]
fn a_damaged_record_is_refused_or_usable() {
    damage(&sample().encode());
    damage(&renewed_sample().encode());
    damage(&touched_sample().encode());
    damage(&outlasting_sample().encode());
}

fn damage(bytes: &Bytes) {
    for (index, mask) in (0..bytes.len()).flat_map(|index| [(index, 1), (index, 0x82)]) {
        assert!(Record::decode(bytes.slice(..index)).is_err(), "{index} bytes");
        let mut damaged: Vec<u8> = bytes.to_vec();
        damaged[index] ^= mask;
        if let Ok(record) = Record::decode(damaged.clone().into()) {
            assert_eq!(record.encode(), damaged, "byte {index}");
            let mut round = Round::new(&record, TYPES, at(20), Timestamp(u64::MAX));
            round.run(&["hincrby k f 1", "hdel k h"].map(command), TYPES, &NoScripts);
            round.finish();
        }
    }
}

#[test]
fn golden_bytes_of_edits() {
    let second = Duration::from_secs(1);
    let edits: [KeyEdit; 4] = [
        KeyEdit { ttl: Some(second), ..addition(-2, 9) },
        edit_of(ValueType::Hash, "a=x b c+1"),
        KeyEdit::new(EditAction::Touch(second)),
        KeyEdit::new(EditAction::Sweep),
    ];
    let reply: Reply = Edited { sums: words("1"), version: 2, ..Edited::default() }.to_reply();
    let all = (edits.map(Operation::from), reply, Kind::Merged);
    assert_hex(&codec::encode(&all).unwrap(), include_str!("edit.hex"));
}

#[test]
fn a_request_id_is_a_version_7_uuid() {
    // This is the example of RFC 9562.
    let text = "017f22e2-79b0-7cc3-98c4-dc0c0c07398f";
    let id = RequestId::from_parts(at(1_645_557_742_000), 0xcc3 << 62 | 0x18c4_dc0c_0c07_398f);
    assert_eq!((&*id.to_string(), text.to_uppercase().parse()), (text, Ok(id)));
    assert_eq!(id.deadline(), at(1_645_558_342_000));
    for (from, to) in [("-7c", "-4c"), ("-98", "-08"), ("-", ""), ("017", "+17"), ("f", "é")] {
        assert_eq!(text.replace(from, to).parse::<RequestId>(), Err(RequestIdError));
    }
}
