//! Settings of the nodes of a run: mostly so small that a few hundred operations flush, compact and roll over.

use atoll_prng::Prng;

use super::features::{
    FULL_INDEXES, HINTS_ALONE, LARGE_CLUSTER, MANY_CORES, PERIODIC, SECOND_FAULTS, SKEWED_CLOCKS,
    TABLE_DAMAGE, TINY_DISKS,
};
use super::selection::Selection;
use crate::plan::{Audit, Healers, Knobs, Shape};

/// The maximum sync interval with `periodic` durability. Longer ones would differ only in how much a crash may lose.
const PERIODIC_MS_MAX: u64 = 200;

/// The maximum clock skew: ten minutes.
const SKEW_MS_MAX: u64 = 600_000;

/// The maximum clock drift. Real clocks drift by some tens of parts per million, and bad ones by hundreds.
const DRIFT_PPM_MAX: u64 = 1_000;

/// The size range of a tiny disk: large enough for a node to start, but a few hundred operations may fill it.
const TINY_DISK_BYTES: (u64, u64) = (4 << 20, 16 << 20);

/// The size range of a tiny cache. It holds only a few blocks and values, which forces constant eviction.
const CACHE_BYTES: (u64, u64) = (1 << 10, 16 << 10);

/// The cores of a large machine.
const CORES: u8 = 64;

/// The key index's room in each partition if it is to fill up: from none to a few keys.
const INDEX_BYTES_MAX: u64 = 400;

/// The largest memtable with which a run writes several tables. The purge index has the same size.
const SMALL_MEMTABLE_BYTES_MAX: u64 = 4 << 10;

/// How often faults recur during each kind of work.
const SECOND_FAULTS_MAX: u8 = 3;

pub(super) fn draw(prng: &mut Prng, shape: &Shape, chosen: &Selection) -> Knobs {
    let nodes = shape.nodes();
    let storage = draw_storage(prng, nodes);
    // Every number is drawn even if it is not used, so that one feature does not change the others.
    let mut between = |features: &[&str], low, high| {
        let drawn = prng.between(low, high);
        chosen.has_any(features).then_some(drawn)
    };
    let small_memtable = between(&[FULL_INDEXES, TABLE_DAMAGE], 1 << 10, SMALL_MEMTABLE_BYTES_MAX);
    let small_nodes_max = between(&[LARGE_CLUSTER], 2, u64::from(nodes.max(3) - 1));
    Knobs {
        periodic_ms: between(&[PERIODIC], 10, PERIODIC_MS_MAX),
        memtable_bytes: small_memtable.unwrap_or(storage.memtable_bytes),
        disk_bytes: between(&[TINY_DISKS], TINY_DISK_BYTES.0, TINY_DISK_BYTES.1)
            .unwrap_or(storage.disk_bytes),
        key_index_bytes: between(&[FULL_INDEXES], 0, INDEX_BYTES_MAX * u64::from(shape.partitions)),
        small_nodes_max: small_nodes_max.and_then(|nodes| nodes.try_into().ok()),
        cores: chosen.has(MANY_CORES).then_some(CORES),
        second_faults: chosen.has(SECOND_FAULTS).then_some(SECOND_FAULTS_MAX),
        healers: if chosen.has(HINTS_ALONE) { Healers::Hints } else { Healers::All },
        audit: Audit::On,
        drift_ppm: drifts(prng, nodes),
        skew_ms: skews(prng, nodes, chosen),
        ..storage
    }
}

fn draw_storage(prng: &mut Prng, nodes: u16) -> Knobs {
    let plain = Knobs::plain(nodes);
    let memtable_bytes = match prng.weighted(&[2, 6, 3]) {
        0 => plain.memtable_bytes,
        1 => prng.between(1 << 10, 8 << 10),
        _ => prng.between(8 << 10, 64 << 10),
    };
    let segment_bytes = match prng.weighted(&[2, 5, 3]) {
        0 => plain.segment_bytes,
        1 => memtable_bytes.saturating_mul(2).min(128 << 10),
        _ => prng.between(1 << 10, 16 << 10),
    };
    let drawn = Knobs {
        memtable_bytes,
        segment_bytes,
        block_bytes: 128 << prng.below(6),
        table_bytes: if prng.per_mille(200) {
            plain.table_bytes
        } else {
            prng.between(2 << 10, 32 << 10)
        },
        level_bytes: if prng.per_mille(200) {
            plain.level_bytes
        } else {
            prng.between(8 << 10, 128 << 10)
        },
        l0_trigger: prng.between(1, 8),
        separation_bytes: separation_bytes(prng, plain.separation_bytes),
        cache_bytes: match prng.weighted(&[3, 3, 4]) {
            0 => 0,
            1 => prng.between(CACHE_BYTES.0, CACHE_BYTES.1),
            _ => plain.cache_bytes,
        },
        ..Knobs::plain(nodes)
    };
    if drawn.separation_bytes < plain.separation_bytes { narrow(drawn, prng) } else { drawn }
}

/// Usually shrinks tables and levels, so that tables of mostly value pointers still fill levels, with several tables in each.
fn narrow(drawn: Knobs, prng: &mut Prng) -> Knobs {
    let table_bytes = prng.between(128, 1 << 10);
    let level_bytes = prng.between(512, 4 << 10);
    if prng.per_mille(600) { Knobs { table_bytes, level_bytes, ..drawn } } else { drawn }
}

/// Draws the size threshold for storing values in value files. An empty record takes about 60 bytes, so 1 separates everything,
/// 24 everything but markers, 100 only records with longer values, and the default (`plain`) only a few records.
fn separation_bytes(prng: &mut Prng, plain: u64) -> u64 {
    match prng.weighted(&[3, 2, 3, 2]) {
        0 => 1,
        1 => 24,
        2 => 100,
        _ => plain,
    }
}

fn skews(prng: &mut Prng, nodes: u16, chosen: &Selection) -> Vec<i64> {
    let most = if chosen.has(SKEWED_CLOCKS) { SKEW_MS_MAX } else { 50 * prng.below(2) };
    (0..nodes).map(|_| either_sign(prng, most)).collect()
}

fn drifts(prng: &mut Prng, nodes: u16) -> Vec<i32> {
    let most = if prng.per_mille(400) { DRIFT_PPM_MAX } else { 0 };
    (0..nodes).map(|_| i32::try_from(either_sign(prng, most)).unwrap_or(0)).collect()
}

/// Draws a number in `-most..=most`.
pub(super) fn either_sign(prng: &mut Prng, most: u64) -> i64 {
    let size = i64::try_from(prng.between(0, most)).unwrap_or(0);
    if prng.per_mille(500) { -size } else { size }
}
