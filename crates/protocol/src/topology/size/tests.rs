use super::*;
use crate::topology::TableEdit;
use crate::topology::tests::fixtures::*;

fn check(before: &Topology, edits: &[Edit]) -> Result<(), Refusal> {
    before.after_proposal(edits).unwrap().check_size(before, edits)
}

/// Enlarges the document to `bytes`.
fn padded(mut topology: Topology, bytes: usize) -> Topology {
    let missing = bytes - topology.to_document().unwrap().len();
    topology.nodes[0].address.as_mut().unwrap().insert_str(0, &"x".repeat(missing));
    topology
}

#[test]
fn a_change_that_older_releases_cannot_store_waits_for_finalization() {
    let large = padded(founded(3, 8), RELEASED_BYTES_MAX - 4_000);
    let refusal = check(&large, &add(3..4, 100)).unwrap_err();
    assert!(refusal.fix.contains("atoll upgrade finalize"), "{refusal}");
    assert_eq!(check(&large, &[Edit::Pause]), Ok(()), "a small change uses the headroom");
    let finalized = large.after(&[finalize(ClusterVersion::V3)]).unwrap();
    assert_eq!(check(&finalized, &add(3..4, 100)), Ok(()));

    let full = padded(large, RELEASED_BYTES_MAX);
    assert!(check(&full, &[Edit::Pause]).is_err());
    assert_eq!(check(&full, &[]), Ok(()));
    assert_eq!(check(&full, &[finalize(ClusterVersion::V3)]), Ok(()));
}

#[test]
fn a_table_that_could_not_be_moved_is_not_opened() {
    let open = |factors: &[u8]| {
        [tables(TableEdit::Open(factors.iter().map(|factor| (EU, *factor)).collect()))]
    };
    assert_eq!(check(&compact(15, 65_536), &open(&[14, 15])), Ok(()));
    let refusal = check(&compact(15, 65_536), &open(&[13, 14, 15])).unwrap_err();
    assert!(refusal.found.contains("65536 partitions"), "{refusal}");
}

#[test]
fn an_overlong_address_or_ballot_is_refused() {
    let relocate = |length| Edit::Move { node: node(0), address: "x".repeat(length) + ":1" };
    let topology = compact(1, 8);
    assert_eq!(check(&topology, &[relocate(253)]), Ok(()));
    assert!(check(&topology, &[relocate(300)]).unwrap_err().found.contains("address"));
    assert!(check(&topology, &vec![relocate(253); 4_000]).unwrap_err().found.contains("one vote"));
}

#[test]
fn tables_in_use_are_kept_whatever_their_size() {
    let finalized = founded(15, 65_536).after(&[finalize(ClusterVersion::V3)]).unwrap();
    let used = TableEdit::Open([(EU, 13), (EU, 14), (EU, 15)].into());
    assert_eq!(check(&finalized, &[used, TableEdit::DropClosed].map(tables)), Ok(()));
}

#[test]
fn an_empty_datacenter_counts_as_a_node() {
    let full = compact(1, 8).after_proposal(&add(1..1_024, 0)).unwrap();
    let refusal = check(&full, &[Edit::AddDc { dc: "us".parse().unwrap() }]).unwrap_err();
    assert!(refusal.found.contains("empty datacenter"), "{refusal}");
}

#[test]
fn an_accepted_change_that_no_release_can_store_is_skipped() {
    let large = padded(founded(3, 8), DOCUMENT_BYTES_MAX - 100);
    assert!(large.after_accepted(&[Edit::Pause]).unwrap().is_paused());
    assert!(large.after_accepted(&add(3..4, 100)).unwrap() == large.after(&[]).unwrap());
}
