//! The merge of hashes and sets, which are observed-remove maps.
//!
//! - Each field names the write that set it. It survives unless a sibling has seen that write and lacks the field.
//! - Of concurrent values of a field, the newest is shown and the others are kept.
//! - Expiry is not a removal. A write after it carries the expired fields along, and they are shown again if another sibling proves
//!   that the key was still alive when they expired.
//!
//! Source: Bieniusa et al., "An Optimized Conflict-free Replicated Set", 2012.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::{BufMut, Bytes};

use super::collection::{Collection, put_entry};
use super::hyperloglog;
use super::late::LateWrites;
use crate::collections::sort;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{
    Cell, ExpiredFields, FieldOrigins, INDEX_BYTES, Ledger, Lineage, ORIGIN_BYTES, Origin, Record,
    ValueType,
};
use crate::time::WallTime;
use crate::version::Dot;

/// The collection sizes, in values, at which each value may get its own copy of the ID of the write that set it (see
/// [`unshared`]). Smaller collections would save little replication traffic, and for larger ones the copies could exceed 1 MiB.
const UNSHARED_VALUES: RangeInclusive<usize> = 256..=32_768;

/// Write IDs are stored per value ([`unshared`]) only if each write set at most this many values on average. The copies then add
/// at most 16 bytes per value.
const UNSHARED_VALUES_PER_ORIGIN: usize = 3;

/// The siblings of one type, merged.
#[derive(Clone, Debug, Default)]
pub(super) struct MergedFields {
    /// The encoded collection. Empty if no field survives.
    pub(super) data: Bytes,
    pub(super) origins: FieldOrigins,
    /// The write that created this cell. Entries of `origins` that refer to the cell itself resolve to it.
    pub(super) own: Option<Origin>,
    /// The latest expiry of any sibling.
    pub(super) expires_at: Option<WallTime>,
    /// Fields that expired before the current fields were written, latest first.
    pub(super) expired: Vec<ExpiredFields>,
}

/// Fields of one sibling that have the same expiry.
struct Layer {
    sibling: usize,
    entries: Collection,
    origins: FieldOrigins,
    own: Origin,
    end: WallTime,
    is_carried: bool,
}

/// One value of one field.
#[derive(Clone, Copy)]
struct Version<'a> {
    entry: [&'a [u8]; 2],
    origin: Origin,
    layer: &'a Layer,
}

impl MergedFields {
    pub(super) fn new(record: &Record, value_type: ValueType) -> Self {
        assert!(matches!(value_type, ValueType::Hash | ValueType::Set), "only these are merged");
        let mut cells = Vec::new();
        let mut siblings = Vec::new();
        for (dot, cell) in record.cells() {
            let mut lineage = cell.body.lineage();
            cells.push(Self::of_cell(dot, cell, &mut lineage, value_type));
            siblings.push(lineage);
        }
        if cells.len() <= 1 {
            return cells.pop().unwrap_or_default();
        }
        let expiries =
            cells.iter().filter(|cell| !cell.data.is_empty()).map(|cell| cell.expires_at);
        let expires_at = expiries.max_by_key(|at| at.unwrap_or(WallTime::MAX)).flatten();
        let mut layers = layers_of(cells, value_type);
        sort::by_key(&mut layers, |layer| Reverse(layer.end));
        let alive_until = alive_until(&layers);

        let mut shown = Vec::new();
        let mut expired = BTreeMap::<WallTime, Vec<_>>::new();
        for version in surviving(&layers, &siblings) {
            match alive_until.get(usize::from(version.layer.is_carried)).copied().flatten() {
                Some(least) if version.layer.end >= least => shown.push(version),
                _ => expired.entry(version.layer.end).or_default().push(version),
            }
        }
        let (data, origins) = encode_current(value_type, &shown);
        Self { data, origins, own: None, expires_at, expired: encode_expired(value_type, expired) }
    }

    /// Merges the fields of merged `cells`. Their merged `ledger` tells when the key was created, so its lifetime need
    /// not be inferred. With `late` writes, the other fields have expired.
    pub(super) fn alive_in(
        ledger: &Ledger,
        late: Option<&LateWrites>,
        cells: impl IntoIterator<Item = Self>,
        siblings: &[Lineage],
        value_type: ValueType,
    ) -> Self {
        let layers: Vec<Layer> = layers_of(cells, value_type);
        let has_sketches = ledger.is_v2() && !value_type.is_collection();
        let survivors = surviving_copies(&layers, siblings, |version, copies| {
            let sketch: Option<Bytes> = has_sketches.then(|| united(version, copies)).flatten();
            // A sketch cannot be split, so an expired copy hides it only if that copy has all its elements.
            let grown: Option<&[u8]> = sketch.as_deref().filter(|_| !version.layer.is_carried);
            let carried = copies
                .iter()
                .filter(|version| {
                    version.layer.is_carried && grown.is_none_or(|all| all == version.entry[1])
                })
                .map(|version| version.layer.end);
            let ended: Option<WallTime> =
                Some(version.layer.end).filter(|at| *at <= ledger.created);
            let expiry = ended.or_else(|| carried.filter(|at| !ledger.revives(*at)).max());
            let holders = copies.iter().map(|copy| (copy.layer.sibling, copy.layer.end));
            let missed = late.filter(|late| !late.spares(version.origin, holders));
            (version, expiry.or(missed.map(|late| late.expiry)), sketch)
        });
        let (mut shown, mut expired) = (Vec::new(), BTreeMap::<WallTime, Vec<_>>::new());
        for (version, expiry, sketch) in &survivors {
            let [name, value] = version.entry;
            let version = Version { entry: [name, sketch.as_deref().unwrap_or(value)], ..*version };
            expiry.map_or(&mut shown, |at| expired.entry(at).or_default()).push(version);
        }
        let (data, origins) = encode_current(layout_of(value_type), &shown);
        let end: Option<WallTime> = shown.iter().map(|version| version.layer.end).max();
        let expires_at: Option<WallTime> = end.filter(|end| *end < WallTime::MAX);
        Self { data, origins, own: None, expires_at, expired: encode_expired(value_type, expired) }
    }

    /// When the last of the fields expires; `None` if there are none.
    pub(super) fn end(&self) -> Option<WallTime> {
        (!self.data.is_empty()).then(|| self.expires_at.unwrap_or(WallTime::MAX))
    }

    fn of_cell(dot: Dot, cell: &Cell, lineage: &mut Lineage, value_type: ValueType) -> Self {
        debug_assert!(!lineage.has_seen(dot), "a cell is made before its dot");
        let mut expired = std::mem::take(&mut lineage.history.expired);
        expired.retain(|fields| fields.value_type == value_type);
        let empty = Self { own: Some((cell.timestamp, dot)), expired, ..Self::default() };
        match cell.body.typed_value() {
            Some((stored_type, data)) if stored_type == value_type => Self {
                data: data.clone(),
                origins: std::mem::take(&mut lineage.fields),
                expires_at: cell.expires_at,
                ..empty
            },
            _ => empty,
        }
    }

    fn into_layers(self, sibling: usize, value_type: ValueType) -> impl Iterator<Item = Layer> {
        let Self { data, origins, own, expires_at, expired } = self;
        let current = ExpiredFields {
            value_type,
            expired_at: expires_at.unwrap_or(WallTime::MAX),
            data,
            origins,
        };
        [current].into_iter().chain(expired).enumerate().filter_map(move |(index, fields)| {
            let entries = Collection::decode(layout_of(value_type), &fields.data)
                .filter(|entries| !entries.is_empty())?;
            Some(Layer {
                sibling,
                entries,
                origins: fields.origins,
                own: own?,
                end: fields.expired_at,
                is_carried: index > 0,
            })
        })
    }
}

impl Layer {
    fn versions(&self) -> impl Iterator<Item = Version<'_>> {
        let shown = self
            .entries
            .iter()
            .enumerate()
            .map(|(position, entry)| (entry, self.origins.index(position)));
        let hidden =
            self.origins.hidden.iter().map(|(field, value, index)| ([&**field, &**value], *index));
        shown.chain(hidden).map(|(entry, index)| Version {
            entry,
            origin: self.origins.write(index).unwrap_or(self.own),
            layer: self,
        })
    }

    /// When the layer's oldest field was written.
    fn begin(&self) -> WallTime {
        WallTime::from_micros(
            self.versions().map(|version| version.origin.0).min().unwrap_or_default().0,
        )
    }
}

fn layers_of(cells: impl IntoIterator<Item = MergedFields>, value_type: ValueType) -> Vec<Layer> {
    let cells = cells.into_iter().enumerate();
    cells.flat_map(|(sibling, cell)| cell.into_layers(sibling, value_type)).collect()
}

/// Returns the earliest expiry that a layer can have and still belong to the key's latest lifetime: first for the siblings'
/// current fields, then for the expired fields that they carry along.
///
/// `layers` are sorted by descending expiry. A new lifetime begins where a layer expired before any of the later layers was
/// written. A replica that has purged an expired cell writes without having seen it, but that write is later than the purge
/// frontier, so it also begins a new lifetime.
fn alive_until(layers: &[Layer]) -> [Option<WallTime>; 2] {
    debug_assert!(layers.is_sorted_by_key(|layer| Reverse(layer.end)));
    let mut current = None;
    let mut carried = None;
    let mut earliest = WallTime::MAX;
    // A layer that was written after its own expiry shows a wrong clock, so its times cannot prove that the key had expired.
    let mut is_clock_wrong = false;
    for layer in layers {
        let overlaps = earliest < layer.end;
        if layer.is_carried && overlaps {
            carried = Some(layer.end);
        } else if !layer.is_carried
            && (overlaps
                || current.is_none()
                || is_clock_wrong
                || seeded_bug(Mutant::ExpiredHashRevived))
        {
            current = Some(layer.end);
        } else {
            continue;
        }
        let begin = layer.begin();
        is_clock_wrong |= begin >= layer.end;
        earliest = earliest.min(begin);
    }
    debug_assert!(current.is_some() || carried.is_none(), "expired fields alone are never shown");
    [current, carried]
}

/// The field values that no sibling has removed, sorted by field and then by write. If several siblings have a copy of one value,
/// the copy that expires last is returned.
fn surviving<'a>(layers: &'a [Layer], siblings: &[Lineage]) -> Vec<Version<'a>> {
    surviving_copies(layers, siblings, |version, _| version)
}

/// Like [`surviving`], but passes each value through `merge`, with all its copies.
fn surviving_copies<'a, T>(
    layers: &'a [Layer],
    siblings: &[Lineage],
    merge: impl Fn(Version<'a>, &[Version<'a>]) -> T,
) -> Vec<T> {
    let identity = |version: &Version<'a>| (version.entry[0], version.origin);
    let mut all: Vec<_> = layers.iter().flat_map(Layer::versions).collect();
    // Use the stable sort, because it merges the already sorted runs of the siblings in linear time.
    all.sort_by_key(identity);
    let survivor = |copies: &[Version<'a>]| {
        let version = *copies.iter().max_by_key(|copy| (copy.layer.end, !copy.layer.is_carried))?;
        let is_removed = siblings.iter().enumerate().any(|(sibling, lineage)| {
            copies.iter().all(|copy| copy.layer.sibling != sibling)
                && lineage.has_seen(version.origin.1)
        });
        (!is_removed || seeded_bug(Mutant::HashesUnited)).then(|| merge(version, copies))
    };
    all.chunk_by(|left, right| identity(left) == identity(right)).filter_map(survivor).collect()
}

/// The type of collection that holds the assigned values of a key's fields. Lists are never written in a merged keyspace.
pub(super) fn layout_of(value_type: ValueType) -> ValueType {
    match value_type {
        ValueType::String(_) => ValueType::Hash,
        ValueType::List => ValueType::Set,
        _ => value_type,
    }
}

/// The union of the `copies` of a tagged string, if it is a HyperLogLog to which siblings have added different elements.
fn united(version: Version<'_>, copies: &[Version<'_>]) -> Option<Bytes> {
    let untag = |version: &Version<'_>| ValueType::untag(&Bytes::copy_from_slice(version.entry[1]));
    let mut others = copies.iter().filter(|copy| copy.entry != version.entry).peekable();
    others.peek()?;
    let (value_type, sketch) = untag(&version)?;
    let union = hyperloglog::union(&sketch, others.filter_map(untag).map(|(_, bytes)| bytes))?;
    Some(value_type.tagged(&union))
}

fn encode_expired(
    value_type: ValueType,
    expired: BTreeMap<WallTime, Vec<Version<'_>>>,
) -> Vec<ExpiredFields> {
    let latest_first = expired.into_iter().rev().map(|(expired_at, versions)| {
        let (data, origins) = encode(layout_of(value_type), &versions);
        ExpiredFields { value_type, expired_at, data, origins }
    });
    latest_first.collect()
}

fn encode(value_type: ValueType, versions: &[Version<'_>]) -> (Bytes, FieldOrigins) {
    let mut data = Vec::new();
    let mut writes = Vec::new();
    let mut indices = Vec::new();
    let mut hidden = Vec::new();
    let mut known = BTreeMap::new();
    let mut index_of = |origin| {
        *known.entry(origin).or_insert_with(|| FieldOrigins::push_write(&mut writes, origin))
    };
    for (newest, older) in versions
        .chunk_by(|left, right| left.entry[0] == right.entry[0])
        .filter_map(<[_]>::split_last)
    {
        put_entry(&mut data, value_type, newest.entry);
        indices.put_u32_le(index_of(newest.origin));
        for version in older {
            debug_assert!(version.origin < newest.origin, "the newest is last");
            let [field, value] = version.entry.map(Bytes::copy_from_slice);
            hidden.push((field, value, index_of(version.origin)));
        }
    }
    (data.into(), FieldOrigins { writes: writes.into(), indices: indices.into(), hidden })
}

/// Like [`encode`], for fields that later writes will change.
fn encode_current(value_type: ValueType, versions: &[Version<'_>]) -> (Bytes, FieldOrigins) {
    let (data, origins) = encode(value_type, versions);
    let is_dense = UNSHARED_VALUES.contains(&versions.len())
        && versions.len() <= origins.writes.len() / ORIGIN_BYTES * UNSHARED_VALUES_PER_ORIGIN;
    (data, if is_dense { unshared(&origins) } else { origins })
}

/// Gives each value its own entry in the list of writes, so that the indices are simply consecutive. Shared entries are numbered
/// in field order, so one new write renumbers many of them. Those changes would make up most of the difference that is sent to
/// other datacenters.
fn unshared(shared: &FieldOrigins) -> FieldOrigins {
    let fields = shared.indices.len() / INDEX_BYTES;
    let mut writes: Vec<u8> = Vec::with_capacity((fields + shared.hidden.len()) * ORIGIN_BYTES);
    let mut copy = |index: u32| {
        let origin: Origin = shared.write(index).expect("a merge lists every origin");
        FieldOrigins::push_write(&mut writes, origin)
    };
    let indices: Vec<u8> =
        (0..fields).flat_map(|position| copy(shared.index(position)).to_le_bytes()).collect();
    let mut hidden = shared.hidden.clone();
    hidden.iter_mut().for_each(|(.., index)| *index = copy(*index));
    FieldOrigins { writes: writes.into(), indices: indices.into(), hidden }
}
