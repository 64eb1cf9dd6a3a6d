//! What a decided definition guarantees, and how it is stored.

use super::*;
use crate::ids::{DcIndex, DirectoryId};
use crate::keyspace::KeyspaceMap;
use crate::topology::{Addresses, DirectoryVersion, Edit, SectionEdit, TopologyFile};

fn cluster(version: ClusterVersion) -> Topology {
    let text = include_str!("../../../../../topology/single-dc.toml");
    let first = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
    let directory = DirectoryVersion { id: DirectoryId(1), generation: 0 };
    let known = Edit::Directories(first.node_indices().map(|node| (node, directory)).collect());
    first.after(&[known, SectionEdit::Finalize { version }.to_edit()]).unwrap()
}

fn keyspace(topology: &Topology, name: &str, id: u64) -> Keyspace {
    let (name, id) = (Name::new(name).unwrap(), KeyspaceId(id << 32));
    Keyspace { id, name, created: 9, ..Keyspace::default_for(topology) }
}

fn define(topology: &Topology, keyspace: &Keyspace) -> Result<Topology, Refusal> {
    topology.after(&[SectionEdit::Define(keyspace.clone()).to_edit()])
}

#[test]
fn a_name_and_an_id_are_decided_once() {
    let first = cluster(ClusterVersion::V8);
    let mut carts = keyspace(&first, "carts", 2);
    carts.replication_factor.values_mut().for_each(|factor| *factor = 4);
    let decided = define(&first, &carts).unwrap();
    assert!(decided.is_open((DcIndex(0), 4)) && !first.is_open((DcIndex(0), 4)));
    assert!(define(&decided, &carts).unwrap().has_same_nodes(&decided));
    for rival in [keyspace(&first, "carts", 3), keyspace(&first, "users", 2)] {
        assert!(define(&decided, &rival).unwrap_err().found.contains("exists already"));
    }
    assert!(define(&cluster(ClusterVersion::V7), &carts).unwrap_err().fix.contains("finalize"));
}

#[test]
fn a_definition_from_before_finalization_cannot_take_a_decided_name() {
    let first = cluster(ClusterVersion::V8);
    let carts = keyspace(&first, "carts", 2);
    let (decided, late) =
        (define(&first, &carts).unwrap(), Keyspace { created: 1, ..keyspace(&first, "carts", 3) });
    let mut merged = KeyspaceMap::new(&first);
    merged.insert_new(late.clone()).unwrap();
    let in_use = merged.with_decided(&decided).as_changed(&decided);
    let id = |name: &Name| in_use.by_name(name).unwrap().id;
    assert_eq!((id(&carts.name), id(&late.own_name()), in_use.len()), (carts.id, late.id, 3));
}

#[test]
fn the_section_is_stable_and_hidden_from_clients() {
    let first = cluster(ClusterVersion::V8);
    let carts = Keyspace {
        conflict: Conflict::Lww,
        ttl: Some(Duration::from_secs(60)),
        ..keyspace(&first, "carts", 2)
    };
    let decided = define(&first, &carts).unwrap();
    assert_ne!(decided.digest(), first.after(&[]).unwrap().digest());
    let document = decided.to_document().unwrap();
    let section = codec::encode_payload(&*decided.definitions).unwrap();
    let hex: Vec<String> = section.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex.concat(), include_str!("section.hex").trim());
    assert_eq!(Topology::from_document(&document).unwrap(), decided);
    let for_clients = Topology::from_document(&decided.to_operator_document().unwrap()).unwrap();
    assert!(for_clients.definitions().is_empty());
}
