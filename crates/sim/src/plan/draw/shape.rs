//! The cluster of a run. Small ones are likelier: they run faster, and most bugs need three nodes.

use atoll_prng::Prng;

use super::features::{
    BACKUPS, ELASTIC, EMPTIED_FOUNDER, LARGE_DC, LOST_DC, LOST_MACHINES, LOST_NODE, MOVES, SICK,
    THREE_REGIONS,
};
use super::selection::Selection;
use crate::plan::{DcShape, Shape, Tier};

/// Clusters to choose from.
#[derive(Clone, Copy, Debug)]
enum Layout {
    /// One datacenter of three nodes, each key on all of them.
    Three,
    Single,
    Pair,
    /// One datacenter of three to five nodes.
    OneDc,
    TwoDcs,
    ThreeDcs,
    /// Up to three datacenters of up to five nodes.
    Anything,
}

const LAYOUTS: [Layout; 7] = [
    Layout::Three,
    Layout::Single,
    Layout::Pair,
    Layout::OneDc,
    Layout::TwoDcs,
    Layout::ThreeDcs,
    Layout::Anything,
];

/// The weights of [`LAYOUTS`] on the message tier.
const MESSAGES: [u32; 7] = [35, 7, 7, 15, 18, 14, 4];

/// The weights of [`LAYOUTS`] on the QUIC tier. Encryption is expensive, so nearly all clusters have at most three nodes.
const QUIC: [u32; 7] = [40, 15, 20, 2, 12, 11, 0];

/// The maximum round-trip time in plans with many partitions. Moves, and the scans of older releases, need round trips for each
/// partition, and must still end within the time limits of a run.
const MANY_PARTITIONS_RTT_MS_MAX: u64 = 10;

/// Draws a cluster. Some features prescribe it.
pub(super) fn draw(prng: &mut Prng, tier: Tier, chosen: &Selection) -> Shape {
    let mut shape = draw_any(prng, tier);
    let racked = |nodes| DcShape { nodes, racks: 3, replication_factor: 3 };
    if chosen.has(SICK) {
        let nodes = if prng.per_mille(300) { 4 } else { 3 };
        shape.dcs = vec![racked(nodes); 1 + prng.weighted(&[7, 2, 1])];
        shape.rtt_ms = prng.between(10, 80);
    }
    if chosen.has(THREE_REGIONS) {
        shape.dcs = vec![racked(3); 3];
    } else if chosen.has(LARGE_DC) {
        shape.dcs = vec![racked(9)];
    } else if chosen.has(EMPTIED_FOUNDER) {
        shape.dcs = vec![DcShape { nodes: 1, racks: 1, replication_factor: 1 }];
    }
    shape
}

/// Raises the number of partitions; less so if data moves or is copied.
pub(super) fn add_partitions(shape: &mut Shape, prng: &mut Prng, chosen: &Selection) {
    let copies_data = chosen.has_any(&[
        MOVES,
        ELASTIC,
        LOST_MACHINES,
        LOST_NODE,
        LOST_DC,
        EMPTIED_FOUNDER,
        BACKUPS,
    ]);
    shape.partitions = 256 << prng.below(if copies_data { 3 } else { 5 });
    shape.rtt_ms = shape.rtt_ms.min(MANY_PARTITIONS_RTT_MS_MAX);
}

fn draw_any(prng: &mut Prng, tier: Tier) -> Shape {
    let (weights, nodes_max) = match tier {
        Tier::Messages => (MESSAGES, 4),
        Tier::Quic => (QUIC, 1),
    };
    let layout = LAYOUTS.get(prng.weighted(&weights)).copied().unwrap_or(Layout::Three);
    let mut dcs = |count: u64, least: u64, most: u64| -> Vec<DcShape> {
        (0..count).map(|_| dc(prng, least, most)).collect()
    };
    let dcs = match layout {
        Layout::Three => vec![DcShape { nodes: 3, racks: 1, replication_factor: 3 }],
        Layout::Single => dcs(1, 1, 1),
        Layout::Pair => dcs(1, 2, 2),
        Layout::OneDc => dcs(1, 3, 5),
        Layout::TwoDcs => dcs(2, 1, nodes_max),
        Layout::ThreeDcs => dcs(3, 1, nodes_max.min(3)),
        Layout::Anything => {
            let count = prng.between(1, 3);
            (0..count).map(|_| dc(prng, 1, 5)).collect()
        }
    };
    let rtt_ms = prng.between(1, 40) << prng.below(4);
    Shape { dcs, rtt_ms, partitions: 8 << prng.below(4) }
}

/// A datacenter of `least` to `most` nodes. Three replicas are likelier, and so is one rack.
fn dc(prng: &mut Prng, least: u64, most: u64) -> DcShape {
    let nodes = prng.between(least, most);
    let replicas_max = nodes.min(3);
    let replicas = if prng.per_mille(600) { replicas_max } else { prng.between(1, replicas_max) };
    let racks = if prng.per_mille(600) { 1 } else { prng.between(1, nodes) };
    DcShape {
        nodes: u16::try_from(nodes).unwrap_or(1),
        racks: u16::try_from(racks).unwrap_or(1),
        replication_factor: u8::try_from(replicas).unwrap_or(1),
    }
}
