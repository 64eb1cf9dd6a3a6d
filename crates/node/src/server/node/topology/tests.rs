use atoll_protocol::topology::Edit;

use super::*;

const FILE: &str = include_str!("../../../../../../topology/single-dc.toml");

fn read(text: &str) -> Topology {
    TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap()
}

#[test]
fn an_edited_file_is_noticed_and_one_that_lacks_later_nodes_is_not() {
    let founded = read(FILE);
    let first = founded.nodes().first().unwrap();
    let (name, dc) = (first.name.clone(), founded.dc(first.dc).unwrap().name.clone());
    let later = Name::new("later").unwrap();
    let (rack, address) = (first.rack.clone(), "10.0.0.9:7400".to_owned());
    let add = Edit::Add { node: later, dc, rack, address: address.clone(), capacity: 0 };
    let grown = founded.after(&[add]).unwrap();
    let moved = founded.after(&[Edit::Move { node: name.clone(), address }]).unwrap();
    assert_eq!(differing(&founded, &founded), Vec::<String>::new());
    assert_eq!(differing(&founded, &grown), Vec::<String>::new());
    assert_eq!(differing(&founded, &moved), [name.to_string()]);
    assert_eq!(differing(&grown, &founded), ["later"]);
}

#[test]
fn only_a_missing_file_counts_as_one_without_default_access() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("topology.toml");
    let closing = || closing_by(&path, parse_file(&path).ok().as_ref());
    assert_eq!(closing(), Closing::AtFinalization);
    let open = format!("default_access = 'open'\n{FILE}");
    for (bytes, expected) in [
        (FILE.as_bytes(), Closing::AtFinalization),
        (open.as_bytes(), Closing::Never),
        ("default_access = 'open".as_bytes(), Closing::Unknown),
        (b"\xff".as_slice(), Closing::Unknown),
    ] {
        std::fs::write(&path, bytes).unwrap();
        assert_eq!(closing(), expected);
    }
}

#[test]
fn an_unreadable_file_does_not_mark_old_data_as_new() {
    let folder = tempfile::tempdir().unwrap();
    // Like the data of an early release, it has the first epoch and no directory record.
    let (meta, topology) = (Meta::open(&folder.path().join(META)).unwrap(), read(FILE));
    assert_eq!(closing(Closing::Unknown, &meta, &topology).unwrap(), Closing::Unknown);
    assert!(!meta.starts_closed().unwrap(), "the file may have `default_access = 'open'`");
    assert_eq!(closing(Closing::AtFinalization, &meta, &topology).unwrap(), Closing::AtFounding);
}
