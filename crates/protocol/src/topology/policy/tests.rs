use super::*;
use crate::topology::{Edit, KeyspaceEdit, SectionEdit, TopologyFile};

const OLD: KeyspaceId = KeyspaceId(7);
const NEW: KeyspaceId = KeyspaceId(8);

fn founded(setting: &str) -> Topology {
    let rest = r#"cluster = "c"
        dc = [{ name = "eu" }]
        node = [{ id = "a", dc = "eu", rack = "r", address = "a:1" }]"#;
    TopologyFile::read(&format!("{setting}\n{rest}")).unwrap()
}

fn switch(access: DefaultAccess) -> Edit {
    SectionEdit::DefaultAccess { access, existing: [OLD].into() }.to_edit()
}

fn limit(client: &str, rate: u32) -> Edit {
    let client: Name = Name::new(client).unwrap();
    SectionEdit::RateLimit { client, requests_per_second: NonZeroU32::new(rate) }.to_edit()
}

fn closed(topology: &Topology) -> [bool; 2] {
    [OLD, NEW].map(|id| topology.grants_of(id).is_some())
}

#[test]
fn an_older_document_is_upgraded_to_the_golden_bytes() {
    let older: Topology = Topology::from_document(&founded("").to_document().unwrap()).unwrap();
    let topology: Topology =
        older.edited(&[switch(DefaultAccess::Closed), limit("shop", 500)]).unwrap();
    let document: bytes::Bytes = topology.to_document().unwrap();
    let hex = hex::encode(&document);
    assert_eq!(hex, include_str!("document.hex").trim());
    assert_eq!(topology.to_client_document().unwrap()[0], 1);
    assert_eq!(Topology::from_document(&document), Ok(topology));
}

#[test]
fn a_switch_affects_only_new_keyspaces() {
    let open: Topology = founded("");
    let strict: Topology = founded("default_access = 'closed'");
    assert_ne!(open.founding_digest(), strict.founding_digest());
    assert_eq!(closed(&strict), [true, true]);
    assert_eq!(closed(&open.edited(&[switch(DefaultAccess::Closed)]).unwrap()), [false, true]);
    assert_eq!(closed(&strict.edited(&[switch(DefaultAccess::Open)]).unwrap()), [true, false]);
}

#[test]
fn only_opening_opens_a_keyspace() {
    let edit = |keyspace, edit| Edit::Keyspace { keyspace, edit };
    let edits: [Edit; 3] = [
        edit(OLD, KeyspaceEdit::Open),
        edit(OLD, KeyspaceEdit::Ttl(None)),
        edit(NEW, KeyspaceEdit::Ttl(None)),
    ];
    assert_eq!(
        closed(&founded("default_access = 'closed'").edited(&edits).unwrap()),
        [false, true]
    );
}

#[test]
fn rate_limits_are_bounded_and_leave_no_trace() {
    assert_eq!(founded("").edited(&[limit("a", 5), limit("a", 0)]), founded("").edited(&[]));
    let edits: Vec<Edit> = (0..=RATE_LIMITS_MAX).map(|n| limit(&format!("c{n}"), 1)).collect();
    founded("").edited(&edits[1..]).unwrap();
    founded("").edited(&edits).unwrap_err();
}
