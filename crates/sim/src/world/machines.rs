//! A simulated cloud provider for autoscaling, with random failures.
//!
//! 1. The autoscaler requests a machine. Its node starts once it is in the topology, as with `join = true`.
//! 2. A machine that is no longer wanted is terminated at once, with its data. Its node must already have left the cluster.
//! 3. A call takes time and may fail before, during or after its work. The calling node may die meanwhile.
//!
//! Reports
//! - `I30 a machine ends after its node has left`: When a provider terminates a machine, some node
//!   knows a topology without it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use atoll_node::control::autoscale::{Machine, Orders, Provider, ProviderAnswer, WantedMachine};
use atoll_node::runtime::env::{BoxFuture, Env};
use atoll_prng::Prng;
use atoll_protocol::ids::Name;
use parking_lot::Mutex;

use super::member::Stop;
use super::{Command, World};
use crate::disk::Loss;
use crate::exec::{ClockSetting, Exec, ProcessId};
use crate::net::Net;

/// The maximum time to start or terminate a machine.
const STEP_MS_MAX: u64 = 400;

/// The probability that one step of a provider call fails.
const FAILURES_PER_MILLE: u32 = 60;

/// Running and starting machines, by request ID. Cheap to clone.
#[derive(Clone)]
pub(super) struct Machines {
    exec: Exec,
    commands: Arc<Mutex<VecDeque<Command>>>,
    state: Arc<Mutex<State>>,
}

struct State {
    running: BTreeMap<u64, ProcessId>,
    ended: BTreeSet<ProcessId>,
    prng: Prng,
}

/// The provider, as one node calls it.
pub(super) struct SimProvider {
    pub(super) machines: Machines,
    pub(super) env: Env,
}

impl Machines {
    pub(super) fn new(exec: Exec, commands: Arc<Mutex<VecDeque<Command>>>, seed: u64) -> Self {
        let (running, ended) = (BTreeMap::new(), BTreeSet::new());
        let state = State { running, ended, prng: Prng::stream(seed, "machines") };
        Self { exec, commands, state: Arc::new(Mutex::new(state)) }
    }

    /// Whether the machine of `process` was terminated.
    pub(super) fn has_ended(&self, process: ProcessId) -> bool {
        self.state.lock().ended.contains(&process)
    }

    fn start(&self, request: u64) {
        let mut state = self.state.lock();
        if !state.running.contains_key(&request) {
            let prng = Prng::stream(state.prng.below(u64::MAX), "machine");
            let process = self.exec.add_process(ClockSetting::default(), prng);
            state.running.insert(request, process);
            self.commands.lock().push_back(Command::Join(process));
        }
    }

    fn end(&self, request: u64) {
        let mut state = self.state.lock();
        if let Some(process) = state.running.remove(&request) {
            state.ended.insert(process);
            self.commands.lock().push_back(Command::Retire(process));
        }
    }

    /// How long the next step takes; `None` if it fails.
    fn draw_step(&self) -> Option<Duration> {
        let prng = &mut self.state.lock().prng;
        let takes = Duration::from_millis(prng.below(STEP_MS_MAX));
        (!prng.per_mille(FAILURES_PER_MILLE)).then_some(takes)
    }

    fn answer(&self, dc: &Name) -> ProviderAnswer {
        let machine = |(request, process): (&u64, &ProcessId)| {
            let node = Name::new(&format!("{dc}-s{request}")).expect("it is a name");
            Machine { request: *request, node, address: Net::address(*process), is_ending: false }
        };
        ProviderAnswer { servers: self.state.lock().running.iter().map(machine).collect() }
    }
}

impl Provider for SimProvider {
    fn apply(&self, orders: Orders) -> BoxFuture<'static, Result<ProviderAnswer, String>> {
        let (machines, env) = (self.machines.clone(), self.env.clone());
        Box::pin(async move {
            for order in orders.servers {
                let step = machines.draw_step().ok_or("the cloud does not answer")?;
                env.sleep(step).await;
                match order.wanted {
                    WantedMachine::Runs => machines.start(order.request),
                    WantedMachine::Ends => machines.end(order.request),
                }
            }
            machines.draw_step().ok_or("the answer of the cloud was lost")?;
            Ok(machines.answer(&orders.dc))
        })
    }
}

impl World {
    /// Handles the termination of the machine of `process`, which also destroys its disk.
    pub(super) fn on_retire(&mut self, process: ProcessId) {
        let Some(number) = self.nodes.iter().position(|member| member.process == process) else {
            return self.recorder.reach("machine ended that never joined");
        };
        self.recorder.reach("machine ended");
        let Some(own) = self.nodes.get(number).map(|member| member.own.0) else { return };
        // The node that requested the termination must already have a topology without this node.
        if self.topologies().iter().all(|topology| topology.has(own)) {
            let detail = format!("the machine of node {} ends, and the cluster needs it", own.0);
            self.recorder.find("I30 a machine ends after its node has left", detail);
        }
        self.kill(number, Loss::PowerLost);
        if let Some(member) = self.nodes.get_mut(number) {
            member.stop = Stop::ForGood;
        }
    }
}
