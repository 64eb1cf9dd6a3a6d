use super::*;
use crate::change::{Change, Removal, plan};
use crate::ids::{DcIndex, Name};
use crate::keyspace::KeyspaceMap;
use crate::topology::{Edit, SectionEdit, TopologyFile};

const FILE: &str = r#"
cluster = "c"
partitions = 2
dc = [{ name = "eu" }, { name = "us" }]
node = [
    { id = "a", dc = "eu", rack = "r", address = "a:1", local_address = "lan:1" },
    { id = "b", dc = "eu", rack = "r", address = "b:1", local_address = "lan:2" },
    { id = "c", dc = "us", rack = "r", address = "c:1", local_address = "lan:1" },
]
"#;

const EU: DcIndex = DcIndex(0);
const US: DcIndex = DcIndex(1);

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn founded() -> Topology {
    TopologyFile::read(FILE).unwrap()
}

fn link(to: &str, bandwidth: Option<Bandwidth>, compression: Option<bool>) -> Edit {
    SectionEdit::Link(LinkChange { between: (name(to), name("eu")), bandwidth, compression })
        .to_edit()
}

fn limit(to: &str, rate: u64) -> Edit {
    link(to, Some(Bandwidth::BytesPerSecond(rate)), None)
}

fn local(node: &str, address: Option<&str>) -> Edit {
    SectionEdit::LocalAddress { node: name(node), address: address.map(str::to_owned) }.to_edit()
}

#[test]
fn golden_bytes_of_the_network_section() {
    let topology = founded().edited(&[limit("us", 62_500)]).unwrap();
    let document = topology.to_document().unwrap();
    let hex = hex::encode(&document);
    assert_eq!(hex, include_str!("document.hex").trim());
    assert_eq!(topology.to_client_document().unwrap()[0], 1);
    assert_eq!(Topology::from_document(&document), Ok(topology));
}

#[test]
fn a_change_keeps_the_other_setting_and_defaults_are_not_stored() {
    let changed = founded().edited(&[limit("us", 70_000), link("us", None, Some(false))]).unwrap();
    assert_eq!(
        changed.link_settings(EU, US),
        LinkSettings { bytes_per_second_max: Some(70_000), compression: false }
    );
    assert_ne!(changed.digest(), founded().edited(&[]).unwrap().digest());
    let reset = changed.edited(&[link("us", Some(Bandwidth::Unlimited), Some(true))]).unwrap();
    let reset = reset.edited(&["a", "b", "c"].map(|node| local(node, None))).unwrap();
    assert_eq!(reset.to_document().unwrap()[0], 1);
}

#[test]
fn invalid_edits_are_refused() {
    for (edit, cause) in [
        (limit("us", 62_499), "500 kbit/s"),
        (limit("eu", 62_500), "both ends"),
        (limit("mars", 62_500), "no datacenter"),
        (local("x", None), "no node"),
        (local("a", Some("lan")), "not host:port"),
        (local("a", Some("b:1")), "the address of node `b`"),
        (Edit::Move { node: name("a"), address: "lan:2".to_owned() }, "local address of node `b`"),
    ] {
        let refusal = founded().edited(&[edit]).unwrap_err();
        assert!(refusal.found.contains(cause), "{refusal}");
    }
}

#[test]
fn a_local_address_applies_within_its_datacenter() {
    assert_eq!(founded().address_from(EU, NodeIndex(1)), Some("lan:2"));
    assert_eq!(founded().address_from(US, NodeIndex(1)), Some("b:1"));
    let duplicate = TopologyFile::read(&FILE.replace("lan:2", "lan:1")).unwrap_err();
    assert_eq!(duplicate.problems[0].path, "node[1].local_address");
    let other = TopologyFile::read(&FILE.replace("lan:2", "lan:3")).unwrap();
    assert_ne!(other.founding_digest(), founded().founding_digest());
}

#[test]
fn settings_are_deleted_with_their_node_and_datacenter() {
    let empty = founded().edited(&[Edit::AddDc { dc: name("ap") }, limit("ap", 62_500)]).unwrap();
    let add = Edit::Add {
        node: name("d"),
        dc: name("ap"),
        rack: name("r"),
        address: "d:1".to_owned(),
        capacity: 0,
    };
    let edits = [add, local("d", Some("lan:1")), Edit::Remove { node: name("d") }];
    assert_eq!(empty.edited(&edits).unwrap().network, founded().network);

    let removal = Change::RemoveDc { dc: name("ap"), removal: Removal::Leaving };
    let edits = plan(&removal, &empty, &KeyspaceMap::new(&founded())).unwrap().edits;
    assert_eq!(empty.edited(&edits).unwrap().network, founded().network);
}
