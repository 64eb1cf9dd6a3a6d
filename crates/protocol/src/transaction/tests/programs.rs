//! What programs compute, and what they refuse.

use std::time::Duration;

use super::*;
use crate::redis::NoScripts;
use crate::serial::{Action, Addition, Change, Outcome, Version};
use crate::time::WallTime;
use crate::wire::{Failure, Invalid};

fn write(key: &str, action: Action, value: &str) -> KeyWrite {
    KeyWrite::new(key.to_owned().into(), Change::always(action), value.to_owned().into())
}

fn compute(writes: Vec<KeyWrite>, cells: Vec<Cell>, limits: &Limits) -> Computed {
    Program::Writes(writes).compute(cells, WallTime::from_micros(100), limits, &NoScripts)
}

#[test]
fn each_write_gets_its_version_and_the_default_ttl() {
    let limits = Limits::new(Keyspace { ttl: Some(Duration::from_secs(1)), ..keyspace() }, None);
    let writes = vec![
        write("user", Action::Read, ""),
        write("order", Action::Put(None), "tea"),
        write("stock", Action::Add(Addition::of(-2)), ""),
    ];
    let Computed { results, cells } =
        compute(writes, vec![value(3, ""), missing(), value(200, "5")], &limits);
    assert_eq!(
        results,
        Results::Committed(vec![
            Outcome::Applied(Version(3)),
            Outcome::Applied(Version(100)),
            Outcome::Sum(Version(201), 3)
        ])
    );
    let shown: Vec<_> = cells
        .iter()
        .map(|(key, cell)| (*key, &cell.body.value().unwrap()[..], cell.expires_at.is_some()))
        .collect();
    assert_eq!(shown, [(1, &b"tea"[..], true), (2, b"3", false)]);
}

#[test]
fn a_bound_a_size_or_a_quota_aborts_all_writes() {
    let full = Failure::from(Invalid::Message { detail: "full".to_owned() });
    for (second, quota, cause) in [
        (
            write("b", Action::Add(Addition { min: 0, ..Addition::of(-6) }), ""),
            None,
            Cause::Outcome(Outcome::OutOfBounds(5)),
        ),
        (
            write("b", Action::Put(None), &"x".repeat(64)),
            None,
            Cause::Refused(Invalid::TooLarge { limit: 64, got: 65 }.into()),
        ),
        (write("b", Action::Put(None), "x"), Some(full.clone()), Cause::Refused(full)),
    ] {
        let Computed { results, cells } = compute(
            vec![write("a", Action::Delete, ""), second],
            vec![value(3, "v"), value(3, "5")],
            &Limits::new(keyspace(), quota),
        );
        assert_eq!((results, cells), (Results::Aborted(1, cause), Vec::new()));
    }
}

#[test]
fn bad_programs_are_refused_with_their_cause() {
    let keys =
        |count: usize| Program::Reads((0..count).map(|key| key.to_string().into()).collect());
    assert_eq!(keys(100).check(), Ok(()));
    for (program, cause) in [
        (keys(0), "1 to 100 keys"),
        (keys(101), "1 to 100 keys"),
        (
            Program::Reads(vec!["a".into(), "b".into(), "a".into()]),
            "operation 2 repeats the key `a`",
        ),
        (Program::Reads(vec![Bytes::new()]), "has 0 bytes"),
        (Program::Reads(vec![decision_key(RequestId(1))]), "reserved"),
        (Program::Writes(vec![write("a", Action::Touch(Duration::MAX), "")]), "is not a set"),
        (
            Program::Writes(vec![write("a", Action::Put(None), &"x".repeat(BYTES_MAX + 1))]),
            "writes 4194305 bytes",
        ),
    ] {
        let refusal = program.check().unwrap_err().to_string();
        assert!(refusal.contains(cause), "{refusal}");
    }
}

#[test]
fn a_call_cannot_hide_writes_behind_the_read_grant() {
    let transaction =
        Transaction::new(RequestId(1), Program::Writes(vec![write("a", Action::Delete, "")]))
            .unwrap();
    let call = transaction.call(keyspace().name);
    assert!(Transaction::decode(&call, transaction.payload.clone()).is_ok());
    assert!(
        Transaction::decode(
            &RunTransaction { right: crate::topology::Right::Read, ..call },
            transaction.payload
        )
        .is_err()
    );
}

#[test]
fn the_digest_of_a_request_stays_the_same() {
    let writes = vec![
        write("a", Action::Put(Some(Duration::from_secs(1))), "v"),
        write("b", Action::Add(Addition::of(-2)), ""),
        write("c", Action::Delete, ""),
    ];
    assert_eq!(
        store::transaction(1, Program::Writes(writes)).digest(SHOP),
        0x13c01ff8fc34109af908d26dcf9993c6
    );
}
