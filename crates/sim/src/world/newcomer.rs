//! Nodes that join a running cluster and later leave it.
//!
//! 1. Their machines exist from the start of the safety phase. An administrator adds them to the topology, then starts them.
//! 2. Each starts with the newest topology that a running node has, as `atoll node` does with `join = true`.
//! 3. Once everything has healed they are removed from the topology, learn that, and end.

use std::time::Duration;

use atoll_prng::Prng;
use atoll_protocol::ids::{Name, NodeIndex};

use super::member::Member;
use super::{Command, World};
use crate::disk::{Loss, SimDisk};
use crate::exec::{ClockSetting, ProcessId};
use crate::net::{Effect, FaultId, Impairment, Net};

/// The delay before a failed node start is retried.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The maximum delay of a slow link. Below one second, after which a node counts as silent.
const SLOW_LINK: Duration = Duration::from_millis(600);

/// A machine for a node that is not in the topology.
#[derive(Clone)]
pub struct Newcomer {
    /// The name that the node will have.
    pub name: Name,
    /// The node's address.
    pub address: String,
    /// Its process.
    pub process: ProcessId,
}

impl World {
    /// Machines for `count` nodes that join.
    pub fn prepare_newcomers(&self, count: u32) -> Vec<Newcomer> {
        let prepare = |number| match number {
            0 => self.prepare_newcomer("newcomer"),
            _ => self.prepare_newcomer(&format!("newcomer-{number}")),
        };
        (0..count).map(prepare).collect()
    }

    /// A machine for a node called `name`.
    ///
    /// # Panics
    /// If no node can have that name.
    pub fn prepare_newcomer(&self, name: &str) -> Newcomer {
        let prng = Prng::stream(self.plan.seed, &format!("process/{name}"));
        let process = self.exec.add_process(ClockSetting::default(), prng);
        let name = Name::new(name).expect("it is a name");
        Newcomer { name, address: Net::address(process), process }
    }

    /// Returns a callback that starts `newcomer`. Call it after adding the node to the topology.
    pub fn join(&self, newcomer: &Newcomer) -> impl Fn() + Send + Sync + use<> {
        let (commands, process) = (self.commands.clone(), newcomer.process);
        move || commands.lock().push_back(Command::Join(process))
    }

    /// Delays all traffic between `newcomer` and the initial nodes until faults are healed, so that the topology changes while it
    /// is still copying data.
    pub fn put_behind_slow_link(&self, newcomer: &Newcomer) {
        let founders: Vec<ProcessId> = self.nodes.iter().map(|member| member.process).collect();
        let effect = Effect::Degrade {
            loss_per_mille: 0,
            duplicate_per_mille: 0,
            jitter: SLOW_LINK,
            bytes_per_second: 0,
        };
        let trouble = Impairment {
            from: founders.into_iter().collect(),
            to: [newcomer.process].into(),
            effect,
        };
        self.net.set(FaultId(u64::MAX - newcomer.process.0 as u64), trouble);
    }

    /// Starts the node of `process`, once a running node knows it.
    pub(super) fn on_join(&mut self, process: ProcessId) {
        if self.machines.has_ended(process) {
            return;
        }
        let address = Net::address(process);
        let newest = self.newest_topology();
        let own = newest.as_ref().and_then(|topology| {
            let nodes =
                topology.node_indices().filter_map(|index| Some((index, topology.node(index)?)));
            let mut here = nodes.filter(|(_, node)| node.address.as_ref() == Some(&address));
            here.next().map(|(index, node)| ((index, node.dc), node.name.clone()))
        });
        let Some(((own, name), topology)) = own.zip(newest) else {
            return self.later(RETRY_DELAY, Command::Join(process));
        };
        self.topology = topology;
        let prng = Prng::stream(self.plan.seed, &format!("disk/{name}"));
        let disk = SimDisk::new(prng, self.plan.knobs.disk_bytes);
        self.nodes.push(Member::new(process, own, disk));
        self.recorder.reach("node joined");
        self.boot(self.nodes.len() - 1);
    }

    /// The nodes that have joined: their numbers in the topology, and whether each knows that it was removed.
    pub fn newcomers(&self) -> Vec<(NodeIndex, bool)> {
        let knows = |member: &Member| {
            let (own, life) = (member.own.0, member.life.as_ref());
            (own, life.is_some_and(|(_, node)| !node.topology().has(own)))
        };
        let joined = self.nodes.iter().skip(usize::from(self.plan.shape.nodes()));
        joined.filter(|member| member.is_there()).map(knows).collect()
    }

    /// Removes the nodes whose machines were terminated. All others are running.
    pub fn forget_ended(&mut self) {
        self.nodes.retain(Member::is_there);
    }

    /// Kills and removes the nodes that joined during the run.
    pub fn retire_newcomers(&mut self) {
        let first = usize::from(self.plan.shape.nodes());
        for number in first..self.nodes.len() {
            self.kill(number, Loss::ProcessKilled);
        }
        self.nodes.truncate(first);
    }
}
