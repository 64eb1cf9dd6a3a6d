//! Lost machines, their unexpected return, and replacements at the same address.

use std::sync::Arc;

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::Name;
use atoll_protocol::topology::Topology;

use super::member::Stop;
use super::{Command, World};
use crate::disk::Loss;
use crate::exec::ProcessId;
use crate::history::{Forgetting, LossKind};
use crate::plan::Release;

/// A member of the cluster whose process runs.
pub(crate) struct Running {
    /// Its position among the world's nodes.
    pub(crate) number: usize,
    pub(crate) process: ProcessId,
    pub(crate) name: Name,
    pub(crate) dc: Name,
}

impl World {
    /// The running members of the newest topology.
    pub(crate) fn running(&self) -> Vec<Running> {
        let Some(topology) = self.newest_topology() else { return Vec::new() };
        let members = self.nodes.iter().enumerate();
        let members = members.filter(|(_, member)| member.is_up() && topology.has(member.own.0));
        members
            .filter_map(|(number, member)| {
                let (node, dc) = (topology.node(member.own.0)?, topology.dc(member.own.1)?);
                let (name, dc) = (node.name.clone(), dc.name.clone());
                Some(Running { number, process: member.process, name, dc })
            })
            .collect()
    }

    /// Whether a node is refilling its data directory.
    pub(crate) fn is_filling(&self, number: usize) -> bool {
        let life = self.nodes.get(number).and_then(|member| member.life.as_ref());
        life.is_some_and(|(_, node)| node.replica().standing() == ServingState::Filling)
    }

    /// Powers off the machines of the nodes that were removed.
    pub(crate) fn switch_off_removed(&mut self) {
        let Some(topology) = self.newest_topology() else { return };
        let removed = self.present().filter(|member| !topology.has(member.own.0));
        for process in removed.map(|member| member.process).collect::<Vec<_>>() {
            self.on_retire(process);
        }
    }

    /// Restarts a node on the snapshot of its disk.
    pub(crate) fn restore_snapshot(&mut self, number: usize) {
        self.count("older copy restored");
        self.kill(number, Loss::PowerLost);
        self.roll_back_disk(number);
        self.boot(number);
    }

    /// Returns a callback that powers off a founder's machine without restarting it. `how` says whether it may come back.
    pub fn lose(&self, node: usize, how: LossKind) -> impl Fn() + Send + Sync + use<> {
        let commands = self.commands.clone();
        move || commands.lock().push_back(Command::Lose { node, how })
    }

    /// Returns a callback that restarts a lost machine with its old disk.
    pub fn bring_back(&self, node: usize) -> impl Fn() + Send + Sync + use<> {
        let commands = self.commands.clone();
        move || commands.lock().push_back(Command::Return(node))
    }

    /// Powers off a machine without restarting it.
    pub(crate) fn lose_now(&mut self, number: usize, how: LossKind) {
        self.count("machine lost");
        self.kill(number, Loss::PowerLost);
        let Some(member) = self.nodes.get_mut(number) else { return };
        member.stop = Stop::ForGood;
        let forgetting = Forgetting { node: member.own.0, at: self.exec.now(), how };
        self.recorder.state().history.forgettings.push(forgetting);
    }

    pub(super) fn on_return(&mut self, number: usize) {
        let Some(member) = self.nodes.get_mut(number) else { return };
        member.stop = Stop::No;
        self.boot(number);
    }

    /// Whether the machine still exists and its node has not yet learned of its removal.
    pub fn misses_removal(&self, number: usize) -> bool {
        self.nodes.get(number).is_some_and(|member| {
            let life = member.life.as_ref();
            member.is_there() && life.is_none_or(|(_, node)| !node.is_removed())
        })
    }

    /// Restarts a node on an empty disk, before its peers can notice that it was down.
    pub fn empty_disk(&mut self, number: usize) {
        self.count("wipe");
        self.kill(number, Loss::PowerLost);
        self.replace_disk(number);
        self.boot(number);
    }

    /// Starts a node on an empty disk in the place of a lost one. `topology` has added it under the same name.
    pub fn rejoin(&mut self, number: usize, topology: &Arc<Topology>) {
        self.kill(number, Loss::PowerLost);
        self.replace_disk(number);
        // The cluster may have started to use newer features while the node was lost.
        self.install(number, Release::Current);
        self.renumber(number, topology);
        self.on_return(number);
    }

    /// Gives a node that is down the index that its name has in `topology`.
    pub(super) fn renumber(&mut self, number: usize, topology: &Arc<Topology>) {
        let Some(member) = self.nodes.get_mut(number) else { return };
        let added = topology.node(member.own.0).and_then(|old| topology.node_by_name(&old.name));
        let Some((index, node)) = added else { return };
        member.own = (index, node.dc);
        self.topology = topology.clone();
    }
}
