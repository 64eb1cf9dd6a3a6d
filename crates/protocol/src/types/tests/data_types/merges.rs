//! The results of concurrent commands, and of commands on one node.

use atoll_prng::Prng;

use super::*;
use crate::purge::Dead;
use crate::redis::cache::{CacheAction, StoreMode};
use crate::topology::Right;

fn cache(action: CacheAction) -> Operation {
    Operation::Single(Step::Cache(Box::new(action.into())))
}

#[test]
fn concurrent_writes_merge_in_either_order() {
    for (before, left, right, expected) in [
        ("del k", "incrby k 5", "incrby k 5", "string 10"),
        ("incrby k 10", "decrby k 4", "incr k", "string 7"),
        ("incrby k 10", "del k", "incrby k 3", "string 3"),
        ("set k 10", "del k", "incrby k 3", "string 3"),
        ("incrby k 10", "set k 100", "incrby k 3", "string 103"),
        ("incrby k 10", "set k text", "incrby k 3", "string text"),
        ("del k", "set k 0 nx; incr k", "set k 0 nx; incr k", "string 2"),
        ("del k", "incrbyfloat k 0.1", "incrbyfloat k 0.2", "string 0.3"),
        ("set k 9223372036854775806", "incr k", "incr k", "string 9223372036854775807"),
        ("set k v", "del k", "expire k 9", "none"),
        ("incr k", "del k; sadd k m", "expire k 9", "set m"),
        ("hincrby k f 10; hset k g v", "hdel k f", "hincrby k f 3", "hash f 3 g v"),
        ("hincrby k f 10", "hset k f 100", "hincrby k f 3", "hash f 103"),
        ("hincrby k f 1; hset k g v", "hdel k f", "hdel k g", "none"),
        ("sadd k a b", "del k", "sadd k a", "set a"),
        ("zadd k 10 m", "zadd k 100 m", "zincrby k 0.5 m", "zset m 100.5"),
        ("zadd k 1 a 2 b", "zremrangebyscore k 0 9", "zadd k 1 a 3 c", "zset a 1 c 3"),
        ("zadd k 1 m", "zadd k inf m", "zincrby k 1 m", "zset m inf"),
    ] {
        for (older, newer) in [(left, right), (right, left)] {
            let mut replicas = Replicas::concurrent(before, older, newer);
            replicas.assert_converges_to(expected);
            let (record, shown) = (&replicas.stored[0], replicas.shown(0));
            let values = portable(record, at(0)).into_iter().map(|(_, cell)| cell);
            assert!(values.eq(shown.is_visible(at(0)).then(|| shown.clone())));
            let length = record.value_bytes(at(0)).map(|bytes| bytes as usize);
            assert_eq!(length, shown.body.value().map(Bytes::len));
            // Two replicas rewrite the merged value concurrently. Merging their copies must give the same value again.
            replicas.write(1, "expire k 20");
            replicas.write(2, "expire k 30");
            replicas.assert_converges_to(expected);
        }
    }
}

#[test]
fn the_newer_value_and_type_win() {
    Replicas::concurrent("incr k", "set k 7; incr k", "set k 20").assert_converges_to("string 21");
    Replicas::concurrent("del k", "incr k", "hincrby k f 2").assert_converges_to("hash f 2");
}

#[test]
fn only_clients_that_set_the_expiry_decide_it() {
    for (other, expected) in
        [("incr k", Some(50)), ("pexpireat k 70", Some(70)), ("persist k", None), ("set k 1", None)]
    {
        let replicas = Replicas::concurrent("incr k; pexpireat k 90", "pexpireat k 50", other);
        assert_eq!(replicas.shown(0).expires_at, expected.map(at), "{other}");
    }
}

#[test]
fn an_expired_merge_is_swept_and_purged() {
    let mut replicas = Replicas::concurrent("incr k", "pexpireat k 50", "incr k");
    replicas.edit(0, KeyEdit::new(EditAction::Sweep)).unwrap();
    replicas.assert_converges_to("string 2");
    replicas.clock = 60;
    assert_eq!(Dead::of(&replicas.stored[0], at(60)), Dead::Since(at(50)));
    assert!(replicas.stored[0].needs_sweep(at(60)) && !replicas.stored[0].needs_sweep(at(40)));
    replicas.edit(0, KeyEdit::new(EditAction::Sweep)).unwrap();
    replicas.agree_on_frontier();
    assert_eq!(replicas.purge(0), Trimmed::All);
}

#[test]
fn a_writer_that_never_saw_a_folded_sum_does_not_remove_it() {
    let mut replicas = Replicas::new();
    for _ in 0..5 {
        replicas.agree_on_frontier();
        replicas.write(0, "incr k");
    }
    // The replica returns with a disk from before the first write.
    replicas.stored[1] = Record::empty(Conflict::Siblings);
    replicas.write(1, "incr k");
    replicas.assert_converges_to("string 6");
}

#[test]
fn hyperloglogs_are_united() {
    for (newer, count) in [("pfadd k c d", 4), ("del k; pfadd k c", 1)] {
        let mut replicas = Replicas::concurrent("pfadd k a", "pfadd k b", newer);
        assert_eq!(replicas.write(2, "expire k 9; pfcount k"), Reply::Integer(count));
        replicas.write(0, "pfadd k e");
        replicas.repair();
        assert_eq!(replicas.write(2, "pfcount k"), Reply::Integer(count + 1));
    }
}

#[test]
fn a_memcached_counter_stops_at_zero_and_keeps_its_flags() {
    let count = |delta: i128| [cache(CacheAction::Count { delta, initial: None })];
    let flagged = |text: &'static str| CellBody::of_type(ValueType::String(2), text.into());
    let mut replicas = Replicas::new();
    replicas.round(0, &[cache(CacheAction::Store(StoreMode::Set, "5".into(), 2))]);
    for (delta, expected) in [(-4, "0"), (1, "2")] {
        replicas.repair();
        replicas.round(0, &count(delta));
        replicas.round(1, &count(delta));
        replicas.repair();
        assert_eq!(replicas.shown(0).body, flagged(expected));
    }
}

#[test]
fn concurrent_requests_that_create_a_memcached_counter_all_count() {
    for (first, delta, expected) in [(1, 1, "2"), (100, 5, "105"), (9, -1, "8"), (0, 1, "0")] {
        let create = [cache(CacheAction::Count { delta, initial: Some((first, 60)) })];
        let mut replicas = Replicas::new();
        replicas.round(0, &create);
        replicas.round(1, &create);
        replicas.repair();
        assert_eq!(replicas.shown(0).body, CellBody::of_type(ValueType::PLAIN, expected.into()));
        assert!(replicas.shown(0).expires_at.is_some());
    }
}

#[test]
fn aborted_operations_leave_no_tallies() {
    for (operation, reason) in [
        (script("del k; incrby k 5; spin", Right::Write), "instructions"),
        (script("incrby k 5; append k 0; incr k", Right::Write), "parts of a string"),
        (transaction("incrby k 5; incrbyfloat k 1e20"), "2^64"),
        (transaction("del k; rpush k v"), "a list"),
        (command("zpopmin k"), "the same value"),
    ] {
        let mut replicas = Replicas::concurrent("del k", "incr k", "incr k");
        let replies: Vec<Reply> = replicas.round(0, &[operation, command("incr k")]);
        assert!(matches!(&replies[0], Reply::Error(text) if text.contains(reason)), "{replies:?}");
        replicas.round(1, &[script("incr k", Right::Write)]);
        replicas.assert_converges_to("string 4");
    }
}

#[test]
fn conditions_need_local_checks() {
    let strict = Rules { if_absent: IfAbsent::Refuse, ..TYPES };
    let is_allowed = |operation: Operation| operation.steps()[0].check(&strict).is_ok();
    assert!(is_allowed(command("zadd k ch 1 nx")) && is_allowed(command("expire k 9 nx")));
    assert!(!is_allowed(command("zadd k gt 1 m")) && !is_allowed(script("get k", Right::Write)));
}

#[test]
fn one_writer_gets_the_results_of_a_serial_database() {
    const LINES: &str = "del k; del k; incr k; decrby k 7; incrbyfloat k 0.25; set k 9223372036854775807; set k x; set k 3 keepttl; \
        pexpire k 5; persist k; hset k a 1 b x; hincrby k a 2; hincrbyfloat k c 1e3; hdel k a b; hdel k c; sadd k a b; srem k a; \
        zadd k 1.5 a 2 b; zincrby k 0.1 a; zincrby k 0 c; zadd k xx incr 3 b; zremrangebyrank k 0 0; pfadd k a; pfadd k b";
    let commands: Vec<Operation> = LINES.split(';').map(command).collect();
    let serial = Rules { kind: Kind::Serial, ..TYPES };
    let (mut replicas, mut random) = (Replicas::new(), Prng::stream(0, "commands"));
    // A concurrent deletion that has seen nothing makes the reader rebuild the value from assignments and additions.
    replicas.store(1, Update::Put(CellBody::Tombstone, None), &Context::new(0));
    for _ in 0..800 {
        let batch: Vec<Operation> =
            (0..random.between(1, 4)).map(|_| random.pick(&commands).unwrap().clone()).collect();
        let mut key = Key::new(&replicas.shown(0), serial, at(replicas.clock));
        assert_eq!(replicas.round(0, &batch), key.run(&batch, serial, &NoScripts));
        let mut joined: Record = replicas.stored[1].clone();
        joined.join(&replicas.stored[0]);
        for record in [&replicas.stored[0], &joined] {
            let cell: Cell = Merged::new(record, at(replicas.clock - 1)).cell;
            assert_eq!(cell, Cell { timestamp: cell.timestamp, ..key.to_cell() }, "{batch:?}");
        }
        if random.per_mille(200) {
            replicas.frontier = PurgeFrontier::at(at(replicas.clock));
        }
    }
}
