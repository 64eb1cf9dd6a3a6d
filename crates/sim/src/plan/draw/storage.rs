//! Disk faults. Those that lose data occur only within the fault budget.

use atoll_prng::Prng;

use crate::plan::{DirectoryPart, DiskCalls, Fault, FaultKind};

use super::scene::{Scene, skewed};

pub(super) fn wipe(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let node = scene.ailing(prng);
    let at_ms = scene.begin(prng);
    scene.fault(at_ms, skewed(prng, 50, 5_000), FaultKind::Wipe { node }).into_iter().collect()
}

/// Empties the disks of two nodes, or of the only one.
pub(super) fn wipe_two(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let others = scene.shuffled(prng).into_iter().filter(|node| Some(*node) != scene.ailing);
    scene
        .ailing
        .into_iter()
        .chain(others)
        .take(2)
        .filter_map(|node| {
            scene.fault(scene.begin(prng), skewed(prng, 50, 5_000), FaultKind::Wipe { node })
        })
        .collect()
}

pub(super) fn lose_part(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let node = scene.ailing(prng);
    let is_store = prng.per_mille(500);
    let part = if is_store { DirectoryPart::Store } else { DirectoryPart::Metadata };
    let at_ms = scene.begin(prng);
    scene
        .fault(at_ms, skewed(prng, 50, 5_000), FaultKind::LosePart { node, part })
        .into_iter()
        .collect()
}

/// Restores an old disk snapshot. Seconds stand in for days, because the workload writes, deletes and purges in between.
pub(super) fn restore(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let node = scene.ailing(prng);
    let kind = FaultKind::Restore { node, stopped: prng.per_mille(500) };
    let at_ms = scene.begin(prng);
    scene.fault(at_ms, prng.between(200, 8_000), kind).into_iter().collect()
}

/// Makes 1%, 10% or all of one kind of disk call fail on one node, for up to four seconds.
pub(super) fn disk_errors(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let node = scene.ailing(prng);
    let calls = match prng.weighted(&[3, 3, 3, 1]) {
        0 => DiskCalls::Read,
        1 => DiskCalls::Write,
        2 => DiskCalls::Sync,
        _ => DiskCalls::SyncDir,
    };
    let per_mille = match prng.weighted(&[4, 4, 1]) {
        0 => 10,
        1 => 100,
        _ => 1_000,
    };
    let at_ms = scene.begin(prng);
    let for_ms = skewed(prng, 20, 4_000);
    let kind = FaultKind::DiskErrors { node, calls, per_mille };
    scene.fault(at_ms, for_ms, kind).into_iter().collect()
}

pub(super) fn disk_full(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let kind = FaultKind::DiskFull { node: scene.node(prng) };
    let at_ms = scene.begin(prng);
    scene.fault(at_ms, skewed(prng, 100, 8_000), kind).into_iter().collect()
}

pub(super) fn disk_stall(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let stall_ms = skewed(prng, 10, 30_000);
    let kind = FaultKind::DiskStall { node: scene.node(prng), stall_ms };
    let at_ms = scene.begin(prng);
    scene.fault(at_ms, skewed(prng, 100, 8_000), kind).into_iter().collect()
}

pub(super) fn bit_rot(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let node = scene.ailing(prng);
    let bits = u32::try_from(skewed(prng, 1, 40)).unwrap_or(1);
    let at_ms = scene.begin(prng);
    scene.fault(at_ms, 0, FaultKind::BitRot { node, bits }).into_iter().collect()
}

pub(super) fn misdirect(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let node = scene.ailing(prng);
    let at_ms = scene.begin(prng);
    scene.fault(at_ms, 0, FaultKind::Misdirect { node }).into_iter().collect()
}

pub(super) fn table_damage(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    after_a_flush(scene, prng, FaultKind::TableDamage { node: scene.damaged })
}

pub(super) fn bad_sector(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    after_a_flush(scene, prng, FaultKind::BadSector { node: scene.damaged })
}

fn after_a_flush(scene: &Scene<'_>, prng: &mut Prng, kind: FaultKind) -> Vec<Fault> {
    // A node has no tables until its first flush.
    let at_ms = prng.between(scene.plan.safety_ms / 4, scene.plan.safety_ms - 1);
    scene.fault(at_ms, 0, kind).into_iter().collect()
}

pub(super) fn clone(scene: &Scene<'_>, prng: &mut Prng) -> Vec<Fault> {
    let kind = FaultKind::Clone { node: scene.node(prng) };
    let at_ms = prng.between(0, scene.plan.safety_ms / 2);
    scene.fault(at_ms, prng.between(1_000, 10_000), kind).into_iter().collect()
}
