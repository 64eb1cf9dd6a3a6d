//! The fault injector (*nemesis*, as in Jepsen): starts and ends the plan's faults.

use std::time::Duration;

use super::member::{DiskHealth, Member, Stop};
use super::{Command, World};
use crate::disk::{Damage, DiskFaults, Loss, Space};
use crate::exec::{ProcessId, Suspension};
use crate::net::{Effect, FaultId, Impairment};
use crate::plan::{DiskCalls, FaultKind, Release};
use atoll_protocol::time::WallTime;

impl World {
    /// Schedules every fault of the plan, relative to now.
    pub fn schedule_faults(&self) {
        self.second_faults.began.set(Some(self.exec.now()));
        self.schedule_upgrades();
        for (number, fault) in self.plan.faults.iter().enumerate() {
            self.later(Duration::from_millis(fault.at_ms), Command::Begin(number));
        }
    }

    /// The longest that a job on a disk of this plan is stalled.
    pub fn longest_stall(&self) -> Duration {
        let mut longest_ms = 0;
        for fault in &self.plan.faults {
            if let FaultKind::DiskStall { stall_ms, .. } = fault.kind {
                longest_ms = longest_ms.max(stall_ms);
            }
        }
        Duration::from_millis(longest_ms)
    }

    /// Permanently ends all faults, replaces damaged disks, and starts all nodes that are down.
    pub fn heal(&mut self) {
        self.is_healing = true;
        self.net.heal();
        for number in 0..self.nodes.len() {
            if self.nodes.get(number).is_some_and(Member::is_damaged) {
                // Replace the corrupt disk, as an operator would.
                self.kill(number, Loss::PowerLost);
                self.replace_disk(number);
                self.recorder.reach("damaged disk replaced");
            }
        }
        for number in 0..self.nodes.len() {
            self.end_clones_of(number);
            let Some(member) = self.nodes.get(number) else { return };
            member.disk.set_faults(DiskFaults::default());
            member.disk.halt_after(u64::MAX);
            self.exec.resume(member.process);
            self.exec.set_slowness(member.process, 1);
            self.exec.set_stall(member.process, Duration::ZERO);
            if !member.is_up() && member.stop == Stop::No {
                self.boot_after(number, Duration::from_millis(100));
            }
        }
    }

    /// Power loss of every node at once; they start again by themselves, with the current release.
    pub fn kill_all(&mut self) {
        for number in 0..self.nodes.len() {
            self.install(number, Release::Current);
            self.kill(number, Loss::PowerLost);
            self.boot_after(number, Duration::from_millis(100));
        }
    }

    pub(super) fn begin(&mut self, number: usize) {
        let Some(fault) = self.plan.faults.get(number).cloned() else { return };
        if self.is_healing {
            return;
        }
        self.exec.notes().note("fault", [number as u64, 0, 0, 0], || format!("{:?}", fault.kind));
        self.note_fault(&fault);
        let lasting = Duration::from_millis(fault.for_ms);
        if self.begin_kind(number, &fault.kind, lasting) {
            self.later(lasting, Command::End(number));
        }
    }

    /// Injects a fault. Returns whether its end must be scheduled.
    fn begin_kind(&mut self, number: usize, kind: &FaultKind, lasting: Duration) -> bool {
        match kind {
            FaultKind::Kill { .. }
            | FaultKind::KillAtDiskCall { .. }
            | FaultKind::Stop { .. }
            | FaultKind::Wipe { .. }
            | FaultKind::LosePart { .. } => {
                self.begin_process_fault(kind, lasting);
                return false;
            }
            FaultKind::Restore { node, stopped: true } => self.stop_and_copy(usize::from(*node)),
            FaultKind::Restore { node, stopped: false } => self.take_copy(usize::from(*node)),
            FaultKind::Clone { node } => self.begin_clone(usize::from(*node)),
            // An administrator injects this fault (`run/churn.rs`).
            FaultKind::Churn { .. } => return false,
            FaultKind::Pause { node } => {
                self.with(*node, "pause", |world, process| world.exec.pause(process));
            }
            FaultKind::Suspend { node, frozen: false } => self.suspend(*node, Suspension::Timers),
            FaultKind::Suspend { node, .. } => self.suspend(*node, Suspension::TimersAndClocks),
            FaultKind::Slow { node, factor } => {
                self.with(*node, "slow processor", |world, process| {
                    world.exec.set_slowness(process, *factor);
                })
            }
            FaultKind::Cut { from, to } => {
                self.count("cut");
                self.trouble(number, from, to, Effect::Cut);
            }
            FaultKind::Degrade {
                from,
                to,
                loss_per_mille,
                duplicate_per_mille,
                jitter_ms,
                bytes_per_second,
            } => {
                self.count("degraded network");
                let effect = Effect::Degrade {
                    loss_per_mille: *loss_per_mille,
                    duplicate_per_mille: *duplicate_per_mille,
                    jitter: Duration::from_millis(*jitter_ms),
                    bytes_per_second: *bytes_per_second,
                };
                self.trouble(number, from, to, effect);
            }
            FaultKind::DiskErrors { .. }
            | FaultKind::DiskFull { .. }
            | FaultKind::DiskStall { .. }
            | FaultKind::BitRot { .. }
            | FaultKind::TableDamage { .. }
            | FaultKind::BadSector { .. }
            | FaultKind::Misdirect { .. } => self.begin_disk_fault(kind),
            FaultKind::DiskHang { node } => {
                self.with(*node, "disk hang", |world, process| {
                    world.exec.hang_disk(process, lasting)
                });
            }
            FaultKind::ClockJump { node, by_ms } => {
                self.jump_clock(*node, *by_ms);
                return false;
            }
        }
        true
    }

    fn suspend(&mut self, node: u16, suspension: Suspension) {
        self.with(node, "suspension", |world, process| world.exec.suspend(process, suspension));
    }

    /// Steps every machine's clock that is more than `skew_max` from the time of the fastest node to that time. Then waits
    /// until each node uses its system clock, because a node keeps its old time until its peers confirm a step.
    pub(crate) fn align_clocks(&mut self, skew_max: Duration) {
        let running = (0..).zip(&self.nodes).filter(|(_, member)| member.life.is_some());
        let running: Vec<_> =
            running.map(|(node, member): (u16, _)| (node, member.own.0)).collect();
        let times = running.iter().map(|(_, index)| self.recorder.wall(*index));
        let Some(latest) = times.max() else { return };
        let correction_ms = |world: &Self, node: u16, to: WallTime| {
            let machine = world.exec.wall(world.nodes.get(usize::from(node))?.process);
            let micros = to.as_micros().cast_signed() - machine.as_micros().cast_signed();
            (Duration::from_micros(micros.unsigned_abs()) > skew_max).then_some(micros / 1_000)
        };
        for &(node, _) in &running {
            if let Some(by_ms) = correction_ms(self, node, latest) {
                self.jump_clock(node, by_ms);
            }
        }
        self.run_until(self.exec.now().after(skew_max), |world| {
            running.iter().all(|&(node, index)| {
                correction_ms(world, node, world.recorder.wall(index)).is_none()
            })
        });
    }

    fn jump_clock(&mut self, node: u16, by_ms: i64) {
        let Some(index) = self.nodes.get(usize::from(node)).map(|member| member.own.0) else {
            return;
        };
        self.recorder.note_clock(index);
        self.with(node, "clock jump", |world, process| world.exec.jump_clock(process, by_ms));
        self.recorder.note_clock(index);
        self.note_clock_doubt(node);
    }

    fn begin_process_fault(&mut self, kind: &FaultKind, lasting: Duration) {
        let (node, what) = match kind {
            FaultKind::Kill { node, power: true } => (*node, "power loss"),
            FaultKind::Kill { node, power: false } => (*node, "kill"),
            FaultKind::KillAtDiskCall { node, calls } => {
                if let Some(member) = self.nodes.get(usize::from(*node)) {
                    member.disk.halt_after(u64::from(*calls));
                    self.halting.insert(usize::from(*node));
                }
                return;
            }
            FaultKind::Stop { node } => {
                self.count("clean stop");
                return self.stop(usize::from(*node));
            }
            FaultKind::Wipe { node } => (*node, "wipe"),
            FaultKind::LosePart { node, .. } => (*node, "part of a directory lost"),
            _ => return,
        };
        let number = usize::from(node);
        let Some(member) = self.nodes.get(number) else { return };
        if !member.is_up() && member.stop == Stop::No && what != "wipe" {
            return;
        }
        self.count(what);
        let loss = if what == "kill" { Loss::ProcessKilled } else { Loss::PowerLost };
        self.kill(number, loss);
        match kind {
            FaultKind::Wipe { .. } => self.replace_disk(number),
            FaultKind::LosePart { part, .. } => self.lose_part(number, *part),
            _ => {}
        }
        self.boot_after(number, lasting);
    }

    fn begin_disk_fault(&mut self, kind: &FaultKind) {
        match kind {
            FaultKind::DiskErrors { node, calls, per_mille } => {
                let mut faults = DiskFaults::default();
                let rate = match calls {
                    DiskCalls::Read => &mut faults.read_per_mille,
                    DiskCalls::Write => &mut faults.write_per_mille,
                    DiskCalls::Sync => &mut faults.sync_per_mille,
                    DiskCalls::SyncDir => &mut faults.sync_dir_per_mille,
                };
                *rate = *per_mille;
                self.on_disk(*node, |world, member| world.set_faults(member, faults));
            }
            FaultKind::DiskFull { node } => {
                // On even-numbered nodes, writes fail although the disk reports free space.
                let is_even = node.is_multiple_of(2);
                let space = if is_even { Space::FullBySurprise } else { Space::Full };
                let faults = DiskFaults { space, ..DiskFaults::default() };
                self.on_disk(*node, |world, member| world.set_faults(member, faults));
            }
            FaultKind::DiskStall { node, stall_ms } => {
                let stall = Duration::from_millis(*stall_ms);
                self.with(*node, "disk stall", |world, process| {
                    world.exec.set_stall(process, stall)
                });
            }
            FaultKind::BitRot { node, bits } => self.damage(*node, |disk| {
                disk.rot(*bits);
            }),
            FaultKind::TableDamage { node } => {
                self.damage_table(usize::from(*node), Damage::FlippedBit)
            }
            FaultKind::BadSector { node } => {
                self.damage_table(usize::from(*node), Damage::BadSector)
            }
            FaultKind::Misdirect { node } => {
                self.damage(*node, crate::disk::SimDisk::misdirect_next_write)
            }
            _ => {}
        }
    }

    pub(super) fn end(&mut self, number: usize) {
        let Some(fault) = self.plan.faults.get(number).cloned() else { return };
        self.exec.notes().note("fault over", [number as u64, 0, 0, 0], String::new);
        match fault.kind {
            FaultKind::Pause { node } | FaultKind::Suspend { node, .. } => {
                self.quietly(node, |world, process| world.exec.resume(process));
                self.forget_short_pause(node);
            }
            FaultKind::Slow { node, .. } => {
                self.quietly(node, |world, process| world.exec.set_slowness(process, 1))
            }
            FaultKind::DiskStall { node, .. } => {
                self.quietly(node, |world, process| world.exec.set_stall(process, Duration::ZERO));
            }
            FaultKind::Cut { .. } | FaultKind::Degrade { .. } => {
                self.net.clear(FaultId(number as u64))
            }
            FaultKind::DiskErrors { node, .. } | FaultKind::DiskFull { node } => {
                self.on_disk(node, |world, member| world.set_faults(member, DiskFaults::default()));
            }
            FaultKind::BadSector { node } if fault.for_ms > 0 => {
                self.nodes
                    .get(usize::from(node))
                    .into_iter()
                    .for_each(|member| member.disk.heal_sectors());
            }
            FaultKind::Restore { node, .. } => self.restore_copy(usize::from(node), number),
            FaultKind::Clone { node } => self.end_clones_of(usize::from(node)),
            _ => {}
        }
    }

    fn trouble(&self, number: usize, from: &[u16], to: &[u16], effect: Effect) {
        let processes =
            |nodes: &[u16]| nodes.iter().map(|node| ProcessId(usize::from(*node))).collect();
        let trouble = Impairment { from: processes(from), to: processes(to), effect };
        self.net.set(FaultId(number as u64), trouble);
    }

    fn with(&mut self, node: u16, what: &str, deed: impl FnOnce(&Self, ProcessId)) {
        self.count(what);
        self.quietly(node, deed);
    }

    fn quietly(&self, node: u16, deed: impl FnOnce(&Self, ProcessId)) {
        if let Some(member) = self.nodes.get(usize::from(node)) {
            deed(self, member.process);
        }
    }

    fn on_disk(&self, node: u16, deed: impl FnOnce(&Self, usize)) {
        deed(self, usize::from(node));
    }

    pub(crate) fn set_faults(&self, number: usize, faults: DiskFaults) {
        if let Some(member) = self.nodes.get(number) {
            member.disk.set_faults(faults);
        }
    }

    fn damage(&mut self, node: u16, deed: impl FnOnce(&crate::disk::SimDisk)) {
        if let Some(member) = self.nodes.get_mut(usize::from(node)) {
            deed(&member.disk);
            member.health = DiskHealth::Damaged;
        }
    }
}
