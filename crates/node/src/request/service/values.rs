//! The values of a record as a client gets them.
//!
//! Invariants
//! - A client that has not asked for types gets an error instead of a collection.
//! - A mergeable record has at most one value, which is computed from all its siblings.

use atoll_protocol::record::{Cell, PIECE_BYTES_MAX, Record, ValueType};
use atoll_protocol::time::WallTime;
use atoll_protocol::types;
use atoll_protocol::types::Part;
use atoll_protocol::version::Dot;
use atoll_protocol::wire::{CellMeta, Failure};
use bytes::Bytes;
use smallvec::SmallVec;

use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::StoredKey;

/// The value format that a client accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueForm {
    /// Only the bytes of string values, without their flags.
    Bytes,
    /// Like `Bytes`, but for a backup, which must not lose flags.
    Plain,
    /// Values of any type, each tagged with its type.
    Tagged,
}

type Values = SmallVec<(CellMeta, Bytes), 1>;

/// The visible values of a record.
pub(super) fn values(
    key: &StoredKey,
    record: &Record,
    now: WallTime,
    form: ValueForm,
) -> Result<Values, Failure> {
    let convert = |dot: Dot, cell: &Cell| {
        let bytes = match (form, cell.body.typed_value()?) {
            (ValueForm::Tagged, (value_type, data)) => value_type.tagged(data),
            (ValueForm::Bytes, (ValueType::String(_), data)) | (_, (ValueType::PLAIN, data)) => {
                data.clone()
            }
            (_, (value_type, _)) => {
                return Some(Err(Failure::typed_value(&key.user_key(), value_type)));
            }
        };
        let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        Some(Ok((
            CellMeta { length, dot, timestamp: cell.timestamp, expires_at: cell.expires_at },
            bytes,
        )))
    };
    let is_merged = record.is_mergeable() && !seeded_bug(Mutant::SiblingSumsShown);
    if form == ValueForm::Bytes && !is_merged {
        let siblings = record.distinct_values(now).into_iter();
        return siblings.filter_map(|(dot, cell)| convert(dot, cell)).collect();
    }
    types::portable(record, now).iter().filter_map(|(dot, cell)| convert(*dot, cell)).collect()
}

/// Whether a get or scan returns only the siblings that fit in one reply. A mergeable record is never split, because a part of its
/// siblings would give a wrong sum.
pub(super) fn is_sent_in_pieces(record: &Record) -> bool {
    record.encoded_len() > PIECE_BYTES_MAX && !record.is_mergeable()
}

/// The metadata of a record's visible values, and their concatenated bytes.
pub(super) fn visible_cells(
    key: &StoredKey,
    record: &Record,
    now: WallTime,
    form: ValueForm,
) -> Result<(Vec<CellMeta>, Bytes), Failure> {
    let (cells, mut values): (Vec<_>, SmallVec<Bytes, 1>) =
        values(key, record, now, form)?.into_iter().unzip();
    // The common case: one value is passed on without a copy.
    Ok((
        cells,
        if values.len() > 1 { values.concat().into() } else { values.pop().unwrap_or_default() },
    ))
}

/// Like [`visible_cells`], for a lookup: `part` of the collection as a tagged list, or no value if that is empty.
pub(super) fn visible_part(
    record: &Record,
    now: WallTime,
    part: &Part,
) -> Result<(Vec<CellMeta>, Bytes), Failure> {
    // Only strings have siblings here, and they have no parts.
    if let Some((dot, cell)) = types::portable(record, now).pop()
        && let Some((value_type, data)) = cell.body.typed_value()
        && let Some(list) =
            types::encode_collection(ValueType::List, part.select(value_type, data.clone())?)
    {
        let bytes: Bytes = ValueType::List.tagged(&list);
        let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        let meta = CellMeta { length, dot, timestamp: cell.timestamp, expires_at: cell.expires_at };
        return Ok((vec![meta], bytes));
    }
    Ok((Vec::new(), Bytes::new()))
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::{Incarnation, KeyspaceId};
    use atoll_protocol::keyspace::Conflict;
    use atoll_protocol::redis::{NoScripts, Operation, Step};
    use atoll_protocol::topology::IfAbsent;
    use atoll_protocol::types::{Kind, Round, Rules, Update};
    use atoll_protocol::version::Timestamp;

    use super::*;

    const RULES: Rules = Rules {
        kind: Kind::Merged,
        if_absent: IfAbsent::Refuse,
        bytes_max: 1_000,
        default_ttl: None,
    };

    /// Runs each of `commands` on its own copy of `base`, and joins the copies.
    fn concurrently(base: &Record, commands: &[&'static str]) -> Record {
        let mut joined: Record = base.clone();
        for command in commands {
            let time = joined.timestamp_max().0 + 1;
            let step = Step::Command(command.split(' ').map(Bytes::from).collect());
            let mut round = Round::new(base, RULES, WallTime::from_micros(time), Timestamp(0));
            round.run(&[Operation::Single(step)], RULES, &NoScripts);
            let context = round.context(0);
            let Update::Put(body, expires_at) = round.finish() else {
                panic!("`{command}` writes nothing");
            };
            let dot = Dot { incarnation: Incarnation(time), counter: 1 };
            let mut copy: Record = base.clone();
            copy.apply_put(dot, Cell { timestamp: Timestamp(time), expires_at, body }, &context);
            joined.join(&copy);
        }
        joined
    }

    fn read(record: &Record, seconds: u64, form: ValueForm) -> Result<Values, Failure> {
        let now = WallTime::from_micros(seconds * 1_000_000);
        values(&StoredKey::new(KeyspaceId(1), b"k"), record, now, form)
    }

    #[test]
    fn concurrent_writes_have_one_value_in_every_form() {
        let base: Record = concurrently(&Record::empty(Conflict::Siblings), &["incrby k 10"]);
        for (commands, expected) in [
            (["incrby k 5", "incrby k 5"], "20"),
            (["incrby k 3", "del k"], "3"),
            (["set k 100", "incrby k 3"], "103"),
            (["set k older", "set k newer"], "newer"),
        ] {
            let record: Record = concurrently(&base, &commands);
            let plain = Bytes::from(expected);
            for (form, bytes) in [
                (ValueForm::Tagged, ValueType::PLAIN.tagged(&plain)),
                (ValueForm::Bytes, plain.clone()),
                (ValueForm::Plain, plain.clone()),
            ] {
                let found = read(&record, 1, form).unwrap().into_iter().map(|(_, value)| value);
                assert_eq!(found.collect::<Vec<_>>(), [bytes], "{commands:?}");
            }
        }
    }

    #[test]
    fn an_expiry_also_hides_a_concurrent_addition() {
        let base: Record = concurrently(&Record::empty(Conflict::Siblings), &["incr k"]);
        let record: Record = concurrently(&base, &["expire k 60", "incr k"]);
        for form in [ValueForm::Bytes, ValueForm::Plain, ValueForm::Tagged] {
            // Feeds and backups read at time zero, and leave expiry to their consumers.
            let saved: Values = read(&record, 0, form).unwrap();
            assert!(matches!(&saved[..], [(cell, _)] if cell.expires_at.is_some()));
            assert!(read(&record, 61, form).unwrap().is_empty());
        }
    }

    #[test]
    fn only_the_merged_type_decides_whether_a_plain_read_fails() {
        let empty = Record::empty(Conflict::Siblings);
        let string: Record = concurrently(&empty, &["hset k field 1", "set k text"]);
        assert_eq!(read(&string, 1, ValueForm::Bytes).unwrap()[0].1, "text");
        let hash: Record = concurrently(&empty, &["set k text", "hset k field 1"]);
        assert!(read(&hash, 1, ValueForm::Bytes).unwrap_err().is_typed_value());
    }
}
