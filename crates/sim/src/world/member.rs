//! The state of a simulated node's process and disk.

use atoll_node::server::node::Node;
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::wire::Features;

use crate::disk::SimDisk;
use crate::exec::{Owner, ProcessId};
use crate::plan::Release;

/// Whether a clean stop is in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    No,
    UnderWay,
    /// The machine was removed permanently.
    ForGood,
}

/// Whether a disk may return corrupt data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DiskHealth {
    Sound,
    /// The disk was corrupted in a way that no crash can explain, and has not been replaced since.
    Damaged,
}

/// Whether a disk has all that its node ever wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DiskAge {
    Latest,
    /// The disk is an older copy, and no node has started on it yet.
    Older,
}

/// A copy of a node's disk.
pub(super) enum DiskCopy {
    /// No copy exists or is pending.
    None,
    /// A copy will be taken once the node has stopped.
    Awaited,
    /// The copy, ready to be restored.
    Taken(SimDisk),
}

/// A simulated node.
pub(super) struct Member {
    pub(super) process: ProcessId,
    pub(super) own: (NodeIndex, DcIndex),
    pub(super) disk: SimDisk,
    pub(super) life: Option<(Owner, Node)>,
    pub(super) stop: Stop,
    pub(super) health: DiskHealth,
    /// The number of damaged tables and value files at the last check.
    pub(super) damaged_files: usize,
    /// The tables that were in quarantine when the node last ran.
    pub(super) quarantined: Vec<String>,
    pub(super) age: DiskAge,
    /// Start attempts since the last one that succeeded.
    pub(super) failed_starts: u32,
    pub(super) boot_pending: bool,
    /// The combined trace hash of the node's replaced disks.
    pub(super) old_disks: u64,
    /// A copy of the node's disk, to be restored later.
    pub(super) copy: DiskCopy,
    /// The release that the node runs, or last ran.
    pub(super) release: Release,
    /// The release that the node will run after its next start.
    pub(super) installed: Release,
}

/// A second process with the identity of a node.
pub(super) struct ClonedNode {
    /// The index of the original node.
    pub(super) of: usize,
    pub(super) process: ProcessId,
    pub(super) disk: SimDisk,
    pub(super) life: Option<(Owner, Node)>,
}

impl Member {
    /// Creates a node that has not started yet.
    pub(super) fn new(process: ProcessId, own: (NodeIndex, DcIndex), disk: SimDisk) -> Self {
        Self {
            process,
            own,
            disk,
            life: None,
            stop: Stop::No,
            health: DiskHealth::Sound,
            damaged_files: 0,
            quarantined: Vec::new(),
            age: DiskAge::Latest,
            failed_starts: 0,
            boot_pending: false,
            old_disks: 0,
            copy: DiskCopy::None,
            release: Release::Current,
            installed: Release::Current,
        }
    }

    pub(super) fn features(&self) -> Features {
        self.release.cluster_version().features()
    }

    pub(super) fn is_up(&self) -> bool {
        self.life.is_some()
    }

    /// Whether the node still has a machine.
    pub(super) fn is_there(&self) -> bool {
        self.stop != Stop::ForGood
    }

    /// The damaged files that still exist or are in quarantine.
    pub(super) fn unrepaired_files(&self) -> Vec<String> {
        let mut files: Vec<String> = self.disk.damaged_tables();
        files.retain(|file| !self.quarantined.contains(file));
        files.extend_from_slice(&self.quarantined);
        files
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.health == DiskHealth::Damaged
    }
}
