use super::*;
use crate::ids::KeyspaceId;
use crate::topology::tests::fixtures::*;
use crate::topology::{Edit, Placement};

fn recorded(topology: &Topology) -> Vec<u8> {
    topology.owners.tables.keys().map(|table| table.1).collect()
}

fn placement(topology: &Topology, factors: &[u8]) -> Placement {
    Placement::compute(topology, factors.iter().map(|factor| (EU, *factor)))
}

#[test]
fn the_conversion_changes_no_owner_and_no_move_of_a_table_in_use() {
    let grown = settled(&founded(6, 32).after_proposal(&add(6..7, 100)).unwrap());
    let moving = grown.after_proposal(&add(7..8, 100)).unwrap();
    let stored = Topology::from_document(&moving.to_document().unwrap()).unwrap();
    let finalized = stored.after(&[finalize(ClusterVersion::V3)]).unwrap();
    assert_eq!(finalized.owners, moving.owners);
    assert!(finalized.is_agreed((EU, 8)) && !finalized.is_open((EU, 5)));

    let edits = [TableEdit::Open([(EU, 5)].into()), TableEdit::DropClosed].map(tables);
    let dropped = finalized.after(&edits).unwrap();
    let kept = [1, 2, 3, 5];
    assert_eq!(recorded(&dropped), kept);
    assert_eq!(placement(&dropped, &kept), placement(&moving, &kept));
    assert_eq!(placement(&settled(&dropped), &kept), placement(&settled(&moving), &kept));
    assert_round_trip(&dropped);
}

#[test]
fn an_agreed_table_changes_its_owners_only_through_moves() {
    let factors = vec![("eu".parse().unwrap(), 4)];
    let opened = compact(7, 32)
        .after(&[
            Edit::Replicate { keyspace: KeyspaceId(9), factors },
            tables(TableEdit::Open([(EU, 6)].into())),
            tables(TableEdit::Close([(EU, 5), (EU, 6)].into())),
        ])
        .unwrap();
    let moving = opened.after_proposal(&add(7..8, 100)).unwrap();
    assert_eq!(recorded(&moving), [1, 2, 3, 4, 6]);
    assert_eq!(placement(&moving, &[4, 6]), placement(&opened, &[4, 6]));
    assert_ne!(placement(&settled(&moving), &[6]), placement(&opened, &[6]));
}

#[test]
fn tables_are_edited_only_in_version_3_and_within_bounds() {
    let refusal = founded(4, 8).after(&[tables(TableEdit::DropClosed)]).unwrap_err();
    assert!(refusal.fix.contains("atoll upgrade finalize"), "{refusal}");
    for table in [(EU, 16), (DcIndex(1), 4)] {
        assert!(compact(4, 8).after(&[tables(TableEdit::Open([table].into()))]).is_err());
    }
}
