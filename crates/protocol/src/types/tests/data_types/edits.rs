//! Native edits, puts and deletes, request IDs, and the size limits of counter metadata.

use super::*;
use crate::record::ValueType::{Hash, List, Set, SortedSet};
use crate::record::{Field, Ledger};
use crate::types::journal::{Journal, LEDGER_BYTES_MAX};

fn code<T: std::fmt::Debug>(result: Result<T, Failure>) -> Option<ErrorCode> {
    result.unwrap_err().code()
}

#[test]
fn edits_also_work_in_serial_keyspaces() {
    let serial = Rules { kind: Kind::Serial, ..TYPES };
    for (edit, sums, expected) in [
        (KeyEdit::new(EditAction::Add(-2)), "-2", "string -2"),
        (edit_of(Hash, "a=1 a+2 b+0.5 b+1 c=x c"), "3 0.5 1.5", "hash a 3 b 1.5"),
        (edit_of(Set, "a= b= a"), "", "set b"),
        (edit_of(SortedSet, "a=1.0 a+2"), "3", "zset a 3"),
    ] {
        let mut replicas = Replicas::new();
        let mut key = Key::new(&replicas.shown(0), serial, at(0));
        let replies: Vec<Reply> = key.run(&[edit.clone().into()], serial, &NoScripts);
        assert_eq!(Edited::from_reply(&replies[0]).unwrap().sums, words(sums));
        assert_eq!(describe(&key.to_cell()), expected);
        assert_eq!(code(edit.check(Kind::Siblings)), Some(ErrorCode::NeedsDataTypes));
        assert_eq!(replicas.edit(0, edit).unwrap().sums, words(sums));
        replicas.assert_converges_to(expected);
    }
    assert_eq!(code(addition(1, 1).check(Kind::Serial)), Some(ErrorCode::NeedsDataTypes));
}

#[test]
fn a_failed_edit_has_no_effect() {
    let mut replicas = Replicas::new();
    replicas.write(0, "hset k a 1 b x");
    let before: Record = replicas.stored[0].clone();
    for (edit, expected) in [
        (edit_of(Hash, "a+1 b+1"), Some(ErrorCode::NotANumber)),
        (edit_of(Hash, "b a+9223372036854775807"), Some(ErrorCode::OutOfRange)),
        (edit_of(Hash, "a+1e20"), Some(ErrorCode::OutOfRange)),
        (addition(1, 1), Some(ErrorCode::WrongType)),
        (edit_of(Hash, &format!("a c={}", "x".repeat(TYPES.bytes_max))), None),
        (KeyEdit { action: edit_of(Hash, "a+1 b").action, ..addition(1, 1) }, None),
        (edit_of(Hash, ""), None),
        (edit_of(Hash, "a+nan"), None),
        (edit_of(Set, "a=1"), None),
        (edit_of(SortedSet, "a=x"), None),
        (edit_of(List, "a"), None),
    ] {
        assert_eq!(code(replicas.edit(0, edit)), expected);
        assert_eq!(replicas.stored[0], before);
    }
}

#[test]
fn a_ttl_applies_at_creation_and_a_touch_only_extends_it() {
    let ttl: Option<Duration> = Some(Duration::from_millis(50));
    let touch = |ttl: Duration| KeyEdit::new(EditAction::Touch(ttl));
    let mut replicas = Replicas::new();
    for (edit, expiry) in [
        (KeyEdit { ttl, ..edit_of(Hash, "a+1") }, Some(50)),
        (KeyEdit { ttl, ..edit_of(Hash, "a b+1") }, Some(50)),
        (touch(Duration::from_millis(9)), Some(50)),
        (touch(Duration::from_millis(90)), Some(93)),
        (touch(Duration::MAX), None),
    ] {
        replicas.edit(0, edit).unwrap();
        assert_eq!(replicas.shown(0).expires_at, expiry.map(at));
    }
}

#[test]
fn a_request_counts_once() {
    let mut replicas = Replicas::new();
    replicas.round(0, &[addition(5, 1).into(), addition(5, 1).into()]);
    assert!(!replicas.edit(1, addition(5, 1)).unwrap().is_repeat);
    replicas.assert_converges_to("string 5");
    let repeat: Edited = replicas.edit(2, addition(5, 1)).unwrap();
    assert_eq!((repeat.is_repeat, repeat.sums), (true, words("5")));
    assert_ne!(replicas.stored[2], replicas.stored[0], "a repeat is written again");

    let mut replicas = Replicas::new();
    replicas.round(0, &[addition(5, 1).into(), command("del k")]);
    replicas.edit(1, addition(5, 1)).unwrap();
    replicas.assert_converges_to("none");
    replicas.write(0, "del k");
    replicas.agree_on_frontier();
    assert_eq!(replicas.purge(0), Trimmed::Nothing);
    replicas.clock = 600_001;
    replicas.agree_on_frontier();
    assert_eq!(replicas.purge(0), Trimmed::All);
    let future: Option<RequestId> = Some(RequestId::from_parts(at(2_000_000), 1));
    for edit in [addition(5, 1), KeyEdit { request: future, ..addition(5, 1) }] {
        assert_eq!(code(replicas.edit(0, edit)), Some(ErrorCode::RequestExpired));
    }
}

#[test]
fn expired_request_ids_make_room_without_folding() {
    let requests = (0..RequestId::PER_KEY_MAX).map(|id| addition(1, id as u128).into());
    let next = KeyEdit { request: Some(RequestId::from_parts(at(600_000), 0)), ..addition(1, 0) };
    let mut replicas = Replicas::new();
    replicas.round(0, &requests.collect::<Vec<Operation>>());
    replicas.clock = 599_000;
    assert_eq!(code(replicas.edit(0, next.clone())), Some(ErrorCode::TooManyTallies));
    assert!(replicas.edit(0, addition(1, 7)).unwrap().is_repeat);
    replicas.clock = 600_001;
    assert_eq!(replicas.edit(0, next).unwrap().sums, words("1025"));
}

#[test]
fn request_ids_leave_room_for_other_additions() {
    let mut replicas = Replicas::new();
    replicas.write(0, "incr k");
    let (dot, cell) = replicas.stored[0].latest().unwrap();
    let mut journal = Journal {
        ledger: Ledger::of(dot, cell).into(),
        ledger_bytes: LEDGER_BYTES_MAX,
        ..Journal::default()
    };
    let one = Bytes::from_static(b"1");
    journal.amount(&Field::STRING, None, &one).unwrap();
    journal.request = addition(1, 1).request;
    assert_eq!(code(journal.amount(&Field::STRING, None, &one)), Some(ErrorCode::TooManyTallies));
}

#[test]
fn a_full_ledger_recovers_although_all_edits_are_refused() {
    let request: Option<RequestId> = Some(RequestId::from_parts(at(600_000), 0));
    let long_field = |letter: &str| {
        let name = letter.repeat(LEDGER_BYTES_MAX / 4);
        let request: Option<RequestId> = addition(1, letter.as_bytes()[0].into()).request;
        let add = EditAction::Fields(Hash, vec![(name.into(), FieldEdit::Add("1".into()))]);
        [KeyEdit { request, ..KeyEdit::new(add) }.into(), command("del k")]
    };
    let fill: Vec<Operation> = ["a", "b", "c", "d"].map(long_field).concat();
    for edit in [KeyEdit { request, ..addition(1, 0) }, edit_of(Hash, "e+1")] {
        let mut replicas = Replicas::new();
        replicas.round(0, &fill);
        replicas.clock = 600_001;
        for _ in 0..3 {
            replicas.agree_on_frontier();
            assert_eq!(code(replicas.edit(0, edit.clone())), Some(ErrorCode::TooManyTallies));
        }
        replicas.edit(0, edit).unwrap();
        assert_eq!(replicas.stored[0].tally_count(), 1);
    }
}

#[test]
fn a_native_write_replaces_the_whole_record() {
    for (body, expected) in
        [(CellBody::Value("100".into()), "string 103"), (CellBody::Tombstone, "string 3")]
    {
        let mut replicas = Replicas::concurrent("del k", "incr k", "incr k");
        let stale: Context = replicas.stored[0].context(0);
        replicas.write(0, "incr k");
        let record: &Record = &replicas.stored[0];
        let replace = |context: &Context| {
            replacement(ClusterVersion::V5, record, (&body, None), context, at(9))
        };
        assert_eq!(code(replace(&stale)), Some(ErrorCode::StaleContext));
        assert_eq!(replace(&record.context(0)), replace(&Context::new(0)));
        let (body, context) = replace(&Context::new(0)).unwrap();
        replicas.store(0, Update::Put(body, None), &context);
        replicas.write(1, "incrby k 3");
        replicas.assert_converges_to(expected);
    }
}

#[test]
fn a_context_replaces_only_the_values_that_it_has_seen() {
    for command in ["set k a", "incr k", "sadd k a"] {
        for body in [CellBody::Value("0".into()), CellBody::Tombstone] {
            let mut replicas = Replicas::new();
            let replace = |replicas: &Replicas, context: &Context| {
                replacement(ClusterVersion::V5, &replicas.stored[0], (&body, None), context, at(9))
                    .err()?
                    .code()
            };
            // The first read finds no key.
            for _ in 0..2 {
                let read: Context = replicas.stored[0].context(0).into_read();
                assert_eq!(replace(&replicas, &read), None);
                replicas.write(0, command);
                assert_eq!(replace(&replicas, &read), Some(ErrorCode::StaleContext), "{command}");
                assert_eq!(replace(&replicas, &Context::new(0)), None);
            }
            replicas.write(0, "del k");
            assert_eq!(replace(&replicas, &Context::new(0).into_read()), None);
        }
    }
}

#[test]
fn a_value_without_a_ledger_becomes_a_base() {
    let mut replicas = Replicas::new();
    replicas.put_natively(0, "10");
    replicas.repair();
    replicas.write(0, "incr k");
    replicas.write(1, "incr k");
    replicas.assert_converges_to("string 12");
}
