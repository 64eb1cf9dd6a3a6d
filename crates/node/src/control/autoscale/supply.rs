//! Calls the provider to start and terminate servers, and advances their lifecycle ([`Topology::due_changes`]).

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::report::due_before_leaving;
use atoll_protocol::scale::{DcScaling, Stage};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{Edit, Provided, Topology};

use super::{Machine, Order, Orders, PROVIDER_VERSION, Provider, Scaling, WantedMachine};
use crate::control::topology::ChangeError;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::join::join_all;
use crate::runtime::workers::{Next, Report, Worker};

/// How often the topology is checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The interval between provider calls while a server is starting or terminating, or after a failed call.
const CALL_INTERVAL: Duration = Duration::from_secs(5);

/// The interval while autoscaled servers run. A reclaimed spot instance has two minutes to leave.
const RUNNING_CALL_INTERVAL: Duration = Duration::from_secs(15);

/// The interval without autoscaled servers. These calls find orphaned servers that the topology no longer lists.
const IDLE_CALL_INTERVAL: Duration = Duration::from_mins(5);

/// The timeout for asking a leaving node about its hints.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// The worker that calls the provider.
pub(super) struct Supplier {
    scaling: Scaling,
    called: Option<MonoTime>,
    /// The servers in the provider's latest reply.
    reported: Option<Vec<Provided>>,
}

impl Supplier {
    pub(super) fn new(scaling: Scaling) -> Self {
        Self { scaling, called: None, reported: None }
    }

    /// Calls the provider if a call is due.
    async fn call(&mut self, provider: Arc<dyn Provider>, topology: &Topology, dc: &Name) {
        let Some(agreed) = topology.scaling().of(dc) else { return };
        let is_settled = |scaling: &DcScaling| {
            scaling
                .servers
                .iter()
                .all(|server| matches!(server.stage, Stage::Joined(_) | Stage::Leaving(_)))
        };
        let is_quiet = is_settled(agreed) && self.scaling.inner.trouble.lock().is_none();
        let every = if !is_quiet {
            CALL_INTERVAL
        } else if agreed.servers.is_empty() {
            IDLE_CALL_INTERVAL
        } else {
            RUNNING_CALL_INTERVAL
        };
        let env = &self.scaling.inner.deps.env;
        let pause = agreed.rules.hastened(every).max(POLL_INTERVAL);
        if self.called.is_some_and(|called| env.mono().since(called) < pause) {
            return;
        }
        let orders = orders(topology, dc, agreed, self.reported.as_deref().unwrap_or_default());
        let answer = provider.apply(orders).await;
        self.called = Some(env.mono());
        let (reported, trouble) = match answer {
            Ok(answer) => (Some(answer.servers.into_iter().map(Provided::from).collect()), None),
            Err(error) => (None, Some(error)),
        };
        (self.reported, *self.scaling.inner.trouble.lock()) = (reported, trouble);
    }

    /// Whether `change` removes a node that has hints to deliver first. One that does not answer cannot deliver them.
    async fn waits_for_hints(&self, topology: &Topology, change: &[Edit]) -> bool {
        let leaver = change.iter().find_map(|edit| match edit {
            Edit::Remove { node } => topology.node_by_name(node),
            _ => None,
        });
        let Some((leaver, _)) = leaver else { return false };
        let waiting = self.scaling.inner.handoff.waiting_at(leaver, REPLY_TIMEOUT).await;
        waiting.is_ok_and(|waiting| !due_before_leaving(topology, leaver, &waiting).is_empty())
    }
}

impl Worker for Supplier {
    async fn step(&mut self, report: &Report) -> Next {
        let deps = &self.scaling.inner.deps;
        let (env, topology) = (deps.env.clone(), deps.cluster.view().topology.clone());
        let dc = topology.dc(deps.cluster.own_dc()).map(|dc| dc.name.clone());
        let agreed = self.scaling.agreed(&topology);
        let (Some(dc), Some(agreed), Some(0)) = (dc, agreed, self.scaling.rank(&topology)) else {
            (self.called, self.reported) = (None, None);
            *self.scaling.inner.trouble.lock() = None;
            return Next::Wait(POLL_INTERVAL);
        };
        report
            .pending(agreed.servers.iter().filter(|server| server.stage == Stage::Ordered).count()
                as u64);
        match self.scaling.inner.provider.clone() {
            Some(provider) => self.call(provider, &topology, &dc).await,
            None => {
                let trouble = "this node has no command that starts servers: `scale.command` in its configuration";
                *self.scaling.inner.trouble.lock() = Some(trouble.to_owned());
            }
        }
        if let Some(trouble) = &*self.scaling.inner.trouble.lock() {
            report.error(trouble);
        }
        // Read the topology again: the provider call may take seconds, and changes based on an earlier epoch would be dropped.
        let topology = self.scaling.inner.deps.cluster.view().topology.clone();
        let due = topology.due_changes(&dc, self.reported.as_deref(), env.wall());
        let waits =
            join_all(due.iter().map(|change| self.waits_for_hints(&topology, change))).await;
        let due: Vec<_> = due
            .into_iter()
            .zip(waits)
            .filter_map(|(change, waits)| (!waits).then_some(change))
            .collect();
        // Propose all changes together, so that data moves only once. If that is refused, propose them one by one.
        let changed = self.scaling.change(&topology, due.concat()).await;
        if matches!(changed, Err(ChangeError::Refused(_))) {
            for change in due {
                if let Err(error) = self.scaling.change(&topology, change).await {
                    report.error(format!("a server cannot join or leave: {error}"));
                }
            }
        }
        Next::Wait(POLL_INTERVAL)
    }
}

/// Builds the provider's input: all servers in the topology, plus orders to terminate orphans that the provider still reports.
fn orders(topology: &Topology, dc: &Name, agreed: &DcScaling, reported: &[Provided]) -> Orders {
    let is_wanted = |stage| match stage {
        Stage::Unwanted => false,
        Stage::Leaving(_) => !seeded_bug(Mutant::MachineEndsWithData),
        Stage::Ordered | Stage::Joined(_) => true,
    };
    let known = agreed.servers.iter().map(|server| Order {
        request: server.request,
        rack: Some(server.rack.clone()),
        wanted: is_wanted(server.stage).into(),
        node: server.stage.node().and_then(|node| Some(topology.node(node)?.name.clone())),
    });
    let is_forgotten = |provided: &&Provided| {
        let mut servers = agreed.servers.iter();
        provided.request <= agreed.ordered
            && servers.all(|server| server.request != provided.request)
    };
    let forgotten = reported.iter().filter(is_forgotten).map(|provided| Order {
        request: provided.request,
        rack: None,
        wanted: WantedMachine::Ends,
        node: Some(provided.node.clone()),
    });
    let servers = known.chain(forgotten).collect();
    Orders {
        version: PROVIDER_VERSION,
        cluster: topology.cluster().clone(),
        dc: dc.clone(),
        servers,
    }
}

impl From<Machine> for Provided {
    fn from(Machine { request, node, address, is_ending }: Machine) -> Self {
        Self { request, node, address, is_ending }
    }
}
