use super::*;
use crate::topology::TableEdit;
use crate::topology::testing::*;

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
    let open =
        |factors: &[u8]| [tables(TableEdit::Open(factors.iter().map(|of| (EU, *of)).collect()))];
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
