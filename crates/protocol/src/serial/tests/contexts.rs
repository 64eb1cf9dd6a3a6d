//! Contexts as conditions.

use super::*;
use crate::record::{Cell, CellBody, RoundId, Term};
use crate::version::Context;

const TOKEN: u64 = 7;

fn stored(cell: Cell) -> Record {
    let term = Term { time: Timestamp(1), incarnation: Incarnation(1) };
    let round = RoundId { term, counter: 1 };
    Record::proposing(round, cell, [round])
}

/// The condition of `context` after its way through a client.
fn condition(context: &Context) -> Precondition {
    condition_of(&Context::decode(&context.encode(), TOKEN).unwrap())
}

#[test]
fn a_context_requires_the_version_or_the_absence_that_was_read() {
    let (timestamp, expiry) = (Timestamp(5), WallTime::from_micros(100));
    let value = Cell { timestamp, expires_at: Some(expiry), body: CellBody::Value("v".into()) };
    let deletion = Cell { timestamp, expires_at: None, body: CellBody::Tombstone };
    let (before, after) = (WallTime::from_micros(99), WallTime::from_micros(101));
    let unchanged = Precondition::Version(Version(5));
    for (context, expected) in [
        (stored(value.clone()).serial_context(TOKEN, before), unchanged),
        (stored(value.clone()).context(TOKEN), unchanged),
        (context_of(TOKEN, &value), unchanged),
        (stored(value).serial_context(TOKEN, after), Precondition::Absent),
        (stored(deletion.clone()).serial_context(TOKEN, before), Precondition::Absent),
        (context_of(TOKEN, &deletion), Precondition::Absent),
        (empty().serial_context(TOKEN, before), Precondition::Absent),
        // As 0.1.4 returned it for a key that was never written.
        (Context::serial(TOKEN, Timestamp(0)), Precondition::Absent),
    ] {
        assert!(context.is_serial(), "{context:?}");
        assert_eq!(condition(&context), expected, "{context:?}");
    }
    assert_eq!(condition(&Context::new(TOKEN)), Precondition::Always);
}
