//! Names for the faults, so that a scenario reads as a sentence.

use atoll_sim::plan::{DiskCalls, FaultKind};

/// The process dies. Its writes survive in the page cache.
pub(crate) fn kill(node: u16) -> FaultKind {
    FaultKind::Kill { node, power: false }
}

/// The machine loses power. Unsynced data is lost in whole or in part.
pub(crate) fn power_loss(node: u16) -> FaultKind {
    FaultKind::Kill { node, power: true }
}

/// An operator stops the node.
pub(crate) fn stop(node: u16) -> FaultKind {
    FaultKind::Stop { node }
}

/// The machine dies, and comes back with an empty disk.
pub(crate) fn wipe(node: u16) -> FaultKind {
    FaultKind::Wipe { node }
}

/// Stops the node and copies its disk. When the fault ends, the copy replaces the disk.
pub(crate) fn restore(node: u16) -> FaultKind {
    FaultKind::Restore { node, stopped: true }
}

/// The process is paused (SIGSTOP).
pub(crate) fn pause(node: u16) -> FaultKind {
    FaultKind::Pause { node }
}

/// Blocks traffic from `from` to `to`, but not the reverse direction.
pub(crate) fn cut(from: &[u16], to: &[u16]) -> FaultKind {
    FaultKind::Cut { from: from.to_vec(), to: to.to_vec() }
}

/// Every link drops frames and datagrams at the given rate.
pub(crate) fn loss(nodes: u16, loss_per_mille: u32) -> FaultKind {
    let all: Vec<u16> = (0..nodes).collect();
    FaultKind::Degrade {
        from: all.clone(),
        to: all,
        loss_per_mille,
        duplicate_per_mille: 0,
        jitter_ms: 0,
        bytes_per_second: 0,
    }
}

/// The disk has no room.
pub(crate) fn disk_full(node: u16) -> FaultKind {
    FaultKind::DiskFull { node }
}

/// Disk reads fail at the given rate.
pub(crate) fn failing_reads(node: u16, per_mille: u32) -> FaultKind {
    FaultKind::DiskErrors { node, calls: DiskCalls::Read, per_mille }
}

/// Bits of synced data flip.
pub(crate) fn bit_rot(node: u16, bits: u32) -> FaultKind {
    FaultKind::BitRot { node, bits }
}

/// Every disk job is delayed by up to `stall_ms`.
pub(crate) fn disk_stall(node: u16, stall_ms: u64) -> FaultKind {
    FaultKind::DiskStall { node, stall_ms }
}
