use super::*;
use crate::ids::DirectoryId;
use crate::topology::{DirectoryVersion, Edit, SectionEdit, TopologyFile};
use crate::wire::{Features, Hello, Incompatible};

fn finalize(version: u32) -> Edit {
    SectionEdit::Finalize { version: ClusterVersion(version) }.to_edit()
}

fn from_file() -> Topology {
    let file = r#"cluster = "c"
        dc = [{ name = "eu" }]
        node = [{ id = "a", dc = "eu", rack = "a", address = "a:1" }]"#;
    TopologyFile::read(file).unwrap()
}

fn directories(topology: &Topology, first: u64) -> Edit {
    let ids = (first..).map(|id| DirectoryVersion { id: DirectoryId(id), generation: 0 });
    Edit::Directories(topology.node_indices().zip(ids).collect())
}

fn founded(directory: u64, edits: &[Edit]) -> Topology {
    from_file().after(&[&[directories(&from_file(), directory)], edits].concat()).unwrap()
}

/// Adds a node at each `DC/RACK`, one at a time.
fn grown(mut topology: Topology, places: &str) -> Topology {
    for (number, place) in places.split(' ').enumerate() {
        let (dc, rack) = place.split_once('/').unwrap();
        let add = Edit::Add {
            node: format!("n{number}").parse().unwrap(),
            dc: dc.parse().unwrap(),
            rack: rack.parse().unwrap(),
            address: format!("n{number}:1"),
            capacity: 100,
        };
        topology = topology.edited(&[Edit::AddDc { dc: dc.parse().unwrap() }, add]).unwrap();
        topology = topology.edited(&[directories(&topology, 1)]).unwrap();
        topology.renew_voters(&topology.node_indices().collect::<Vec<_>>());
    }
    topology
}

fn voters_per_dc(topology: &Topology) -> Vec<usize> {
    let count = |dc| topology.nodes_in(dc).filter(|node| topology.voters().contains(node)).count();
    topology.dc_indices().map(count).collect()
}

#[test]
fn an_older_document_is_finalized_to_the_golden_bytes() {
    let older = Topology::from_document(&founded(1, &[]).to_document().unwrap()).unwrap();
    let refusal = older.require_version(ClusterVersion::V2, "this").unwrap_err();
    assert!(refusal.fix.contains("atoll upgrade finalize"));
    let moved = Edit::Move { node: "a".parse().unwrap(), address: "a:2".to_owned() };
    let topology = older.after(&[finalize(2), moved]).unwrap();
    assert_eq!(topology.require_version(ClusterVersion::V2, "this"), Ok(()));
    let document = topology.to_document().unwrap();
    let hex = hex::encode(&document);
    assert_eq!(hex, include_str!("document.hex").trim());
    assert_eq!(topology.to_operator_document().unwrap()[0], 1);
    assert_eq!(Topology::from_document(&document), Ok(topology));
}

#[test]
fn the_version_only_rises_and_a_later_one_is_not_read() {
    let mut topology = founded(1, &[finalize(2)]);
    assert!(topology.after(&[finalize(2), finalize(1)]).unwrap().has_same_nodes(&topology));
    let later = ClusterVersion::LATEST.0 + 1;
    assert!(topology.after(&[finalize(later)]).is_err());
    assert!(from_file().after(&[finalize(2)]).is_err(), "the ID would not be random");
    topology.finalization.as_mut().unwrap().version = ClusterVersion(later);
    let error = Topology::from_document(&topology.to_document().unwrap()).unwrap_err();
    assert!(error.to_string().contains("upgrade this node"), "{error}");
}

#[test]
fn peers_of_another_cluster_or_an_old_release_are_incompatible() {
    let hello = |topology: &Topology| Hello::new(topology, Features::OWN);
    let pending = founded(1, &[]);
    let finalized = pending.after(&[finalize(2)]).unwrap();
    let second = founded(2, &[finalize(2)]);
    for (a, b, expected) in [
        (&from_file(), &finalized, Ok(())),
        (&pending, &finalized, Ok(())),
        (&finalized.after(&[]).unwrap(), &finalized, Ok(())),
        (&second, &finalized, Err(Incompatible::OtherCluster)),
        (&second, &pending, Err(Incompatible::OtherCluster)),
    ] {
        assert_eq!([hello(a).check(&hello(b)), hello(b).check(&hello(a))], [expected; 2]);
    }
    let latest = pending.after(&[finalize(ClusterVersion::LATEST.0)]).unwrap();
    let running = |version: ClusterVersion| Hello::new(&pending, version.features());
    for topology in [&pending, &finalized] {
        assert_eq!(hello(topology).check(&running(ClusterVersion::V7)), Ok(()));
        for old in [running(ClusterVersion::V6), Hello::unsent(Epoch(2))] {
            assert_eq!(hello(topology).check(&old), Err(Incompatible::PeerTooOld));
            assert!(hello(topology).required == topology.cluster_version().features());
        }
    }
    assert_eq!(hello(&latest).check(&running(ClusterVersion::V7)), Err(Incompatible::PeerTooOld));
    assert_eq!(running(ClusterVersion::V7).check(&hello(&latest)), Err(Incompatible::SelfTooOld));
}

#[test]
fn voters_spread_only_after_finalization_and_only_to_live_nodes() {
    let pending = grown(founded(1, &[]), "eu/b eu/c us/a us/b ap/a ap/b");
    let all: Vec<_> = pending.node_indices().collect();
    assert_eq!(voters_per_dc(&pending), [3, 2, 0]);
    assert!(!pending.lacks_voters(&all));
    let mut finalized = pending.edited(&[finalize(2)]).unwrap();
    assert!(finalized.lacks_voters(&all) && !finalized.lacks_voters(&all[..5]));
    finalized.renew_voters(&all);
    assert_eq!(voters_per_dc(&finalized), [2, 2, 1]);
    assert!(!finalized.lacks_voters(&all));
}

#[test]
fn the_spread_of_voters_does_not_depend_on_the_order_of_changes() {
    for (places, most_in_eu) in [
        ("eu/b eu/c eu/d eu/e us/a us/b ap/a", 2),
        ("eu/b us/a ap/a", 1),
        ("eu/b eu/c us/a ap/a", 1),
        // With two datacenters, no choice of voters survives the loss of each, but voters in five racks survive the loss of two
        // racks.
        ("eu/a eu/a eu/a eu/a us/a us/b us/c us/d", 1),
    ] {
        let mut places: Vec<_> = places.split(' ').collect();
        for _ in 0..places.len() {
            places.rotate_left(1);
            let topology = grown(founded(1, &[finalize(2)]), &places.join(" "));
            assert_eq!(voters_per_dc(&topology)[0], most_in_eu, "{places:?}");
            assert!(!topology.lacks_voters(&topology.node_indices().collect::<Vec<_>>()));
        }
    }
}
