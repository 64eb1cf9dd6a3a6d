//! Rotation, limits, and the document format.

use super::*;
use crate::topology::{Addresses, TopologyFile};

fn founded() -> Topology {
    let text = include_str!("../../../../../topology/single-dc.toml");
    TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap()
}

fn hash(byte: u8) -> PasswordHash {
    PasswordHash([byte; 32])
}

fn create(name: &str, byte: u8) -> Edit {
    let (name, created) = (name.parse().unwrap(), WallTime::from_micros(byte.into()));
    Edit::Internal(InternalEdit::Password(PasswordEdit::Create { name, hash: hash(byte), created }))
}

fn revoke(name: &str, byte: Option<u8>) -> Edit {
    let (name, id) = (name.parse().unwrap(), byte.map(|byte| hash(byte).id()));
    Edit::Internal(InternalEdit::Password(PasswordEdit::Revoke { name, id }))
}

fn three_passwords() -> Topology {
    founded().after(&[create("shop", 1), create("shop", 2), create("mail", 3)]).unwrap()
}

#[test]
fn a_revocation_removes_exactly_the_named_passwords() {
    for (edit, expected) in [
        (revoke("shop", Some(1)), [false, true, true]),
        (revoke("shop", None), [false, false, true]),
        (revoke("shop", Some(3)), [true, true, true]),
    ] {
        let after = three_passwords().after(&[edit]).unwrap();
        assert_eq!([1, 2, 3].map(|byte| after.password_owner(&hash(byte)).is_some()), expected);
    }
}

#[test]
fn a_third_or_shared_password_is_refused_and_a_retry_is_not() {
    let topology = three_passwords();
    let third = topology.after(&[create("shop", 4)]).unwrap_err();
    assert!(third.fix.ends_with("atoll password revoke shop --id 01010101"), "{third}");
    assert!(topology.after(&[create("mail", 1)]).is_err());
    assert!(topology.after(&[create("shop", 2)]).unwrap().has_same_nodes(&topology));
}

#[test]
fn clients_and_operators_get_no_hash() {
    let all = three_passwords();
    for document in
        [all.to_client_document(), all.to_operator_document(), all.to_document_of_nodes()]
    {
        let document = document.unwrap();
        assert!(document[0] <= 2, "released clients read it");
        assert!(!Topology::from_document(&document).unwrap().has_passwords());
    }
}

#[test]
fn an_older_document_gains_and_loses_passwords() {
    let hex = include_str!("../../change/document.hex").trim();
    let old = Topology::from_document(&hex::decode(hex).unwrap()).unwrap();
    let upgraded = old.after(&[create("shop", 1)]).unwrap();
    assert_eq!(Topology::from_document(&upgraded.to_document().unwrap()).unwrap(), upgraded);
    let revoked = upgraded.after(&[revoke("shop", None)]).unwrap();
    assert!(revoked.has_same_nodes(&old));
    assert_eq!(revoked.to_document().unwrap()[0], 5);
}

// format: topology document v6
#[test]
fn golden_bytes_of_a_document_with_passwords() {
    let document = three_passwords().to_document().unwrap();
    let hex = hex::encode(&document);
    assert_eq!(hex, include_str!("document.hex").trim());
    assert_eq!(Topology::from_document(&document).unwrap(), three_passwords());
    for length in 0..document.len() {
        assert!(Topology::from_document(&document[..length]).is_err(), "{length} bytes");
    }
}
