//! The bytes of typed records.

use super::*;

/// A hash with an inherited and a hidden value, a deletion, and a string with flags.
fn sample() -> Record {
    let mut replicas = Replicas::new();
    replicas.run(0, "hset k f 1");
    replicas.run(1, "hset k f 2");
    replicas.send(1, 0);
    replicas.run(0, "hset k g 3; pexpireat k 50");
    replicas.run(1, "del k");
    let flagged = CellBody::of_type(ValueType::String(7), "v".into());
    replicas.store(2, Update::Put(flagged, None), &Context::new(0));
    replicas.repair();
    replicas.stored[0].clone()
}

// format: record v2
#[test]
fn golden_bytes_of_a_typed_record() {
    let bytes = sample().encode();
    let hex = hex::encode(&bytes);
    assert_eq!(hex, String::from_iter(include_str!("record.hex").split_whitespace()));
    assert_eq!(bytes.len(), sample().encoded_len());
    assert_eq!(Record::decode(bytes).unwrap(), sample());
}

#[test]
fn a_damaged_record_is_refused_or_canonical() {
    let bytes = sample().encode();
    for index in 0..bytes.len() {
        assert!(Record::decode(bytes.slice(..index)).is_err(), "{index} bytes");
        let mut damaged = bytes.to_vec();
        damaged[index] ^= 3;
        if let Ok(record) = Record::decode(damaged.clone().into()) {
            assert_eq!(record.encode(), damaged, "byte {index}");
        }
    }
}

#[test]
fn types_keep_their_tags() {
    for (number, value_type) in (1..).zip(ValueType::COLLECTIONS) {
        let tagged = value_type.tagged(b"v");
        assert_eq!(tagged[..], [number, 0, 0, 0, 0, b'v']);
        assert_eq!(ValueType::untag(&tagged), Some((value_type, "v".into())));
    }
}

// format: lineage v2
#[test]
fn golden_bytes_of_an_expiry_history() {
    let mut replicas = Replicas::after("sadd k a; pexpireat k 50");
    replicas.run(1, "persist k");
    replicas.clock = 60;
    replicas.run(0, "sadd k b");
    replicas.run(0, "pexpireat k 90");
    let hex = hex::encode(replicas.stored[0].encode());
    assert_eq!(hex, String::from_iter(include_str!("lineage-2.hex").split_whitespace()));
    replicas.assert_converges_to("set a b");
}

// format: lineage v3
#[test]
fn golden_bytes_of_a_native_deletion() {
    let mut replicas = Replicas::new();
    replicas.put_natively(0, "v");
    replicas.delete_with_context(0);
    let bytes = replicas.stored[0].encode();
    let hex = hex::encode(&bytes);
    assert_eq!(hex, String::from_iter(include_str!("lineage-3.hex").split_whitespace()));
    assert_eq!(Record::decode(bytes).unwrap(), replicas.stored[0]);
}
