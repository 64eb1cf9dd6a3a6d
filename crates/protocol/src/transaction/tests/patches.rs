//! Patches in transactions, and the bytes that decisions store for them.

use std::sync::Arc;
use std::time::Duration;

use super::store::*;
use super::*;
use crate::codec::{decode_payload, encode_payload};
use crate::patch::{Patch, Rejection};
use crate::redis::NoScripts;
use crate::serial::{Action, Change, Needs, Outcome, Precondition};
use crate::wire::{Failure, Invalid};

const TAKE: &str = r#"[{"op":"increment","path":"/stock","value":-2,"min":0}]"#;

fn patch(key: &str, text: &str) -> KeyWrite {
    let patch = Patch::json(text).unwrap();
    KeyWrite::new(key.to_owned().into(), Change::always(Action::from(&patch)), patch.text().clone())
}

fn aborted(index: u16, rejection: Rejection) -> Results {
    Results::Aborted(index, Cause::Outcome(Outcome::PatchFailed(rejection)))
}

#[test]
fn the_patches_of_a_group_see_each_other_and_a_retry_gets_the_stored_result() {
    let mut store = Store::default();
    store.put("item", r#"{"stock":5}"#.into());
    let order =
        |number| transaction(number, Program::Writes(vec![add("orders"), patch("item", TAKE)]));
    let members = [1, 2, 3].map(order);
    let answers = store.run(Form::Group, &members.each_ref());
    let refused = aborted(1, Rejection::OutOfBounds(0));
    assert!(matches!(answers[1], Answer::Decided(Results::Committed(_))));
    assert!(matches!(&answers[2], Answer::Decided(results) if *results == refused));
    assert_eq!((store.text("item"), store.text("orders")), (r#"{"stock":1}"#.into(), "2".into()));

    store.put("item", r#"{"stock":9}"#.into());
    assert!(matches!(
        store.retry(Form::Group, &members[0]),
        Answer::Decided(Results::Committed(_))
    ));
    assert!(
        matches!(store.retry(Form::Group, &members[2]), Answer::Decided(results) if results == refused)
    );
    assert_eq!(store.text("item"), r#"{"stock":9}"#);
}

#[test]
fn each_keyspace_limits_the_result_of_its_patch() {
    let long = format!(r#"{{"a":"{}"}}"#, "x".repeat(60));
    let wide = Arc::new(Keyspace { record_bytes_max: 100, ..keyspace() });
    let compute = |second: &str, quota| {
        let limits =
            Limits::across(vec![(wide.clone(), None), (Arc::new(keyspace()), quota)], vec![0, 1]);
        let program = Program::Writes(vec![patch("a", &long), patch("b", second)]);
        assert!(program.keys().iter().all(|(.., needs)| matches!(needs, Needs::Value)));
        program.compute(vec![value(3, "{}"); 2], START, &limits, &NoScripts).results
    };
    assert_eq!(compute(&long, None), aborted(1, Rejection::TooLarge { limit: 64, got: 69 }));
    let removal = format!(r#"{{"{}":null}}"#, "x".repeat(100));
    assert!(matches!(compute(&removal, None), Results::Committed(_)), "its text has no limit");
    let full = Failure::from(Invalid::Message { detail: "full".to_owned() });
    assert_eq!(compute("{}", Some(full.clone())), Results::Aborted(1, Cause::Refused(full)));
}

#[test]
fn the_results_of_patches_count_as_written_bytes() {
    let copies =
        ["b", "c", "d"].map(|name| format!(r#"{{"op":"copy","from":"/a","path":"/{name}"}}"#));
    let writes = (0..5).map(|key| patch(&key.to_string(), &format!("[{}]", copies.join(","))));
    let body = CellBody::Value(format!(r#"{{"a":"{}"}}"#, "x".repeat(250_000)).into());
    let limits = Limits::new(Keyspace { record_bytes_max: 1 << 20, ..keyspace() }, None);
    let cells = vec![Cell { body, ..missing() }; 5];
    let computed = Program::Writes(writes.collect()).compute(cells, START, &limits, &NoScripts);
    assert!(matches!(computed.results, Results::Aborted(4, Cause::Refused(_))));
    assert!(computed.cells.is_empty());
}

#[test]
fn an_invalid_patch_is_refused_before_any_lock() {
    let invalid = KeyWrite { value: "[1]".into(), ..patch("b", "{}") };
    let refusal = Program::Writes(vec![add("a"), invalid]).check().unwrap_err().to_string();
    assert!(refusal.starts_with("operation 1 of the transaction: operation 0 of"), "{refusal}");
}

#[test]
fn patches_and_their_outcomes_keep_their_encoding() {
    let decode = |line: &str| Bytes::from(hex::decode(line.replace(' ', "")).unwrap());
    let golden: Vec<_> = include_str!("patches.hex").lines().map(decode).collect();
    let keyspace = Keyspace { ttl: Some(Duration::from_secs(1)), ..keyspace() };
    let action = Action::from(&Patch::json("{}").unwrap().create()).within(&keyspace, b"k");
    let change = Change { condition: Precondition::Present, action };
    let program = Program::Writes(vec![KeyWrite::new("k".into(), change, "{}".into())]);
    assert_eq!(encode_payload(&program).unwrap(), golden[0]);

    let rejections = [
        Rejection::KeyMissing,
        Rejection::NotJson,
        Rejection::Siblings(2),
        Rejection::TooLarge { limit: 64, got: 65 },
        Rejection::TooDeep,
        Rejection::Malformed,
        Rejection::PathMissing(3),
        Rejection::NotANumber(3),
        Rejection::OutOfBounds(3),
        Rejection::Inexact(3),
    ];
    let stored: Vec<Results> =
        golden[1..].iter().map(|bytes| decode_payload(bytes).unwrap()).collect();
    assert_eq!(stored, rejections.map(|rejection| aborted(1, rejection)));
}
