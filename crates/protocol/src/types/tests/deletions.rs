//! A native deletion removes exactly the values that it saw, also if Redis has changed their expiry meanwhile.

use proptest::prelude::*;

use super::*;

/// Replica 0 has replaced a value and changed the expiry. The others still have the old value.
fn diverged() -> Replicas {
    let mut replicas = Replicas::new();
    replicas.put_natively(0, "old");
    replicas.repair();
    replicas.put_natively(0, "new");
    replicas.run(0, "pexpireat k 50");
    replicas
}

#[test]
fn an_unseen_value_survives() {
    let mut replicas = diverged();
    replicas.delete_with_context(1);
    let blind = Context::new(0);
    replicas.store(2, Update::Put(CellBody::deletion_of(&blind), None), &blind);
    replicas.assert_converges_to("string new");
}

#[test]
fn a_tombstone_from_before_the_upgrade_keeps_its_meaning() {
    let mut replicas = diverged();
    replicas.delete_natively(1);
    replicas.delete_with_context(2);
    replicas.assert_converges_to("none");
}

#[test]
fn a_native_record_stays_untyped_and_is_purged_cell_by_cell() {
    let mut replicas = Replicas::new();
    replicas.delete_with_context(0);
    replicas.put_natively(0, "v");
    replicas.delete_with_context(1);
    replicas.agree_on_frontier();
    assert!(!replicas.stored[0].is_typed());
    assert_eq!(replicas.purge(0), Trimmed::Some);
}

#[test]
fn a_typed_record_stays_typed() {
    let mut replicas = Replicas::after("sadd k a");
    replicas.delete_with_context(0);
    assert!(replicas.stored[0].is_typed());
}

#[test]
fn a_purged_deletion_returns_with_a_late_change_of_expiry() {
    let mut replicas = Replicas::new();
    replicas.put_natively(0, "v");
    replicas.repair();
    let (late, context) = replicas.prepare(1, "pexpireat k 50");
    replicas.delete_with_context(0);
    replicas.agree_on_frontier();
    replicas.store(1, late, &context);
    assert_eq!([0, 1].map(|replica| replicas.purge(replica)), [Trimmed::All, Trimmed::Nothing]);
    replicas.assert_converges_to("none");
}

proptest! {
    /// The last value disappears if and only if a deletion has seen it. Only replica 0 writes values, natively or through Redis.
    #[test]
    fn the_last_value_is_gone_exactly_if_a_deletion_saw_it(
        events in prop::collection::vec((0..3_usize, 0..13_usize), 1..25),
        order in Just(vec![0_usize, 0, 1, 1, 2, 2]).prop_shuffle(),
    ) {
        let mut replicas = Replicas::new();
        let mut expected = Vec::new();
        let mut has_seen = [false; 3];
        for (id, (replica, action)) in events.into_iter().enumerate() {
            match action {
                0..=2 => {
                    replicas.send(action, replica);
                    has_seen[replica] |= has_seen[action];
                }
                3..=5 => {
                    match action {
                        3 => replicas.run(0, &format!("set k {id}")),
                        _ => replicas.put_natively(0, &id.to_string()),
                    }
                    expected = vec![format!("string {id}")];
                    has_seen = [true, false, false];
                }
                6 | 7 => {
                    replicas.delete_with_context(replica);
                    expected.retain(|_| !has_seen[replica]);
                }
                8..=10 => replicas.run(replica, &format!("pexpireat k {}", 1_000 + id)),
                11 => {
                    replicas.agree_on_frontier();
                    has_seen = [true; 3];
                }
                _ => drop(replicas.purge(replica)),
            }
        }
        let [once, shuffled] = [vec![0, 1, 2], order].map(|order| {
            let mut joined = Record::empty(Conflict::Siblings);
            order.into_iter().for_each(|replica| joined.join(&replicas.stored[replica]));
            joined.encode()
        });
        prop_assert_eq!(once, shuffled);

        replicas.repair();
        for (replica, record) in replicas.stored.iter().enumerate() {
            prop_assert_eq!(describe(&replicas.shown(replica)), expected.first().map_or("none", String::as_str));
            // A backup stores the result of `portable`, and a restore shows its newest value, so that must match too.
            let newest = portable(record, at(replicas.clock)).into_iter().max_by_key(|(_, cell)| cell.timestamp);
            prop_assert_eq!(&newest.map(|(_, cell)| describe(&cell)).into_iter().collect::<Vec<_>>(), &expected);
        }
    }
}
