//! Merge patches of records with siblings.

use super::*;
use crate::ids::Incarnation;
use crate::keyspace::Conflict;
use crate::record::{Cell, Record, ValueType};
use crate::time::WallTime;
use crate::version::{Context, Dot, Timestamp};

const NOW: WallTime = WallTime::from_micros(100);
const LATER: Option<WallTime> = Some(WallTime::from_micros(200));

type Write = (CellBody, Option<WallTime>);

/// Patches the record of these concurrent writes.
fn after(writes: &[Write], options: Options) -> Result<Write, Rejection> {
    let mut record = Record::empty(Conflict::Siblings);
    for (writer, (body, expires_at)) in (1..).zip(writes.iter().cloned()) {
        let dot = Dot { incarnation: Incarnation(writer), counter: 1 };
        let cell = Cell { timestamp: Timestamp(writer), expires_at, body };
        record.apply_put(dot, cell, &Context::new(0));
    }
    options.apply_to_siblings(br#"{"p":1}"#, &record, NOW)
}

#[test]
fn different_siblings_are_refused() {
    let writes = [(plain(r#"{"a":1}"#), None), (plain(r#"{"b":1}"#), None)];
    let result = after(&writes, limited(100));
    assert_eq!(result, Err(Rejection::Siblings(2)), "an acknowledged write is lost");
}

#[test]
fn equal_deleted_and_expired_siblings_leave_one_value() {
    let live = (plain(r#"{"a":1}"#), LATER);
    let expired = (plain(r#"{"b":1}"#), Some(WallTime::from_micros(50)));
    for other in [live.clone(), (CellBody::Tombstone, None), expired] {
        let result = after(&[live.clone(), other], limited(100));
        assert_eq!(result, Ok((plain(r#"{"a":1,"p":1}"#), LATER)));
    }
}

#[test]
fn only_a_new_key_gets_the_ttl_and_flags_stay() {
    let options = Options { ttl: Some(Duration::from_micros(100)), ..limited(100) };
    assert_eq!(after(&[], options), Err(Rejection::KeyMissing));
    let options = Options { create: true, ..options };
    assert_eq!(after(&[], options), Ok((plain(r#"{"p":1}"#), LATER)));

    let flagged = |text: &'static str| CellBody::of_type(ValueType::String(7), text.into());
    assert_eq!(after(&[(flagged("{}"), None)], options), Ok((flagged(r#"{"p":1}"#), None)));
    let hash = CellBody::of_type(ValueType::Hash, "{}".into());
    assert_eq!(after(&[(hash, None)], options), Err(Rejection::NotJson));
}
