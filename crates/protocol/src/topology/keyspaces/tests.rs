use super::*;
use crate::ids::NodeIndex;
use crate::keyspace::{Keyspace, KeyspaceMap};
use crate::topology::{Addresses, DirectoryVersion, Edit, TopologyFile};

const CARTS: KeyspaceId = KeyspaceId(7);

fn founders() -> Topology {
    let text = include_str!("../../../../../topology/single-dc.toml");
    TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap()
}

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn change(topology: &Topology, edits: &[KeyspaceEdit]) -> Result<Topology, Refusal> {
    let edit = |edit: &KeyspaceEdit| Edit::Keyspace { keyspace: CARTS, edit: edit.clone() };
    topology.after(&edits.iter().map(edit).collect::<Vec<_>>())
}

/// The keyspaces `default` and `carts`. The latter has a default TTL of one day.
fn keyspaces(topology: &Topology) -> KeyspaceMap {
    let mut keyspaces = KeyspaceMap::new(topology);
    let ttl = Some(Duration::from_hours(24));
    let carts = Keyspace { id: CARTS, name: name("carts"), ttl, ..Keyspace::default_for(topology) };
    keyspaces.insert_new(carts).unwrap();
    keyspaces
}

#[test]
fn settings_take_the_place_of_those_that_were_defined() {
    let first = founders();
    let all = keyspaces(&first);
    let carts = |topology: &Topology| all.as_changed(topology).by_name(&name("carts")).cloned();
    let changed = change(&first, &[KeyspaceEdit::Ttl(None), KeyspaceEdit::RecordBytesMax(99)]);
    let seen = carts(&changed.unwrap()).unwrap();
    assert_eq!((seen.ttl, seen.record_bytes_max), (None, 99));
    let hour = Duration::from_hours(1);
    let changed = change(&first, &[KeyspaceEdit::Ttl(Some(hour))]).unwrap();
    assert_eq!(carts(&changed).unwrap().ttl, Some(hour));
    for wrong in [KeyspaceEdit::Ttl(Some(Duration::ZERO)), KeyspaceEdit::RecordBytesMax(0)] {
        assert!(change(&first, &[wrong]).is_err());
    }
}

#[test]
fn a_dropped_keyspace_is_restored_or_erased() {
    let first = founders();
    let (all, until) = (keyspaces(&first), WallTime::from_micros(9));
    let dropped = change(&first, &[KeyspaceEdit::Drop(until)]).unwrap();
    assert!(all.as_changed(&dropped).by_name(&name("carts")).is_none());
    let carts = all.by_name(&name("carts")).unwrap();
    assert!(carts.pairs(&dropped).next().is_some(), "its replicas keep it");
    let kept: Vec<_> = dropped.dropped_keyspaces().collect();
    assert_eq!(kept, [(CARTS, Dropped { since: Epoch(2), until })]);
    assert!(dropped.is_dropped_since(CARTS, Epoch(1)), "a node that was away is refused");
    assert!(!dropped.is_dropped_since(CARTS, Epoch(2)), "repair goes on");

    let restored = change(&dropped, &[KeyspaceEdit::Name(name("old-carts"))]).unwrap();
    let seen = all.as_changed(&restored);
    assert_eq!(seen.by_id(CARTS).unwrap().name, name("old-carts"));
    assert!(seen.by_name(&name("carts")).is_none());
    assert!(change(&restored, &[KeyspaceEdit::Erase]).is_err(), "it is in use");

    let erased = change(&dropped, &[KeyspaceEdit::Erase]).unwrap();
    assert_eq!(carts.pairs(&erased).count(), 0);
    assert!(erased.has_moved(), "nodes have records to drop");
    let refused = change(&erased, &[KeyspaceEdit::Name(name("carts"))]).unwrap_err();
    assert!(refused.found.contains("erased"), "{refused}");
}

#[test]
fn the_default_keyspace_stays() {
    let edit = KeyspaceEdit::Drop(WallTime::from_micros(9));
    let edit = Edit::Keyspace { keyspace: DEFAULT_KEYSPACE_ID, edit };
    assert!(founders().after(&[edit]).unwrap_err().fix.contains("atoll delete --prefix"));
}

#[test]
fn the_last_grant_that_is_taken_back_opens_nothing() {
    let grant = |client, right| KeyspaceEdit::Grant(name(client), right);
    let edits =
        [grant("shop", Right::Write), grant("shop", Right::Read), grant("ops", Right::Administer)];
    let granted = change(&founders(), &edits).unwrap();
    let grants = granted.grants_of(CARTS).unwrap();
    assert_eq!(grants.get(&name("shop")), Some(&Right::Read), "the last one counts");
    let revoke = ["shop", "ops"].map(|client| KeyspaceEdit::Revoke(name(client)));
    let closed = change(&granted, &revoke).unwrap();
    assert_eq!(closed.grants_of(CARTS), Some(&BTreeMap::new()));
    let open = change(&closed, &[KeyspaceEdit::Open]).unwrap();
    assert!(!open.has_grants());
    let refused = change(&open, &revoke).unwrap_err();
    assert!(refused.found.contains("open to every client"), "{refused}");
}

#[test]
fn nodes_get_it_and_clients_do_not() {
    let changed = change(&founders(), &[KeyspaceEdit::Grant(name("shop"), Right::Read)]).unwrap();
    let read = Topology::from_document(&changed.to_document().unwrap()).unwrap();
    assert_eq!((read.digest(), &read), (changed.digest(), &changed));
    for document in [changed.to_client_document(), changed.to_operator_document()] {
        let document = document.unwrap();
        assert_eq!(document.first(), Some(&1), "released clients read this version");
        assert!(!Topology::from_document(&document).unwrap().has_changed_keyspaces());
    }
    let same = change(&changed, &[KeyspaceEdit::Grant(name("shop"), Right::Read)]).unwrap();
    assert!(same.has_same_nodes(&changed), "it changes nothing");
}

// format: topology document v4
#[test]
fn golden_bytes_of_a_document_with_keyspaces() {
    let text = "cluster = \"c\"\npartitions = 2\n[[dc]]\nname = \"d\"\n\
                [[node]]\nid = \"n\"\ndc = \"d\"\nrack = \"r\"\naddress = \"h:1\"\n";
    let first = TopologyFile::parse(text).unwrap().check(Addresses::Required).unwrap();
    let directory = DirectoryVersion { id: crate::ids::DirectoryId(7), generation: 1 };
    let second = first.after(&[Edit::Directories(vec![(NodeIndex(0), directory)])]).unwrap();
    let edits = [
        KeyspaceEdit::Ttl(Some(Duration::from_secs(60))),
        KeyspaceEdit::RecordBytesMax(4_096),
        KeyspaceEdit::Grant(name("shop"), Right::Write),
        KeyspaceEdit::Name(name("k")),
        KeyspaceEdit::Drop(WallTime::from_micros(9)),
    ];
    let changed = change(&second, &edits).unwrap();
    let document = changed.to_document().unwrap();
    let hex = hex::encode(&document);
    assert_eq!(hex, include_str!("document.hex").trim());
    assert_eq!(Topology::from_document(&document), Ok(changed));
    for length in 0..document.len() {
        assert!(Topology::from_document(&document[..length]).is_err(), "{length} bytes");
    }
}
