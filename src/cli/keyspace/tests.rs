use atoll_client::KeyspaceDefinition;
use std::time::Duration;

use super::output::{describe_size, is_second_name, json, other_definition_of, table};
use super::*;

#[test]
fn replicas_are_read() {
    assert_eq!(parse_replicas("eu=3"), Ok((Name::new("eu").unwrap(), 3)));
    assert_eq!(parse_replicas(" us = 0 "), Ok((Name::new("us").unwrap(), 0)));
    for wrong in ["", "eu", "eu=", "=3", "eu=x", "eu=256", "eu=-1", "e u=3"] {
        assert!(parse_replicas(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn a_definition_is_a_row() {
    let keyspace = KeyspaceDefinition {
        id: atoll_protocol::ids::KeyspaceId(0x2a),
        name: Name::new("users").unwrap(),
        created: 5,
        replication_factor: [("eu", 3), ("us", 2)]
            .map(|(dc, count)| (Name::new(dc).unwrap(), count))
            .into(),
        conflict: Conflict::Lww,
        ttl: Some(Duration::from_secs(86_400)),
        record_bytes_max: 4_096,
    };
    let expected = "NAME   KIND  RF         TTL   RECORD MAX  GROUPS  ID\n\
                    users  lww   eu=3,us=2  1day      4096 B  -       000000000000002a";
    assert_eq!(table(&[&keyspace], &Default::default()).render(0), expected);
    let document = serde_json::to_value(json(&keyspace)).unwrap();
    assert_eq!(document["replication_factor"]["us"], 2);
    assert_eq!((&document["conflict"], &document["ttl_seconds"]), (&"lww".into(), &86_400.into()));
}

#[test]
fn the_other_definition_of_a_name_is_listed_once_and_explained() {
    let file = include_str!("../../../topology/three-dcs.toml");
    let topology = atoll_protocol::topology::TopologyFile::parse(file).unwrap();
    let topology = topology.check(atoll_protocol::topology::Addresses::Optional).unwrap();
    let define = |id: u64, created| KeyspaceDefinition {
        id: atoll_protocol::ids::KeyspaceId(id << 32),
        name: Name::new("carts").unwrap(),
        created,
        ..KeyspaceDefinition::default_for(&topology)
    };
    let (stands, lost) = (define(8, 1), define(7, 2));
    let (second, own) = (stands.under_own_name(), lost.under_own_name());
    let all = [&stands, &own, &second];
    assert_eq!(all.map(|keyspace| is_second_name(keyspace, &all)), [false, false, true]);
    assert_eq!(other_definition_of(&own, &all), Some(&stands.name));
    assert_eq!(other_definition_of(&stands, &all), None);
}

#[test]
fn dead_records_are_shown_apart_and_default_to_zero() {
    let released = r#"{"bytes":900,"keys":2,"is_full":true}"#;
    let mut size: KeyspaceSize = serde_json::from_str(released).unwrap();
    assert_eq!((size.dead_keys, size.dead_bytes), (0, 0));
    (size.dead_keys, size.dead_bytes) = (7, 300);
    assert_eq!(describe_size(size), "live keys: 2, 900 B (full)\ndead keys: 7, 300 B");
}
