//! Concurrent deletions, expiries and purges.

use super::*;

#[test]
fn a_longer_life_does_not_undo_a_deletion() {
    for line in ["persist k", "getex k pxat 90"] {
        let mut replicas = Replicas::after("set k v pxat 50");
        replicas.run(0, line);
        replicas.run(1, "del k");
        replicas.assert_converges_to("none");
    }
}

#[test]
fn a_longer_life_does_not_undo_an_earlier_deletion_under_lww() {
    let stored = [Conflict::Lww; 3].map(Record::empty);
    let mut replicas = Replicas { stored, ..Replicas::new() };
    replicas.run(0, "set k v pxat 50");
    replicas.repair();
    replicas.run(1, "del k");
    replicas.run(0, "persist k");
    replicas.assert_converges_to("none");
}

#[test]
fn a_native_delete_removes_the_fields_that_it_saw() {
    let mut replicas = Replicas::after("hset k user ann");
    replicas.delete_natively(0);
    replicas.run(1, "hset k page 2");
    replicas.assert_converges_to("hash page 2");
}

#[test]
fn a_round_that_deletes_and_writes_inherits_nothing() {
    let mut replicas = Replicas::after("sadd k a b");
    replicas.run(0, "del k; sadd k a");
    replicas.run(1, "srem k a");
    replicas.assert_converges_to("set a");
}

#[test]
fn a_deletion_stays_with_a_write_that_missed_it() {
    let mut replicas = Replicas::after("hset k user ann");
    let (late, context) = replicas.prepare(1, "hset k page 2");
    replicas.run(0, "del k");
    replicas.agree_on_frontier();
    replicas.store(1, late, &context);
    assert_eq!([0, 1].map(|replica| replicas.purge(replica)), [Trimmed::All, Trimmed::Nothing]);
    replicas.assert_converges_to("hash page 2");
}

#[test]
fn a_collection_expires_with_its_last_sibling() {
    let mut replicas = Replicas::after("sadd k a; pexpireat k 50");
    replicas.run(0, "sadd k b");
    replicas.run(1, "pexpireat k 90");
    replicas.clock = 60;
    replicas.run(1, "sadd k c");
    replicas.agree_on_frontier();
    assert_eq!(replicas.purge(0), Trimmed::Nothing);
    replicas.assert_converges_to("set a b c");
    replicas.clock = 90;
    replicas.assert_converges_to("none");
    replicas.agree_on_frontier();
    assert_eq!(replicas.purge(0), Trimmed::All);
}

#[test]
fn a_write_during_a_purge_does_not_revive_an_expired_hash() {
    let mut replicas = Replicas::after("hset k user ann; pexpireat k 50");
    replicas.clock = 50;
    replicas.agree_on_frontier();
    assert_eq!(replicas.purge(1), Trimmed::All);
    replicas.run(1, "hset k page 1");
    replicas.assert_converges_to("hash page 1");
    replicas.run(0, "hset k page 2");
    replicas.assert_converges_to("hash page 2");
}

#[test]
fn timestamps_from_the_future_do_not_expire_a_sibling() {
    let mut replicas = Replicas::new();
    let (update, context) = replicas.prepare(1, "sadd k b; pexpireat k 60");
    replicas.run(0, "sadd k a; pexpireat k 50");
    replicas.clock = 1_000;
    replicas.store(1, update, &context);
    replicas.clock = 10;
    replicas.assert_converges_to("set a b");
}

#[test]
fn an_expired_string_keeps_hiding_an_older_one() {
    let mut replicas = Replicas::new();
    replicas.run(0, "set k old");
    replicas.run(1, "set k new pxat 50");
    replicas.assert_converges_to("string new");
    assert!(Merged::new(&replicas.stored[0], at(9)).hides_a_value(at(9)));
    replicas.clock = 50;
    replicas.agree_on_frontier();
    assert_eq!(replicas.purge(0), Trimmed::Nothing);
    replicas.assert_converges_to("none");
}

#[test]
fn a_large_hash_with_many_origins_has_consecutive_indices_and_merges_as_usual() {
    const RULES: Rules = Rules { bytes_max: 1 << 20, ..AVAILABLE };
    let run = |replicas: &mut Replicas, replica: usize, line: &str| {
        let (record, now) = (&replicas.stored[replica], at(replicas.clock));
        let merged = Merged::new(record, now);
        let mut key = Key::new(&merged.cell, RULES, now);
        key.run(&[command(line)], RULES, &NoScripts);
        let (update, context) = (merged.update(&key), record.context(0));
        replicas.store(replica, update, &context);
    };
    let pairs: Vec<_> = (100..230).map(|number| format!("{number}a 0 {number}b 0")).collect();
    let mut replicas = Replicas::new();
    for pair in &pairs {
        run(&mut replicas, 0, &format!("hset k {pair}"));
    }
    replicas.repair();
    run(&mut replicas, 0, "hset k x older");
    run(&mut replicas, 1, "hset k x newer");
    replicas.send(1, 0);
    run(&mut replicas, 0, "hset k y 1");
    let origins = replicas.stored[0].cells().next().unwrap().1.body.lineage().fields;
    assert!((0..=260).all(|position| origins.index(position) as usize == position));
    run(&mut replicas, 1, "hdel k 100a 100b x");
    replicas.assert_converges_to(&format!("hash {} x older y 1", pairs[1..].join(" ")));
}
