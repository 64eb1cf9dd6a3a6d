//! A node's lifecycle: start, crash or stop, and restart on the surviving disk contents.
//!
//! Reports
//! - `I1/P1 a sound disk is refused`: No node reports an undamaged disk as corrupt.

use std::sync::Arc;
use std::time::Duration;

use atoll_node::server::node::{Node, StartError};
use atoll_node::store::meta::MetaError;
use atoll_prng::Prng;

use super::member::{DiskAge, DiskCopy, DiskHealth, Member, Stop};
use super::verdicts::LOOK;
use super::{Command, RESTART_AFTER, World};
use crate::disk::{Loss, SimDisk};
use crate::exec::{Death, Owner};
use crate::history::{Affected, Forgetting, LossKind};

/// Start attempts on a damaged disk before it is replaced. Retries rule out transient errors.
const ATTEMPTS_DAMAGED: u32 = 3;

/// Failed starts on an undamaged disk before a violation is reported. High, because injected I/O errors can last a while.
const ATTEMPTS_SOUND: u32 = 60;

/// Part of the exit message of a reinstalled founder that needs a restart under its new index.
const ADDED_AGAIN: &str = "added to the cluster again";

impl World {
    /// Starts every node within a second.
    pub fn boot_all(&mut self) {
        if self.plan.knobs.is_upgrading() {
            self.recorder.state().founding_version = Some(self.plan.knobs.founding_version());
            self.recorder.state().reversible = self.topology.node_indices().collect();
        }
        let spacing_us = (1_000_000 / self.nodes.len()).min(50_000);
        for number in 0..self.nodes.len() {
            self.boot_after(number, Duration::from_micros((spacing_us * number) as u64));
        }
        self.watch_verdicts();
        self.watch_work();
    }

    pub(super) fn boot_after(&mut self, number: usize, delay: Duration) {
        if let Some(member) = self.nodes.get_mut(number)
            && !member.boot_pending
        {
            member.boot_pending = true;
            self.later(delay, Command::Boot(number));
        }
    }

    pub(super) fn boot(&mut self, number: usize) {
        self.note_salvages();
        let Some(member) = self.nodes.get_mut(number) else { return };
        member.boot_pending = false;
        if member.life.is_some() || !member.is_there() {
            return;
        }
        if member.release != member.installed {
            let is_upgrade = member.installed > member.release;
            member.release = member.installed;
            self.recorder.reach(if is_upgrade { "node upgraded" } else { "node rolled back" });
        }
        let (owner, env) =
            self.exec.start_process_with(member.process, member.features(), self.plan.knobs.cores);
        let index = member.own.0;
        self.recorder.state().history.started.entry(index).or_insert(self.exec.now());
        self.note_outage(Affected::Node(index), LOOK);
        self.exec.notes().note("boot", [number as u64, owner.life, 0, 0], String::new);
        let started = self.exec.run_as(owner, || self.start_node(number, owner, &env));
        match started {
            Ok(Ok(node)) => self.on_started(number, (owner, node)),
            Ok(Err(error)) => self.on_failed_start(number, &error),
            Err(reason) => self.on_panicked_start(number, reason),
        }
    }

    /// Kills a node's process, and replaces its disk with a crash image.
    pub(super) fn kill(&mut self, number: usize, loss: Loss) {
        self.judge_speculation_of(number);
        self.note_incarnation(number);
        if let Some(member) = self.nodes.get(number) {
            self.note_outage(Affected::Dead(member.own.0), LOOK);
        }
        let Some(member) = self.nodes.get_mut(number) else { return };
        if member.is_up() {
            let (node, at) = (member.own.0, self.exec.now());
            self.recorder.state().history.deaths.push((node, at));
        }
        self.exec.notes().note("kill", [number as u64, 0, 0, 0], || format!("{loss:?}"));
        member.disk.halt();
        let life = member.life.take();
        if member.is_there() {
            member.stop = Stop::No;
        }
        self.recorder.set_engine(member.own.0, None);
        self.recorder.set_hints(member.own.0, None);
        self.recorder.set_clock(member.own.0, None);
        self.carrier.forget(member.process);
        self.exec.kill(member.process);
        self.net.forget(member.process);
        if let Err(reason) = self.exec.drop_remains(life) {
            self.recorder
                .find("panic", format!("node {number} panicked while it was dropped: {reason}"));
        }
        member.disk = member.disk.crash(loss);
        if loss == Loss::PowerLost && self.plan.knobs.periodic_ms.is_some() {
            // Record possible data loss, because `periodic` durability permits a power loss to discard unsynced writes.
            let (node, at) = (member.own.0, self.exec.now());
            let how = LossKind::Unnoticed;
            self.recorder.state().history.forgettings.push(Forgetting { node, at, how });
        }
        self.end_clones_of(number);
    }

    /// Begins a clean stop. `Command::Stopped` reports its completion.
    pub(crate) fn stop(&mut self, number: usize) {
        self.judge_speculation_of(number);
        self.note_incarnation(number);
        let Some(member) = self.nodes.get_mut(number) else { return };
        if member.stop != Stop::No {
            return;
        }
        let Some((owner, node)) = member.life.take() else { return };
        member.stop = Stop::UnderWay;
        let commands = Arc::clone(&self.commands);
        self.exec.spawn(
            owner,
            "stop",
            Box::pin(async move {
                let result = node.stop().await.map_err(|error| error.to_string());
                commands.lock().push_back(Command::Stopped { node: number, result });
            }),
        );
    }

    /// Records the current incarnation of every running node.
    pub fn note_incarnations(&self) {
        (0..self.nodes.len()).for_each(|number| self.note_incarnation(number));
    }

    /// Records a node's current incarnation. After a clean stop, a node resumes its previous incarnation once its peers confirm
    /// it.
    fn note_incarnation(&self, number: usize) {
        let Some((own, node)) = self
            .nodes
            .get(number)
            .and_then(|member| Some((member.own.0, &member.life.as_ref()?.1)))
        else {
            return;
        };
        let (now, mut state) = (node.replica().incarnation(), self.recorder.state());
        let lives = state.history.incarnations.entry(own).or_default();
        if lives.last() != Some(&now) {
            lives.push(now);
        }
    }

    pub(super) fn on_stopped(&mut self, number: usize, result: Result<(), String>) {
        let Some(member) = self.nodes.get(number) else { return };
        if member.stop == Stop::No {
            return; // The node was killed while it was stopping.
        }
        self.recorder.reach(if result.is_ok() { "clean stop" } else { "stop that failed" });
        self.kill(number, Loss::ProcessKilled);
        self.copy_stopped(number);
        self.boot_after(number, RESTART_AFTER);
    }

    pub(super) fn on_death(&mut self, death: &Death) {
        let Some(owner) = death.owner else {
            self.recorder.find("harness", death.reason.clone());
            return;
        };
        let is_damaged = self.nodes.iter().any(|m| m.process == owner.process && m.is_damaged());
        let is_panic =
            death.reason.contains("panicked") && !(is_damaged && is_of_redb(&death.reason));
        if self.bury_clone(owner.process, is_panic.then_some(&death.reason)) {
            return;
        }
        let found = self.nodes.iter().position(|member| member.process == owner.process);
        let Some(number) = found else {
            self.recorder.find("harness", format!("a client died: {}", death.reason));
            return;
        };
        let Some(member) = self.nodes.get(number) else { return };
        let is_halted = member.disk.is_halted();
        if is_panic && !is_halted {
            self.recorder.find("panic", format!("node {number}: {}", death.reason));
        } else if !is_halted {
            self.recorder.reach("node stopped itself");
        }
        // The page cache survives a process exit, but not a machine halt.
        let loss = if is_halted { Loss::PowerLost } else { Loss::ProcessKilled };
        self.kill(number, loss);
        if death.reason.contains(ADDED_AGAIN)
            && let Some(newest) = self.newest_topology()
        {
            self.recorder.reach("founder restarted as a new member");
            self.renumber(number, &newest);
        }
        self.boot_after(number, RESTART_AFTER);
    }

    /// Replaces a node's disk with an empty one.
    pub(super) fn replace_disk(&mut self, number: usize) {
        let label = format!("disk/n{number}/{}", self.exec.now().as_nanos());
        let prng = Prng::stream(self.plan.seed, &label);
        self.put_disk(number, SimDisk::new(prng, self.plan.knobs.disk_bytes), LossKind::Replaced);
    }

    /// Replaces a dead node's disk. `how` says whether peers can detect the loss, and is ignored if the old disk was damaged.
    pub(super) fn put_disk(&mut self, number: usize, disk: SimDisk, how: LossKind) {
        let at = self.exec.now();
        let Some(member) = self.nodes.get_mut(number) else { return };
        let node = member.own.0;
        let old = std::mem::replace(&mut member.disk, disk);
        member.old_disks = member.old_disks.rotate_left(7) ^ old.trace_hash();
        for (kind, count) in old.injected() {
            *self.injected.entry(kind.to_owned()).or_default() += count;
        }
        // Treat the loss as undetectable if the old disk was damaged, because it may already have lost data silently.
        let how = match member.health {
            DiskHealth::Sound => how,
            DiskHealth::Damaged => LossKind::Unnoticed,
        };
        member.health = DiskHealth::Sound;
        member.age = DiskAge::Latest;
        member.failed_starts = 0;
        member.copy = DiskCopy::None;
        self.recorder.state().history.forgettings.push(Forgetting { node, at, how });
    }

    fn on_started(&mut self, number: usize, life: (Owner, Node)) {
        let at = self.exec.now();
        let Some(member) = self.nodes.get_mut(number) else { return };
        member.life = Some(life);
        member.failed_starts = 0;
        member.age = DiskAge::Latest;
        if member.is_damaged() {
            // Record undetectable data loss, because any earlier data may be silently missing from a damaged disk.
            let node = member.own.0;
            let how = LossKind::Unnoticed;
            self.recorder.state().history.forgettings.push(Forgetting { node, at, how });
            self.recorder.reach("start on a damaged disk");
        } else if member.damaged_files == 0 {
            self.recorder.check_kept(member.own.0);
        }
        self.start_channel_clients(number);
    }

    fn on_failed_start(&mut self, number: usize, error: &StartError) {
        let Some(member) = self.nodes.get_mut(number) else { return };
        self.exec.notes().note("no start", [number as u64, 0, 0, 0], || error.to_string());
        member.failed_starts += 1;
        let (attempts, is_damaged) =
            (member.failed_starts, member.is_damaged() || member.damaged_files > 0);
        let is_halted = member.disk.is_halted();
        self.kill(number, if is_halted { Loss::PowerLost } else { Loss::ProcessKilled });
        if is_halted {
            self.recorder.reach("crash during start");
        } else if is_damaged && attempts >= ATTEMPTS_DAMAGED {
            self.recorder.reach("damaged disk replaced");
            self.replace_disk(number);
        } else if is_corrupt(error) && !is_damaged {
            self.recorder.find(
                "I1/P1 a sound disk is refused",
                format!("node {number} does not start: {error}"),
            );
            self.replace_disk(number);
        } else if attempts >= ATTEMPTS_SOUND {
            self.recorder.find("liveness", format!("node {number} does not start: {error}"));
            self.replace_disk(number);
        } else {
            self.recorder.reach("start refused for now");
        }
        self.boot_after(number, RESTART_AFTER);
    }

    fn on_panicked_start(&mut self, number: usize, reason: String) {
        let is_halted = self.nodes.get(number).is_some_and(|member| member.disk.is_halted());
        let is_damaged = self.nodes.get(number).is_some_and(Member::is_damaged);
        if is_damaged && is_of_redb(&reason) {
            self.recorder.reach("redb panicked on a damaged disk");
        } else if !is_halted {
            self.recorder.find("panic", format!("node {number} panicked as it started: {reason}"));
        }
        self.kill(number, if is_halted { Loss::PowerLost } else { Loss::ProcessKilled });
        if is_damaged {
            self.replace_disk(number);
        }
        self.boot_after(number, RESTART_AFTER);
    }
}

/// Whether a panic came from redb, which rejects some corrupt files by failing an assertion.
fn is_of_redb(reason: &str) -> bool {
    reason.contains("redb-")
}

/// Whether a start failed because of the disk's contents, rather than a transient I/O error.
fn is_corrupt(error: &StartError) -> bool {
    match error {
        StartError::Storage(error) => matches!(error, atoll_storage::Error::Corrupt { .. }),
        StartError::Meta(MetaError::Damaged { .. } | MetaError::OtherOwner { .. }) => true,
        StartError::Meta(MetaError::Database(error)) => matches!(error, redb::Error::Corrupted(_)),
        _ => false,
    }
}
