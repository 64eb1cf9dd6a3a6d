//! Second faults, aimed at work in progress that is too short for the plan's faults to hit by chance.
//!
//! Each is one of the plan's own faults, injected again, so that the plan's budget of lost data still holds.
//!
//! 1. In every plan, a fault that loses no data recurs when partitions become joint, and during the first bulk transfers.
//! 2. With `knobs.second_faults`, disk faults recur too, and during every kind of [`Work`].

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use atoll_prng::Prng;
use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Topology;

use super::{Command, World};
use crate::plan::{Fault, FaultKind};

/// The interval between checks. It equals the minimum time that a partition stays joint before its old owners are told to stop
/// serving it under the old topology.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The probability that a check injects a second fault into work in progress. Lasting work is then hit at a random stage.
const FAULT_PER_MILLE: u32 = 400;

/// The minimum time between two second faults during one kind of work.
const FAULT_INTERVAL_MIN: Duration = Duration::from_millis(1_500);

/// What a second fault is aimed at.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    Refill,
    Salvage,
    Move,
    Purge,
    VoterChange,
}

/// What has been observed and injected so far.
#[derive(Debug, Default)]
pub(super) struct SecondFaults {
    /// When the plan's faults began.
    pub(super) began: Cell<Option<MonoTime>>,
    /// The last epoch in which partitions became joint.
    joint: Option<Epoch>,
    /// The number of bulk transfers at the last second fault during one.
    transfers: u64,
    sweeps: u64,
    voters: Vec<NodeIndex>,
    injected: BTreeMap<Work, Vec<MonoTime>>,
}

impl World {
    /// Schedules the next check.
    pub(super) fn watch_work(&self) {
        self.later(CHECK_INTERVAL, Command::CheckWork);
    }

    /// Repeats some of the plan's faults if work is in progress.
    pub(super) fn inject_second_faults(&mut self) {
        self.watch_work();
        self.note_salvages();
        let Some(newest) = self.newest_topology() else {
            return;
        };
        // Applications must tolerate only one fault at a time.
        if !self.plan.knobs.applications {
            self.aim_at_moves(&newest);
        }
        if let Some(times) = self.plan.knobs.second_faults {
            for work in self.work_in_progress(&newest) {
                self.aim_at(work, times.into());
            }
        }
    }

    fn aim_at_moves(&mut self, newest: &Topology) {
        let transfers = self.recorder.times_reached("bulk transfer sent");
        if transfers >= (self.second_faults.transfers * 8).max(1) && newest.moves().len() > 0 {
            self.second_faults.transfers = transfers;
            self.repeat_fault(transfers, keeps_disks, "fault during a bulk transfer");
        }
        let joint = newest.moves().filter_map(|(_, change)| change.joint()).max();
        if let Some(Epoch(since)) = joint.filter(|_| joint > self.second_faults.joint) {
            self.second_faults.joint = joint;
            self.repeat_fault(since, keeps_disks, "fault while owners change");
        }
    }

    fn work_in_progress(&mut self, newest: &Topology) -> Vec<Work> {
        let mut running = self.nodes.iter().filter_map(|member| member.life.as_ref());
        let (sweeps, voters) = (self.recorder.sweeps(), newest.voters());
        let all = [
            (
                Work::Refill,
                running.any(|(_, node)| node.replica().standing() == ServingState::Filling),
            ),
            (Work::Salvage, !self.damaged_files().is_empty()),
            (Work::Move, newest.moves().len() > 0 || newest.factor_changes().next().is_some()),
            (Work::Purge, std::mem::replace(&mut self.second_faults.sweeps, sweeps) != sweeps),
            (
                Work::VoterChange,
                std::mem::replace(&mut self.second_faults.voters, voters.to_vec()) != voters,
            ),
        ];
        all.into_iter().filter_map(|(work, is_running)| is_running.then_some(work)).collect()
    }

    fn aim_at(&mut self, work: Work, times_max: usize) {
        let now = self.exec.now();
        let earlier = self.second_faults.injected.entry(work).or_default();
        // The label selects the random stream, so saved plans depend on it.
        let mut prng = Prng::stream(self.plan.seed, &format!("strike/{work:?}/{}", now.as_nanos()));
        let is_due = self.second_faults.began.get().is_some()
            && !self.is_healing
            && earlier.len() < times_max
            && earlier.last().is_none_or(|last| now.since(*last) >= FAULT_INTERVAL_MIN);
        if !is_due || !(work == Work::VoterChange || prng.per_mille(FAULT_PER_MILLE)) {
            return;
        }
        earlier.push(now);
        let situation = match work {
            Work::Refill => "second fault during a refill",
            Work::Salvage => "second fault during a salvage",
            Work::Move => "second fault during a move",
            Work::Purge => "second fault during a purge",
            Work::VoterChange => "second fault during a change of voters",
        };
        // Plans have far more network faults than disk faults, so the class is chosen first.
        let has_disk_faults = self.plan.faults.iter().any(|fault| harms_a_disk(&fault.kind));
        let class = if has_disk_faults && prng.per_mille(500) { harms_a_disk } else { keeps_disks };
        self.repeat_fault(prng.below(u32::MAX.into()), class, situation);
    }

    fn repeat_fault(&mut self, salt: u64, class: fn(&FaultKind) -> bool, situation: &str) {
        let elapsed = self.second_faults.began.get().map(|began| self.exec.now().since(began));
        let at_ms = u64::try_from(elapsed.unwrap_or_default().as_millis()).unwrap_or(0);
        // The checkers tell from the plan whether a peer must have noticed a restored disk, so that period stays as planned.
        let fits =
            |fault: &Fault| class(&fault.kind) && !self.plan.may_hide_rollback(at_ms, fault.for_ms);
        let fitting = self.plan.faults.iter().enumerate().filter(|(_, fault)| fits(fault));
        let fitting: Vec<_> = fitting.map(|(number, _)| number).collect();
        let chance = usize::try_from(self.plan.seed.wrapping_add(salt)).unwrap_or(0);
        if let Some(&number) = chance.checked_rem(fitting.len()).and_then(|at| fitting.get(at)) {
            self.recorder.reach(situation);
            self.begin(number);
        }
    }
}

/// Whether a fault may recur, and leaves all disks intact.
fn keeps_disks(kind: &FaultKind) -> bool {
    matches!(
        kind,
        FaultKind::Kill { .. }
            | FaultKind::Pause { .. }
            | FaultKind::Slow { .. }
            | FaultKind::Cut { .. }
            | FaultKind::Degrade { .. }
            | FaultKind::DiskStall { .. }
            | FaultKind::DiskHang { .. }
    )
}

/// Whether a fault may recur, and makes a disk fail or lose data.
fn harms_a_disk(kind: &FaultKind) -> bool {
    matches!(
        kind,
        FaultKind::Wipe { .. }
            | FaultKind::LosePart { .. }
            | FaultKind::TableDamage { .. }
            | FaultKind::BadSector { .. }
            | FaultKind::DiskErrors { .. }
            | FaultKind::DiskFull { .. }
            | FaultKind::KillAtDiskCall { .. }
    )
}
