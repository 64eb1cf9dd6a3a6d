//! The values of a record as a client gets them.
//!
//! Invariant: a client that has not asked for types gets an error instead of a collection.

use atoll_protocol::record::{Cell, Record, ValueType};
use atoll_protocol::redis;
use atoll_protocol::time::WallTime;
use atoll_protocol::version::Dot;
use atoll_protocol::wire::{CellMeta, Failure};
use bytes::Bytes;
use smallvec::SmallVec;

use crate::store::replica::StoredKey;

/// The value format that a client accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueForm {
    /// The bytes of strings. Flags are left out.
    Bytes,
    /// Like `Bytes`, but for a backup, which must not lose flags.
    Plain,
    /// Tagged values.
    Tagged,
}

type Values = SmallVec<[(CellMeta, Bytes); 1]>;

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
    match form {
        ValueForm::Bytes => record
            .distinct_values(now)
            .into_iter()
            .filter_map(|(dot, cell)| convert(dot, cell))
            .collect(),
        ValueForm::Plain | ValueForm::Tagged => redis::portable(record, now)
            .iter()
            .filter_map(|(dot, cell)| convert(*dot, cell))
            .collect(),
    }
}

/// The metadata of a record's visible values, and their concatenated bytes.
pub(super) fn visible_cells(
    key: &StoredKey,
    record: &Record,
    now: WallTime,
    form: ValueForm,
) -> Result<(Vec<CellMeta>, Bytes), Failure> {
    let (cells, mut values): (Vec<_>, SmallVec<[Bytes; 1]>) =
        values(key, record, now, form)?.into_iter().unzip();
    // The common case: one value is passed on without a copy.
    Ok((
        cells,
        if values.len() > 1 { values.concat().into() } else { values.pop().unwrap_or_default() },
    ))
}
