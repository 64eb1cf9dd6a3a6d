//! Tests how keyspace settings other than the TTL and the record size limit are edited and encoded.

use xxhash_rust::xxh3::xxh3_64;

use super::*;
use crate::ids::KeyspaceId;
use crate::time::WallTime;
use crate::topology::{Edit, Topology};

const CARTS: KeyspaceId = KeyspaceId(99);

/// The fixtures of documents 1 to 7.
const RELEASED: [&str; 7] = [
    include_str!("../document/golden.hex"),
    include_str!("../document/owners.hex"),
    include_str!("../document/scaling.hex"),
    include_str!("../keyspaces/document.hex"),
    include_str!("../../change/document.hex"),
    include_str!("../passwords/document.hex"),
    include_str!("../../change/databases.hex"),
];

fn bytes_of(hex: &str) -> Vec<u8> {
    hex::decode(hex.trim()).unwrap()
}

fn open(hex: &str) -> Topology {
    Topology::from_document(&bytes_of(hex)).unwrap()
}

fn set(topology: &Topology, json: &str) -> Result<Topology, Refusal> {
    let settings = serde_json::from_str(json).unwrap();
    topology.edited(&[Edit::for_extended_settings(CARTS, &settings).unwrap()])
}

// format: topology document v8
#[test]
fn every_released_document_upgrades_when_a_setting_needs_it_and_reverts() {
    let mut golden = String::new();
    for (version, hex) in (1..).zip(RELEASED) {
        let old = open(hex);
        let new = set(&old, r#"{"comment":"a \"cart\""}"#).unwrap();
        assert_ne!(new.digest(), old.edited(&[]).unwrap().digest());
        let document = new.to_document().unwrap();
        assert_eq!(document[0], 8);
        assert_eq!(Topology::from_document(&document).as_ref(), Ok(&new));
        assert!(new.to_operator_document().unwrap()[0] <= 3);
        assert!(new.to_client_document().unwrap()[0] <= 2);
        golden += &format!("{document:x}\n");

        let reset = set(&new, r#"{"comment":""}"#).unwrap();
        assert_eq!(reset.to_document().unwrap()[0], version);
        assert!(reset.has_same_nodes(&old));
    }
    assert_eq!(golden, include_str!("document.hex"));
}

#[test]
fn an_unknown_section_is_skipped_unless_it_is_critical() {
    let topology = set(&open(RELEASED[0]), r#"{"comment":"c"}"#).unwrap();
    let with = |section: &[u8]| {
        let body = [&topology.to_document().unwrap()[9..], section].concat();
        Topology::from_document(&[&[8][..], &xxh3_64(&body).to_le_bytes(), &body].concat())
    };
    assert_eq!(with(&[200, 0, 1, 0, 0, 0, 7]).as_ref(), Ok(&topology));
    let error = with(&[200, 0x80, 1, 0, 0, 0, 7]).unwrap_err().to_string();
    assert!(error.contains("critical field 200; upgrade"), "{error}");
}

#[test]
fn invalid_and_unknown_settings_are_refused() {
    let topology = open(RELEASED[0]);
    let long = |length| format!(r#"{{"comment":"{}"}}"#, "x".repeat(length));
    assert!(set(&topology, &long(256)).is_ok());
    for (json, cause) in [
        (long(257).as_str(), "257 bytes"),
        (r#"{"comment":"a\nb"}"#, "control character"),
        (r#"{"comment":"a","quota":5}"#, "no keyspace setting `quota`"),
    ] {
        assert!(set(&topology, json).unwrap_err().found.contains(cause), "{json}");
    }
}

#[test]
fn only_the_ordered_pipeline_mode_is_stored() {
    let ordered = set(&open(RELEASED[0]), r#"{"pipelines":"ordered"}"#).unwrap();
    let reopened = Topology::from_document(&ordered.to_document().unwrap()).unwrap();
    assert_eq!(reopened.extended_settings(CARTS).unwrap().pipelines, Some(Pipelines::Ordered));
    let concurrent = set(&ordered, r#"{"pipelines":"concurrent"}"#).unwrap();
    assert_eq!(concurrent.extended_settings(CARTS), None);
}

#[test]
fn tools_keep_the_settings_of_a_later_release() {
    let settings: KeyspaceSettings = serde_json::from_str(r#"{"ttl":null,"quota":5}"#).unwrap();
    assert_eq!(serde_json::to_string(&settings.extended()).unwrap(), r#"{"quota":5}"#);
}

#[test]
fn settings_survive_a_drop_and_are_erased_with_the_keyspace() {
    let edit = |edit| [Edit::Keyspace { keyspace: CARTS, edit }];
    let topology = set(&open(RELEASED[0]), r#"{"comment":"c"}"#).unwrap();
    let dropped = topology.edited(&edit(KeyspaceEdit::Drop(WallTime::default()))).unwrap();
    assert_eq!(dropped.extended_settings(CARTS).unwrap().comment.as_deref(), Some("c"));
    let erased = dropped.edited(&edit(KeyspaceEdit::Erase)).unwrap();
    assert_eq!(erased.extended_settings(CARTS), None);
    assert!(set(&erased, r#"{"comment":"c"}"#).is_err());
}

#[test]
fn a_quota_keeps_its_stored_form() {
    let json = r#"{"99":{"quota_bytes":4096}}"#;
    let stored = StoredSettings::decode(json.as_bytes()).unwrap();
    assert_eq!(stored.encode(), json);
    let topology =
        Topology { settings: stored.into(), ..open(include_str!("../document/golden.hex")) };
    assert_eq!(topology.quota(KeyspaceId(99)), Some(4_096));
}

#[test]
fn the_kind_merged_is_permanent() {
    let plain = set(&open(RELEASED[0]), r#"{"data_types":false}"#).unwrap();
    assert_eq!(plain.extended_settings(CARTS), None);
    let typed = set(&plain, r#"{"data_types":true}"#).unwrap();
    let typed = Topology::from_document(&typed.to_document().unwrap()).unwrap();
    assert!(typed.is_merged(CARTS) && !plain.is_merged(CARTS));
    assert!(set(&typed, r#"{"comment":"carts"}"#).unwrap().is_merged(CARTS));
    assert!(set(&typed, r#"{"data_types":false}"#).is_err());
}

#[test]
fn a_topology_remembers_local_reads() {
    let local = set(&open(RELEASED[0]), r#"{"reads":"local"}"#).unwrap();
    let quorum = set(&local, r#"{"reads":"quorum","had_local_reads":null}"#).unwrap();
    let reopened = Topology::from_document(&quorum.to_document().unwrap()).unwrap();
    assert_eq!(reopened.keyspaces_with_leases().collect::<Vec<_>>(), [CARTS]);
    assert!(reopened.extended_settings(CARTS).unwrap().extended().is_empty());
}

#[test]
fn a_topology_remembers_indexes() {
    let json = r#"{"indexes":{"by_date":{"fields":["a/b:number"],"key_prefix":"o:","requires":"all","scope":"keyspace"}}}"#;
    let indexed = set(&open(RELEASED[0]), json).unwrap();
    let reopened = Topology::from_document(&indexed.to_document().unwrap()).unwrap();
    assert_eq!(serde_json::to_string(reopened.extended_settings(CARTS).unwrap()).unwrap(), json);
    assert_eq!(set(&reopened, r#"{"indexes":{}}"#).unwrap().indexes().count(), 0);
}

#[test]
fn indexes_that_do_not_fit_are_refused() {
    let many = |count: usize, prefix: &str| {
        let one =
            |number| format!(r#""i{number}":{{"fields":["a:string"],"key_prefix":"{prefix}"}}"#);
        format!(r#"{{"indexes":{{{}}}}}"#, (0..count).map(one).collect::<Vec<_>>().join(","))
    };
    let cases = [
        (r#"{"indexes":{"i":{"fields":[]}}}"#.to_owned(), "0 fields"),
        (r#"{"indexes":{"i":{"fields":["a:string","/a:string"]}}}"#.to_owned(), "twice"),
        (
            r#"{"indexes":{"i":{"fields":["a:string"],"scope":"group"}}}"#.to_owned(),
            "has no groups",
        ),
        (r#"{"data_types":true,"indexes":{"i":{"fields":["a:string"]}}}"#.to_owned(), "merged"),
        (many(257, ""), "at most 256"),
        (many(256, &"p".repeat(1_024)), "would exceed"),
    ];
    for (json, words) in cases {
        let refusal = set(&open(RELEASED[0]), &json).unwrap_err().to_string();
        assert!(refusal.contains(words), "{refusal}");
    }
    assert!(set(&open(RELEASED[0]), &many(256, "")).is_ok());
}
