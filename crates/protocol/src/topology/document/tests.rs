//! Golden bytes of topology documents, and the rejection of invalid ones.

use super::*;
use crate::ballot::{Accepted, Ballot, Parent, Vote};
use crate::codec;
use crate::ids::{DirectoryId, Epoch, KeyspaceId, Name, NodeIndex};
use crate::scale::{Peak, Rules, ScaleEdit};
use crate::time::WallTime;
use crate::topology::{Addresses, DirectoryVersion, Edit, TopologyFile};

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

/// Epoch 3 of a cluster with one founder; a node was added.
fn changed() -> Topology {
    let text = "cluster = \"c\"\npartitions = 2\n[[dc]]\nname = \"d\"\n\
                [[node]]\nid = \"n\"\ndc = \"d\"\nrack = \"r\"\naddress = \"h:1\"\n";
    let first = TopologyFile::parse(text).unwrap().check(Addresses::Required).unwrap();
    let directory = DirectoryVersion { id: DirectoryId(7), generation: 1 };
    let second = first.after(&[Edit::Directories(vec![(NodeIndex(0), directory)])]).unwrap();
    second.after(&[addition()]).unwrap()
}

fn addition() -> Edit {
    let address = "h:2".to_owned();
    Edit::Add { node: name("m"), dc: name("d"), rack: name("r"), address, capacity: 0 }
}

// format: topology document v1
#[test]
fn golden_bytes_of_a_document() {
    let document = changed().to_document().unwrap();
    assert_eq!(hex::encode(&document), include_str!("golden.hex").trim());
    assert_eq!(Topology::from_document(&document), Ok(changed()));
}

/// A topology with one of two partitions in a joint move, and a keyspace changing to two replicas.
fn moving() -> Topology {
    let add = |node: &str, address: &str| Edit::Add {
        node: name(node),
        dc: name("d"),
        rack: name("r"),
        address: address.to_owned(),
        capacity: 100,
    };
    let grown = changed().after(&[add("x", "h:3")]).unwrap();
    let places: Vec<_> = grown.moves().map(|(place, _)| place).collect();
    let replicate = Edit::Replicate { keyspace: KeyspaceId(1), factors: vec![(name("d"), 2)] };
    grown.after(&[Edit::Join(places), replicate]).unwrap()
}

// format: topology document v2
#[test]
fn golden_bytes_of_a_document_with_owners() {
    let document = moving().to_document().unwrap();
    assert!(moving().moves().len() > 0, "it has a move");
    assert_eq!(hex::encode(&document), include_str!("owners.hex").trim());
    assert_eq!(Topology::from_document(&document), Ok(moving()));
    for length in 0..document.len() {
        assert!(Topology::from_document(&document[..length]).is_err(), "{length} bytes");
    }
}

// format: topology document v3
#[test]
fn golden_bytes_of_a_document_with_scaling() {
    let (dc, at) = (name("d"), WallTime::from_micros(1_000));
    let scale = |edit| Edit::Scale { dc: dc.clone(), edit };
    let (racks, why) = (vec![name("r"), name("r")], "busy".to_owned());
    let edits = [
        ScaleEdit::Rules(Rules::default()),
        ScaleEdit::Announce(Peak { from: at, to: at, demand: 4_000 }),
        ScaleEdit::Order { seen: 0, racks, at, why },
        ScaleEdit::Join { request: 1, node: name("m"), at },
        ScaleEdit::Pause("trial".to_owned()),
    ];
    let scaling = changed().after(&edits.map(scale)).unwrap();
    let document = scaling.to_document().unwrap();
    assert_eq!(hex::encode(&document), include_str!("scaling.hex").trim());
    assert_eq!(Topology::from_document(&document), Ok(scaling));
    for length in 0..document.len() {
        assert!(Topology::from_document(&document[..length]).is_err(), "{length} bytes");
    }
}

/// Releases that never move data refuse datacenters without nodes or replicas.
#[test]
fn older_clients_read_the_nodes() {
    let grown = moving().after(&[Edit::AddDc { dc: Name::new("new").unwrap() }]).unwrap();
    let document = grown.to_document_of_nodes().unwrap();
    assert_eq!(document[0], 1, "they read version 1");
    let read = Topology::from_document(&document).unwrap();
    assert!(read.dc_indices().all(|dc| {
        let nodes = read.candidates(dc).len();
        (1..=nodes).contains(&usize::from(read.dcs()[usize::from(dc.0)].replication_factor))
    }));
    let names = |topology: &Topology| {
        topology.nodes().iter().map(|node| node.name.clone()).collect::<Vec<_>>()
    };
    assert_eq!(names(&read)[..grown.nodes().len()], names(&grown)[..]);
}

#[test]
fn golden_bytes_of_a_vote() {
    let parent = Parent { epoch: Epoch(3), digest: 5 };
    let ballot = Ballot { round: 2, nonce: 9 };
    let accepted = Some(Accepted { ballot, edits: vec![addition()] });
    let vote = codec::encode(&Vote { parent, promised: ballot, accepted }).unwrap();
    assert_eq!(hex::encode(&vote), include_str!("vote.hex").trim());
}

#[test]
fn what_is_no_topology_is_refused() {
    let document = changed().to_document().unwrap();
    for length in 0..document.len() {
        assert!(Topology::from_document(&document[..length]).is_err(), "{length} bytes");
    }
    let later = [&[9], &document[1..]].concat();
    assert_eq!(Topology::from_document(&later), Err(DocumentError::Version(9)));
    let mut damaged = document.to_vec();
    damaged[30] ^= 1;
    assert_eq!(Topology::from_document(&damaged), Err(DocumentError::Damaged));
    let mut topology = changed();
    topology.membership.voters = vec![NodeIndex(9)];
    let document = topology.to_document().unwrap();
    assert!(matches!(Topology::from_document(&document), Err(DocumentError::Invalid(_))));
}
