//! What the next cell of a hash or set inherits from the merged siblings: the origins of unchanged fields, and expired fields.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::collection::{Collection, Run};
use super::fields::{MergedFields, layout_of};
use crate::limits::RECORD_BYTES_MAX_CEILING;
use crate::record::{ExpiredFields, FieldOrigins, INDEX_BYTES, ORIGIN_BYTES, Origin, ValueType};
use crate::time::WallTime;

/// How long new writes keep a copy of expired fields. A TTL renewal in another region restores these fields if the network
/// partition between the regions lasts no longer than this.
pub(super) const CARRY_TIME_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// The size limit for the most recently expired fields that a new cell keeps, including their origins. The cell must still fit in
/// one piece of a record (`record/pieces.rs`).
const LATEST_BYTES_MAX: usize = 2 * RECORD_BYTES_MAX_CEILING;

/// The size limit for the fields of all earlier expiries together. It bounds the cost of a key that expires and is created again
/// all the time.
const EARLIER_BYTES_MAX: usize = 64 << 10;

/// The origin index of a field that is written by the new cell itself.
const NEW_CELL: u32 = u32::MAX;

impl MergedFields {
    /// Determines which write set each field of `edited`, an edited copy of these fields. The fields in `written` are attributed
    /// to the new cell.
    pub(super) fn origins_after(
        &self,
        edited: &Collection,
        written: &BTreeSet<Bytes>,
    ) -> FieldOrigins {
        inherit(&self.origins, self.own, edited, written)
    }

    /// The expired fields that a write of `written` at `now` must keep a copy of, in case another region has extended their TTL.
    pub(super) fn expired_after(
        &self,
        value_type: ValueType,
        written: &BTreeSet<Bytes>,
        now: WallTime,
    ) -> Vec<ExpiredFields> {
        let latest = self.expires_at.filter(|at| *at <= now).map(|expired_at| ExpiredFields {
            value_type,
            expired_at,
            data: self.data.clone(),
            origins: shared(&self.origins),
        });
        let mut carried = Vec::new();
        let mut room = LATEST_BYTES_MAX;
        for fields in latest
            .iter()
            .chain(&self.expired)
            .filter(|fields| now < fields.expired_at.after(CARRY_TIME_MAX))
        {
            let Some(mut entries) = Collection::decode(layout_of(value_type), &fields.data) else {
                continue;
            };
            entries.remove(written.iter().filter_map(|name| entries.position(name)).collect());
            let origins = inherit(&fields.origins, self.own, &entries, &BTreeSet::new());
            let hidden: usize =
                origins.hidden.iter().map(|(field, value, _)| field.len() + value.len()).sum();
            let size = size_of::<ExpiredFields>()
                + entries.size()
                + origins.writes.len()
                + origins.indices.len()
                + hidden;
            if !entries.is_empty() && size <= room {
                room = if carried.is_empty() { EARLIER_BYTES_MAX } else { room - size };
                carried.push(ExpiredFields { data: entries.encode(), origins, ..*fields });
            }
        }
        carried
    }
}

/// Computes the field origins of `edited`: unchanged fields keep theirs from `old`, and the others originate in the new cell.
/// `own` identifies the cell that `old` belongs to.
fn inherit(
    old: &FieldOrigins,
    own: Option<Origin>,
    edited: &Collection,
    written: &BTreeSet<Bytes>,
) -> FieldOrigins {
    let mut writes = Vec::with_capacity(old.writes.len() + ORIGIN_BYTES);
    writes.extend_from_slice(&old.writes);
    let own_index = own.map_or(NEW_CELL, |own| FieldOrigins::push_write(&mut writes, own));
    let stored = old.indices.as_chunks::<INDEX_BYTES>().0;
    let mut indices = Vec::with_capacity(edited.len());
    let mut kept = 0;
    for run in edited.runs() {
        let Run::Stored(positions) = run else {
            indices.push(NEW_CELL.to_le_bytes());
            continue;
        };
        let end = indices.len() + positions.len();
        let listed =
            stored.get(positions.start..positions.end.min(stored.len())).unwrap_or_default();
        indices.extend(
            listed.iter().map(|index| u32::from_le_bytes(*index).min(own_index).to_le_bytes()),
        );
        indices.resize(end, own_index.to_le_bytes());
        kept += positions.len();
    }
    assert_eq!(indices.len(), edited.len(), "each field has an origin");
    let mut has_removed = kept == 0 || kept < edited.stored_count();
    for position in written.iter().filter_map(|name| edited.position(name)) {
        let index = indices.get_mut(position).expect("the lengths are equal");
        has_removed |= std::mem::replace(index, NEW_CELL.to_le_bytes()) != NEW_CELL.to_le_bytes();
    }
    let mut hidden = old.hidden.clone();
    hidden.retain(|(field, ..)| !written.contains(field) && edited.position(field).is_some());
    // Drop the origins that no field refers to. If fields were only added, only the previous cell's own origin can be unused.
    if has_removed {
        writes = drop_unused(&writes, &mut indices, &mut hidden);
    } else if !indices
        .iter()
        .fold(false, |any, index| any | (u32::from_le_bytes(*index) == own_index))
    {
        writes.truncate(old.writes.len());
    }
    FieldOrigins { writes: writes.into(), indices: indices.into_flattened().into(), hidden }
}

/// The same origins, with each write listed once. Repeated writes would count towards the size limits of expired fields.
fn shared(origins: &FieldOrigins) -> FieldOrigins {
    let mut known: BTreeMap<Origin, u32> = BTreeMap::new();
    let mut first_index = |index: u32| match origins.write(index) {
        Some(origin) => *known.entry(origin).or_insert(index),
        None => index,
    };
    let mut indices: Vec<[u8; INDEX_BYTES]> = (0..origins.indices.len() / INDEX_BYTES)
        .map(|position| first_index(origins.index(position)).to_le_bytes())
        .collect();
    let mut hidden = origins.hidden.clone();
    hidden.iter_mut().for_each(|(.., index)| *index = first_index(*index));
    let writes: Vec<u8> = drop_unused(&origins.writes, &mut indices, &mut hidden);
    FieldOrigins { writes: writes.into(), indices: indices.into_flattened().into(), hidden }
}

/// Returns the writes that are in use, and renumbers the indices.
fn drop_unused(
    writes: &[u8],
    indices: &mut [[u8; INDEX_BYTES]],
    hidden: &mut [(Bytes, Bytes, u32)],
) -> Vec<u8> {
    let writes = writes.as_chunks::<ORIGIN_BYTES>().0;
    let mut numbers = vec![NEW_CELL; writes.len()];
    let used = indices
        .iter()
        .map(|index| u32::from_le_bytes(*index))
        .chain(hidden.iter().map(|(.., index)| *index));
    used.for_each(|index| {
        if let Some(number) = numbers.get_mut(index as usize) {
            *number = 0;
        }
    });
    let mut kept = Vec::with_capacity(writes.len());
    for ((number, write), next) in
        numbers.iter_mut().zip(writes).filter(|(number, _)| **number == 0).zip(0..)
    {
        *number = next;
        kept.push(*write);
    }
    if kept.len() < writes.len() {
        let renumbered = |index: u32| numbers.get(index as usize).copied().unwrap_or(NEW_CELL);
        indices
            .iter_mut()
            .for_each(|index| *index = renumbered(u32::from_le_bytes(*index)).to_le_bytes());
        hidden.iter_mut().for_each(|(.., index)| *index = renumbered(*index));
    }
    debug_assert!(kept.len() <= indices.len() + hidden.len(), "each write has a field");
    kept.into_flattened()
}

#[cfg(test)]
mod tests {
    use super::super::collection::put_entry;
    use super::*;

    #[test]
    fn expired_fields_list_each_write_once() {
        let mut data: Vec<u8> = Vec::new();
        for name in ["a", "b", "c"] {
            put_entry(&mut data, ValueType::Hash, [name.as_bytes(); 2]);
        }
        let origins = FieldOrigins {
            writes: [1_u8, 1, 2].map(|byte| [byte; ORIGIN_BYTES]).concat().into(),
            indices: [0, 1, 2].map(u32::to_le_bytes).concat().into(),
            hidden: Vec::new(),
        };
        let now = WallTime::from_micros(1);
        let fields = MergedFields {
            data: data.into(),
            origins,
            expires_at: Some(now),
            ..MergedFields::default()
        };
        let carried = fields.expired_after(ValueType::Hash, &BTreeSet::new(), now).remove(0);
        let of_fields = |origins: &FieldOrigins| {
            [0, 1, 2].map(|position| origins.write(origins.index(position)))
        };
        assert_eq!(of_fields(&carried.origins), of_fields(&fields.origins));
        assert_eq!(carried.origins.writes.len(), 2 * ORIGIN_BYTES);
    }
}
