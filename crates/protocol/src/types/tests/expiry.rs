//! Expiry is neither a write of the value nor a removal.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

#[test]
fn a_change_of_expiry_never_wins_over_a_value() {
    for first in ["set k admin pxat 50", "sadd k admin; pexpireat k 50"] {
        for change in ["pexpireat k 40", "pexpireat k 90", "persist k"] {
            for (write, expected) in [
                ("set k guest", "string guest"),
                ("del k", "none"),
                ("del k; hset k f v", "hash f v"),
            ] {
                let mut replicas = Replicas::after(first);
                replicas.run(0, write);
                replicas.run(1, change);
                replicas.assert_converges_to(expected);
                assert_eq!(replicas.shown(0).expires_at, None);
                let native = replicas.stored[0].distinct_values(at(9));
                assert!(native.iter().all(|(_, cell)| describe(cell) != "string admin"));
            }
        }
    }
}

#[test]
fn a_rename_leaves_the_expired_fields_to_a_concurrent_renewal() {
    for (other, expected) in [("pexpireat k 900", "hash a 1"), ("exists k", "none")] {
        let mut replicas = Replicas::after("hset k a 1; pexpireat k 50");
        replicas.run(0, other);
        replicas.clock = 60;
        replicas.run(1, "hset k b 2");
        let (record, now) = (&replicas.stored[1], at(replicas.clock));
        let removal = Merged::new(record, now).removal_sparing_expired(now).unwrap();
        let context = record.context(0);
        replicas.store(1, removal, &context);
        replicas.assert_converges_to(expected);
    }
}

#[test]
fn a_change_of_expiry_does_not_undo_a_native_deletion() {
    let mut replicas = Replicas::new();
    replicas.store(0, Update::Put(CellBody::Value("v".into()), None), &Context::new(0));
    replicas.repair();
    replicas.delete_natively(0);
    replicas.run(1, "pexpireat k 50");
    replicas.assert_converges_to("none");
}

#[test]
fn a_change_of_expiry_does_not_expose_a_value_to_a_deletion_that_has_not_seen_it() {
    let mut replicas = Replicas::new();
    replicas.run(1, "set k v");
    replicas.run(1, "pexpireat k 50");
    replicas.delete_natively(2);
    replicas.assert_converges_to("string v");
}

#[test]
fn the_latest_of_concurrent_expiries_applies() {
    let mut replicas = Replicas::after("set k v pxat 50");
    replicas.run(0, "pexpireat k 90");
    replicas.run(1, "pexpireat k 20");
    replicas.clock = 60;
    replicas.assert_converges_to("string v");
}

#[test]
fn a_local_expiry_removes_nothing_that_was_renewed() {
    for (lines, expected) in [
        (&["hset k c 3"][..], "hash a 2 c 3"),
        (&["hset k a 3"], "hash a 3"),
        (&["hset k c 3", "hdel k c"], "hash a 2"),
        (&["hset k c 3", "hdel k c", "hset k d 4"], "hash a 2 d 4"),
        (&["hset k a 3; hdel k a"], "none"),
        (&["hset k c 3", "hdel k c", "del k"], "none"),
        (&["del k; hset k c 3"], "hash c 3"),
    ] {
        let mut replicas = Replicas::after("hset k a 1 b 1; pexpireat k 50");
        replicas.run(0, "pexpireat k 900");
        replicas.run(1, "hset k a 2; hdel k b");
        replicas.clock = 60;
        lines.iter().for_each(|line| replicas.run(1, line));
        replicas.assert_converges_to(expected);
    }
}

#[test]
fn expired_fields_stay_hidden_without_a_renewal() {
    let mut replicas = Replicas::after("sadd k a; pexpireat k 50");
    replicas.clock = 60;
    replicas.run(0, "sadd k b");
    replicas.run(1, "sadd k c");
    replicas.assert_converges_to("set b c");
    replicas.run(0, "pexpireat k 90");
    replicas.run(1, "sadd k d");
    replicas.assert_converges_to("set b c d");
}

#[test]
#[ignore = "slow"]
fn expired_fields_take_bounded_space_for_a_bounded_time() {
    let mut replicas = Replicas::new();
    for member in 0..600 {
        replicas.run(0, &format!("sadd k {member:090}; pexpire k 5"));
        replicas.clock += 10;
    }
    assert!(replicas.stored[0].encoded_len() < 66_000);
    replicas.clock += 7 * 24 * 3_600_000;
    replicas.run(0, "sadd k last");
    assert!(replicas.stored[0].encoded_len() < 200);
}

proptest! {
    /// Replica 0 renews the key and is cut off, while the others write, expire and exchange their copies.
    #[test]
    #[ignore = "slow"]
    fn a_renewed_member_stays_unless_it_is_removed(
        events in prop::collection::vec((1..3_usize, 0..6, 0..8_u64), 0..40),
    ) {
        let mut replicas = Replicas::after("sadd k 0 1 2 3; pexpire k 9");
        replicas.run(0, "persist k");
        let members = |cell: Cell| BTreeSet::from_iter(describe(&cell).split(' ').filter_map(|word| word.parse::<u64>().ok()));
        let mut expected = BTreeSet::from_iter(0..4);
        for (fresh, (replica, action, number)) in (4..).zip(events) {
            match action {
                // More members would exceed the size limit of these tests.
                0 | 1 if members(replicas.shown(replica)).len() < 15 => {
                    replicas.run(replica, &format!("sadd k {fresh}; pexpire k {}", number + 2));
                    expected.insert(fresh);
                }
                2 => {
                    if members(replicas.shown(replica)).contains(&number) {
                        expected.remove(&number);
                    }
                    replicas.run(replica, &format!("srem k {number}"));
                }
                3 => replicas.run(replica, &format!("pexpire k {}", number + 2)),
                4 => replicas.send(3 - replica, replica),
                _ => replicas.clock += number,
            }
        }
        replicas.repair();
        prop_assert_eq!(members(replicas.shown(0)), expected);
    }
}
