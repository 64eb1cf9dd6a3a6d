//! Redis snapshots and logs. Redis 7.0.15 and 8.8.0 wrote the fixtures, with the same keys.

use std::fs;

use super::*;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/redis-7.0");
const SNAPSHOT: &[u8] = include_bytes!("../../fixtures/redis-7.0/appendonly.aof.2.base.rdb");

fn sorted(source: &Source) -> String {
    let mut rows = listed(source);
    rows.sort();
    rows.join(";").replace(&"abc".repeat(20), "abc*20")
}

#[test]
fn a_snapshot_yields_its_strings_and_rejects_other_types() {
    // `redis-cli --rdb -` appends a marker.
    for content in [
        SNAPSHOT,
        include_bytes!("../../fixtures/redis-8.8/dump.rdb"),
        &[SNAPSHOT, &[b'e'; 40]].concat(),
    ] {
        let (source, rejects) = with_rejects(content, &[]).unwrap();
        let expected = "gone=x;i16=-3000;i32=2000000000;i8=-5;long=abc*20;old=1;text=Ada\r\n\0;ttl=x@4102444800";
        assert_eq!((sorted(&source).as_str(), rejects.len()), (expected, 8));
    }
}

#[test]
fn every_truncation_and_flipped_bit_of_a_snapshot_is_detected() {
    for at in 9..SNAPSHOT.len() {
        fails(&SNAPSHOT[..at], &[], "cut off");
        let mut damaged = SNAPSHOT.to_vec();
        damaged[at] ^= 1 << (at % 8);
        assert!(with_rejects(damaged, &[]).is_err(), "byte {at}");
    }
}

#[test]
fn a_directory_is_replayed_and_its_parts_alone_are_refused() {
    let directory = Path::new(DIRECTORY);
    let expected =
        "i16=-2999.5;i32=2000000000@4102444800;i8=2;long=abc*20;new=12;text=Ada\r\n\0;ttl=x";
    assert_eq!(sorted(&prepare(Input::begin(directory), &[]).unwrap()), expected);
    for part in ["appendonly.aof.2.incr.aof", "appendonly.aof.2.base.rdb"] {
        let error = prepare(Input::begin(&directory.join(part)), &[]).unwrap_err();
        assert!(error.contains("load the directory"), "{error}");
    }
    let copy = tempfile::tempdir().unwrap();
    fs::copy(directory.join("appendonly.aof.manifest"), copy.path().join("a.manifest")).unwrap();
    assert!(prepare(Input::begin(copy.path()), &[]).unwrap_err().contains("is incomplete"));
}

#[test]
fn a_key_has_its_final_value() {
    for (commands, expected) in [
        ("DEL a", ""),
        ("PFCOUNT a;PFCOUNT a b", "a=1"),
        ("SET b 2;UNLINK a b;SET a 3", "a=3"),
        ("FLUSHALL;SET b 2", "b=2"),
        ("SELECT 1;SET a 2;FLUSHDB", "a=1"),
        ("SETNX a 2;SET a 3 NX;SET b 4 XX", "a=1"),
        ("EXPIRE a 9;INCR a;DECRBY a 5;APPEND a x", "a=-3x@9"),
        ("PSETEX a 9000 2;SET a 3 KEEPTTL;EXPIRE a 5 GT", "a=3@9"),
        ("SET a 2 EXAT 9;SET a 3", "a=3"),
        ("SET b 2;RENAMENX a b;RENAME b c", "a=1;c=2"),
        ("SET a 2 IFEQ 1 EXAT 9;SET a 3 IFEQ 1;SET b 4 IFEQ 1", "a=2@9"),
        ("SET a 2 IFNE 1;SET b 3 IFNE 1;DELIFEQ a 2;SET c 4;DELIFEQ c 4", "a=1;b=3"),
        ("MSETEX 2 a 2 b 3 EX 9;EXPIRE a 5 XX LT;PERSIST b;EXPIRE b 5 XX LT", "a=2@5;b=3"),
        ("RPUSH b x;DEL b;SETBIT a 1 1;SET a 2", "a=2"),
    ] {
        check(format!("SET a 1;{commands}").replace(';', "\n"), &[], expected, "");
    }
}

#[test]
fn a_rejected_key_does_not_keep_an_older_value() {
    for command in [
        "SETRANGE a 0 x",
        "BITOP NOT a b",
        "SORT b STORE a ALPHA",
        "SET a 2 IFDNE 0",
        "JSON.MSET a $ 1",
        &format!("SET a {}", "x".repeat(20_000)),
    ] {
        let (source, _) = with_rejects(format!("SET a 1\n{command}\n"), &[]).unwrap();
        assert_eq!(
            source.counts().to_string(),
            "0 loaded, 1 rejected, 1 skipped (1 superseded or deleted)"
        );
    }
    fails("SET a 1\nSWAPDB 0 1\n", &[], "line 2 that cannot be replayed");
    fails("SET a \"x\"y\n", &[], "unbalanced quotes");
    fails("SET a 1\rSET b 2\r", &[], "CR alone");
    fails("SET a 1\nMULTI\nSET a 2\n", &[], "before its EXEC");
}

#[test]
fn databases_are_not_merged() {
    let log = "SET a live\nSELECT 1\nSET a test\n";
    fails(log, &[], "several Redis databases: 0, 1");
    fails(log, &["--redis-db", "2"], "one of 0, 1");
    let second = source(log, &["--redis-db", "1"]).unwrap();
    assert_eq!(
        (sorted(&second).as_str(), second.counts().skipped[&Skip::OtherDatabase]),
        ("a=test", 1)
    );
}

#[test]
fn a_command_has_a_size_limit() {
    let word = format!("$100000\r\n{}\r\n", "x".repeat(100_000));
    fails(format!("*501\r\n$5\r\nRPUSH\r\n{}", word.repeat(3)), &[], "exceeds the limit");
}
