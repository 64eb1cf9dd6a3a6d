//! Lost machines, their unexpected return, and replacements at the same address.

use std::sync::Arc;

use atoll_protocol::topology::Topology;

use super::member::Stop;
use super::{Command, World};
use crate::disk::Loss;
use crate::history::{Forgetting, LossKind};
use crate::plan::Release;

impl World {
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

    pub(super) fn on_lose(&mut self, number: usize, how: LossKind) {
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
