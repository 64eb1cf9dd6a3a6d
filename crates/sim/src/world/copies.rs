//! Faults of data directories: partial loss, restore from an older copy, and cloning.
//!
//! 1. The disk is copied either as a snapshot of a running node, or after a clean stop.
//! 2. The copy replaces the disk when the fault ends, so the node loses the writes acknowledged in between.
//! 3. A cloned node is a second process on a copy, at another address, with the same certificate. No client knows its address.
//!    It is killed with the original node, because it would otherwise act as that node's replacement.

use atoll_node::runtime::env::Env;
use atoll_node::server::node::{Node, StartError};
use atoll_prng::Prng;

use super::member::{ClonedNode, DiskAge, DiskCopy, Member, Stop};
use super::{RESTART_AFTER, World, shape};
use crate::disk::{Loss, SimDisk};
use crate::exec::{ClockSetting, Owner, ProcessId};
use crate::history::{Forgetting, LossKind};
use crate::plan::DirectoryPart;

/// Whether a file of a data directory is the metadata.
fn is_metadata(name: &str) -> bool {
    name.starts_with("meta.redb")
}

impl World {
    /// Deletes the store or the metadata of a node that is down.
    pub(super) fn lose_part(&mut self, number: usize, part: DirectoryPart) {
        let at = self.exec.now();
        let Some(member) = self.nodes.get(number) else { return };
        member.disk.lose_files(|name| match part {
            DirectoryPart::Store => !is_metadata(name),
            DirectoryPart::Metadata => is_metadata(name),
        });
        let forgetting = Forgetting { node: member.own.0, at, how: LossKind::Replaced };
        self.recorder.state().history.forgettings.push(forgetting);
    }

    /// Stops a node, and takes a copy of its disk then.
    pub(super) fn stop_and_copy(&mut self, number: usize) {
        if !self.nodes.get(number).is_some_and(Member::is_up) {
            return self.take_copy(number);
        }
        self.stop(number);
        if let Some(member) = self.nodes.get_mut(number) {
            member.copy = DiskCopy::Awaited;
        }
    }

    /// Takes the pending disk copy, if any, after a clean stop.
    pub(super) fn copy_stopped(&mut self, number: usize) {
        if self.nodes.get(number).is_some_and(|node| matches!(node.copy, DiskCopy::Awaited)) {
            self.take_copy(number);
        }
    }

    /// Takes a copy of a node's disk as it is, as a snapshot would.
    pub(super) fn take_copy(&mut self, number: usize) {
        let prng = self.prng_at(&format!("copy/n{number}"));
        if let Some(member) = self.nodes.get_mut(number) {
            member.copy = DiskCopy::Taken(member.disk.copy(prng));
        }
    }

    /// Kills a node and restarts it on the copy of its disk. `fault` is the fault's index in the plan.
    pub(super) fn restore_copy(&mut self, number: usize, fault: usize) {
        let Some(member) = self.nodes.get_mut(number) else { return };
        // Do not restore the copy over a damaged disk, which will be replaced by an empty one later.
        if member.is_damaged() {
            return;
        }
        let DiskCopy::Taken(disk) = std::mem::replace(&mut member.copy, DiskCopy::None) else {
            return;
        };
        self.count("older copy restored");
        self.kill(number, Loss::ProcessKilled);
        let is_noticed = self.plan.has_witness(fault);
        let how = if is_noticed { LossKind::Replaced } else { LossKind::Unnoticed };
        self.put_copy(number, disk, how);
        self.boot_after(number, RESTART_AFTER);
    }

    /// Takes a snapshot of every disk.
    pub(crate) fn snapshot_all(&mut self) {
        (0..self.nodes.len()).for_each(|number| self.take_copy(number));
    }

    /// Restarts every node, and copies its disk while it is stopped.
    pub(crate) fn stop_and_copy_all(&mut self) {
        (0..self.nodes.len()).for_each(|number| self.stop_and_copy(number));
    }

    /// Kills and restarts every process, without a power loss.
    pub(crate) fn crash_all(&mut self) {
        for number in 0..self.nodes.len() {
            self.kill(number, Loss::ProcessKilled);
            self.boot_after(number, RESTART_AFTER);
        }
    }

    /// Restarts the whole cluster on the copies of its disks.
    pub(crate) fn roll_back_all(&mut self) {
        self.count("cluster rolled back");
        self.crash_all();
        (0..self.nodes.len()).for_each(|number| self.roll_back_disk(number));
    }

    /// Replaces the disk of a node that is down with its copy.
    pub(crate) fn roll_back_disk(&mut self, number: usize) {
        if let Some(member) = self.nodes.get_mut(number)
            && let DiskCopy::Taken(disk) = std::mem::replace(&mut member.copy, DiskCopy::None)
        {
            self.put_copy(number, disk, LossKind::Unnoticed);
        }
    }

    fn put_copy(&mut self, number: usize, disk: SimDisk, how: LossKind) {
        self.put_disk(number, disk, how);
        if let Some(member) = self.nodes.get_mut(number) {
            member.age = DiskAge::Older;
        }
    }

    /// Starts a second process on a copy of a running node's disk.
    pub(super) fn begin_clone(&mut self, number: usize) {
        let label = format!("clone/n{number}");
        let (disk_prng, prng) = (self.prng_at(&label), self.prng_at(&format!("{label}/process")));
        let Some(member) = self.nodes.get(number) else { return };
        if !member.is_up() || member.stop != Stop::No || member.is_damaged() {
            return;
        }
        let disk = member.disk.copy(disk_prng);
        let process = self.exec.add_process(ClockSetting::default(), prng);
        let (owner, env) =
            self.exec.start_process_with(process, member.features(), self.plan.knobs.cores);
        let started = self.exec.run_as(owner, || self.start_clone(number, (owner, &env), &disk));
        let life = match started {
            Ok(Ok(node)) => Some((owner, node)),
            Ok(Err(error)) => {
                self.recorder.find("liveness", format!("a clone does not start: {error}"));
                None
            }
            Err(reason) => {
                self.recorder.find("panic", format!("a clone panicked as it started: {reason}"));
                None
            }
        };
        self.count("cloned node");
        self.clones.push(ClonedNode { of: number, process, disk, life });
    }

    fn start_clone(
        &self,
        number: usize,
        (owner, env): (Owner, &Env),
        disk: &SimDisk,
    ) -> Result<Node, StartError> {
        let Some(member) = self.nodes.get(number) else { unreachable!("the caller has it") };
        let own = member.own;
        let data = self.open_data(own.0, disk, env)?;
        let (identity, _) = shape::identity_of(&self.topology, own.0).expect("a node of the plan");
        let transport = self.carrier.listen(&self.net, (owner, env), identity);
        let life = data.begin_incarnation(env)?;
        Ok(self.run_node((own, env), (data, life), transport))
    }

    /// Kills every clone of a node.
    pub(super) fn end_clones_of(&mut self, number: usize) {
        for index in 0..self.clones.len() {
            if self.clones.get(index).is_some_and(|clone| clone.of == number) {
                self.end_clone(index);
            }
        }
    }

    /// Cleans up after a clone's process has exited. Returns false if `process` is not a clone.
    pub(super) fn bury_clone(&mut self, process: ProcessId, panic: Option<&str>) -> bool {
        let found = self.clones.iter().position(|clone| clone.process == process);
        let Some(index) = found else { return false };
        if let Some(reason) = panic {
            self.recorder.find("panic", format!("a clone panicked: {reason}"));
        }
        self.end_clone(index);
        true
    }

    fn end_clone(&mut self, index: usize) {
        let Some(clone) = self.clones.get_mut(index) else { return };
        let Some(life) = clone.life.take() else { return };
        let process = clone.process;
        clone.disk.halt();
        self.carrier.forget(process);
        self.exec.kill(process);
        self.net.forget(process);
        if let Err(reason) = self.exec.drop_remains(Some(life)) {
            self.recorder.find("panic", format!("a clone panicked while it was dropped: {reason}"));
        }
    }

    fn prng_at(&self, label: &str) -> Prng {
        Prng::stream(self.plan.seed, &format!("{label}/{}", self.exec.now().as_nanos()))
    }
}
