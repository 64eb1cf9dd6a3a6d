//! Refusals, the size limit, the default TTL, and scripts that are stopped.

use std::time::Duration;

use super::*;
use crate::redis::cache::{CacheAction, CacheCommand, StoreMode};
use crate::topology::Right;

const SERIAL: Rules = Rules { kind: Kind::Serial, ..AVAILABLE };

/// A mock script engine that runs semicolon-separated commands and ignores their errors. `spin` simulates exceeding a script
/// limit.
pub(super) struct Lines;

impl ScriptEngine for Lines {
    fn run(
        &self,
        script: &Script,
        call: &mut dyn FnMut(&[Bytes]) -> Reply,
    ) -> Result<Reply, Reply> {
        str::from_utf8(&script.source).unwrap().split(';').try_fold(Reply::Null, |_, line| {
            match line.trim() {
                "spin" => Err(Reply::error("too many instructions")),
                line => Ok(call(&words(line))),
            }
        })
    }

    fn subscribers(&self, channel: &[u8]) -> Result<u64, Reply> {
        Ok(channel.len() as u64)
    }

    fn compile(&self, _: &[u8]) -> Result<(), Reply> {
        Ok(())
    }
}

pub(super) fn script(source: &'static str, right: Right) -> Operation {
    let script = Script { source: source.into(), key: Some("k".into()), args: Vec::new(), right };
    Operation::Single(Step::Script(Box::new(script)))
}

pub(super) fn transaction(lines: &str) -> Operation {
    Operation::Transaction(None, lines.split(';').map(words).map(Step::Command).collect())
}

/// Runs `operations` on a missing key at time 0. Returns the error of the last one, or an empty text, and the cell.
fn run(rules: Rules, operations: &[Operation]) -> (String, Cell) {
    let mut key = Key::new(&Replicas::new().shown(0), rules, at(0));
    match key.run(operations, rules, &Lines).pop() {
        Some(Reply::Error(error)) => (error, key.to_cell()),
        _ => (String::new(), key.to_cell()),
    }
}

#[test]
fn a_database_refuses_what_it_cannot_promise() {
    let store = |mode, cas| {
        let action = CacheAction::Store(mode, "v".into(), 0);
        Operation::Single(Step::Cache(Box::new(CacheCommand { action, cas, exptime: None })))
    };
    // The four signs tell whether the operation is allowed (`+`) in a siblings database without and with `--if-absent local`,
    // and then in an `lww` database without and with it.
    let table = [
        ("++++", command("set k nx ex 9")),
        ("++++", command("expire k 9")),
        ("++++", store(StoreMode::Set, None)),
        ("++--", command("hset k f v")),
        ("++--", command("sadd k m")),
        ("-+-+", command("set k v NX")),
        ("-+-+", command("set k v ex 9 xx")),
        ("-+-+", store(StoreMode::Add, None)),
        ("-+--", command("hsetnx k f v")),
        ("----", command("set k v nx get")),
        ("----", command("expire k 9 gt")),
        ("----", command("hincrby k f 1")),
        ("----", command("lpush k v")),
        ("----", command("spop k")),
        ("----", command("setbit k 1 1")),
        ("++--", command("srandmember k")),
        ("++++", command("bitcount k")),
        ("----", command("zadd k 1 m")),
        ("----", transaction("set k 1; incr k")),
        ("----", script("set k v", Right::Write)),
        ("----", store(StoreMode::Set, Some(1))),
        ("----", store(StoreMode::Append, None)),
        ("----", Operation::Single(Step::Watch)),
    ];
    let modes = |kind| {
        [IfAbsent::Refuse, IfAbsent::Local].map(|if_absent| Rules { kind, if_absent, ..SERIAL })
    };
    for (expected, operation) in table {
        let operations = [operation];
        assert_eq!(run(SERIAL, &operations).0, "");
        for (sign, rules) in expected.chars().zip([Kind::Siblings, Kind::Lww].map(modes).concat()) {
            let (error, cell) = run(rules, &operations);
            assert_eq!(error.is_empty(), sign == '+', "{operations:?} under {rules:?}");
            assert!(
                error.is_empty()
                    || (error.contains("atoll redis create") && cell.body.is_deletion()),
                "{error}"
            );
        }
    }
}

#[test]
fn in_a_full_keyspace_a_script_may_remove_data_but_not_add_any() {
    for (stored, source, is_refused, expected) in [
        ("set k v", "get k; del k", false, "none"),
        ("set k v", "pexpire k 9", false, "string v"),
        ("rpush k a b c", "lpop k; ltrim k 0 0", false, "list b"),
        ("set k v", "del k; set k w", true, "string v"),
        ("rpush k a", "rpush k b", true, "list a"),
    ] {
        let mut key = Key::new(&run(SERIAL, &[command(stored)]).1, SERIAL, at(0));
        let operation = script(source, Right::Write);
        assert!(!operation.may_grow());
        let replies = key.run(&[operation], SERIAL.without_growth(), &Lines);
        assert_eq!(replies[0].is_value_too_large(), is_refused, "{source}");
        assert_eq!(describe(&key.to_cell()), expected, "{source}");
    }
}

#[test]
fn a_value_grows_exactly_to_the_limit() {
    for (full, more, same_size) in [
        ("set k 0123456789", "append k x", "set k 9876543210"),
        ("hset k f v", "hset k f vv", "hset k f w"),
        ("sadd k a b", "sadd k c", "sadd k a"),
        ("rpush k a b", "lpush k c", "ltrim k 0 1"),
        ("rpush k a b", "lset k 0 aa", "rpoplpush k k"),
        ("rpush k a b", "linsert k after a c", "lset k 0 c"),
        ("setrange k 9 x", "setrange k 9 xy", "setrange k 0 y"),
        ("setbit k 79 1", "setbit k 80 1", "bitfield k set u8 #9 1"),
        ("zadd k 1 m", "zadd k 10 m", "zadd k 2 m"),
    ] {
        let rules = Rules { bytes_max: 10, ..SERIAL };
        let (error, cell) = run(rules, &[full, more].map(command));
        assert!(error.contains("too large"), "{more}: {error}");
        assert_eq!(run(rules, &[command(full)]), (String::new(), cell));
        assert_eq!(run(rules, &[full, same_size].map(command)).0, "");
    }
}

#[test]
fn the_default_ttl_is_for_new_values_without_an_expiry() {
    let rules = Rules { default_ttl: Some(Duration::from_millis(70)), ..SERIAL };
    for (operations, expiry) in [
        (vec![command("set k v")], Some(70)),
        (vec![command("hset k f v")], Some(70)),
        (vec![command("set k v px 90")], Some(90)),
        (vec![command("set k v px 90"), command("set k w")], Some(70)),
        (vec![transaction("incr k; pexpire k 90 nx")], Some(90)),
        (vec![command("incr k"), command("incr k"), command("pexpire k 90 nx")], Some(90)),
        (vec![command("incr k"), command("pexpire k 90 lt"), command("pexpire k 99 nx")], Some(90)),
        (vec![command("incr k"), command("pexpire k 90 xx"), command("pexpire k 90 gt")], Some(70)),
        (vec![command("incr k"), command("persist k"), command("incr k")], None),
    ] {
        assert_eq!(
            run(rules, &operations).1.expires_at,
            expiry.map(|millis| if millis == 70 {
                default_ttl::as_default(at(70))
            } else {
                at(millis)
            }),
            "{operations:?}"
        );
    }
}

#[test]
fn a_script_is_undone_only_if_atoll_stops_it() {
    for (source, right, reason, value) in [
        ("incr k; spin", Right::Write, "instructions", "string 1"),
        ("incr k; get other; incr k", Right::Write, "undeclared", "string 1"),
        ("incr k; del k other", Right::Write, "undeclared", "string 1"),
        ("incr k; subscribe k; incr k", Right::Write, "Unknown", "string 1"),
        ("incr k", Right::Read, "read-only", "string 1"),
        ("incr k; hlen k", Right::Write, "WRONGTYPE", "string 2"),
    ] {
        let (error, cell) = run(SERIAL, &[command("set k 1"), script(source, right)]);
        assert!(error.contains(reason), "{source}: {error}");
        assert_eq!(describe(&cell), value, "{source}");
    }
}

#[test]
fn a_transaction_is_undone_only_at_a_limit_of_atoll() {
    let rules = Rules { bytes_max: 10, ..SERIAL };
    let with_script = [command("del k"), script("spin", Right::Write)]
        .map(|operation| operation.steps().to_vec());
    for (operation, is_aborted, value) in [
        (transaction("del k; sadd k x y z"), true, "set a"),
        (transaction("sadd k b; srandmember k -9999999"), true, "set a"),
        (Operation::Transaction(None, with_script.concat()), true, "set a"),
        (transaction("sadd k b; incr k"), false, "set a b"),
    ] {
        // The second `sadd` exceeds the size limit. That refusal must not abort the operation that follows it.
        let (error, cell) = run(rules, &[command("sadd k a"), command("sadd k x y z"), operation]);
        assert_eq!(
            (error.starts_with("EXECABORT"), &*describe(&cell)),
            (is_aborted, value),
            "{error}"
        );
    }
}

#[test]
fn a_second_key_is_refused() {
    for line in [
        "lmove k j left left",
        "sinter k k j",
        "lmpop 2 k j left",
        "sintercard 2 k j",
        "msetnx k 1 j 2",
        "pfmerge k j",
    ] {
        assert!(run(SERIAL, &[command(line)]).0.contains("only one key"), "{line}");
        assert_eq!(run(SERIAL, &[command(&line.replace('j', "k"))]).0, "");
        assert!(run(SERIAL, &[script(line, Right::Write)]).0.contains("undeclared"), "{line}");
    }
}

/// The reply of `operations` on a missing key, and their messages.
fn published(operations: &[Operation]) -> (Reply, Vec<[Bytes; 2]>) {
    let mut key = Key::new(&Replicas::new().shown(0), SERIAL, at(0));
    let (mut reply, mut messages) = (Reply::Array(key.run(operations, SERIAL, &Lines)), Vec::new());
    reply.take_messages(&mut |message| messages.push(message));
    (reply, messages)
}

#[test]
fn a_script_publishes_only_if_it_takes_effect() {
    let first = script("set k 1; publish a 1; PUBLISH abc 2", Right::Write);
    let messages = vec![["a".into(), "1".into()], ["abc".into(), "2".into()]];
    let replies = Reply::Array(vec![Reply::Integer(3)]);
    assert_eq!(published(std::slice::from_ref(&first)), (replies.clone(), messages.clone()));
    let together =
        |last: &Operation| Operation::Transaction(None, [first.steps(), last.steps()].concat());
    let empty = Operation::Transaction(None, Vec::new());
    assert_eq!(published(&[together(&empty)]), (Reply::Array(vec![replies]), messages));

    let stopped = script("publish a 1; spin", Right::Write);
    let oversized = format!("publish a {}", "x".repeat(1 << 20)).leak();
    for without_effect in [
        together(&stopped),
        stopped,
        script("publish a 1; get undeclared", Right::Write),
        script("publish a 1", Right::Read),
        script("publish a", Right::Write),
        script(oversized, Right::Write),
    ] {
        let (Reply::Array(replies), messages) = published(&[without_effect]) else { panic!() };
        assert!(matches!(replies[..], [Reply::Error(_)]) && messages.is_empty(), "{replies:?}");
    }
}
