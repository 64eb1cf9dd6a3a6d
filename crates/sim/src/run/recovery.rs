//! I33: documented commands bring any cluster back to health.
//!
//! [`Operator`] knows only what the manual says (`manual.rs`), and follows the typed reason of each rejection. It gives each command until it is
//! accepted once: the nodes must finish the rest. [`check_health`] runs in every run, after everything else has ended.
//!
//! Reports
//! - `I33 a node that answers is not lost`: In every run, declaring a running node lost is refused.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::change::{Change, Rejection, Removal};
use atoll_protocol::topology::{ClusterVersion, Topology};
use atoll_protocol::wire::{ChangeReport, Reply, Request};
use bytes::Bytes;
use parking_lot::Mutex;

use super::admin::Admin;
use super::epochs::RETRY_DELAY;
use super::visitor::PATIENCE;
use crate::exec::Owner;
use crate::record::Recorder;
use crate::world::World;

/// An operator who follows the typed rejections gets rid of lost machines; the nodes finish each
/// accepted command; a loss is reported until acknowledged; no replicas stay different.
pub(super) const RECOVERABLE: &str = "I33 documented commands restore health";

/// The codes of the status conditions that a healthy cluster must not report.
const UNHEALTHY: [&str; 4] = ["replicas-differ", "data-lost", "majority-lost", "keys-in-doubt"];

/// The deadline for creating a keyspace with settings. It is long because the request cannot be repeated after a timeout, and may
/// have to wait for other topology changes.
const CREATION_DEADLINE: Duration = Duration::from_secs(30);

/// The operator's current step; `None` when finished.
pub(super) type Doing = Arc<Mutex<Option<String>>>;

/// An administrator who gives operator commands.
pub(super) struct Operator {
    pub(super) admin: Admin,
    pub(super) recorder: Recorder,
    /// The processes to which the operator sends requests.
    pub(super) seats: Vec<usize>,
    pub(super) doing: Doing,
}

impl Operator {
    /// An operator on its own machine.
    pub(super) fn new(world: &World, seats: Vec<usize>) -> Option<(Self, Owner)> {
        let (admin, owner) = Admin::new(world)?;
        let doing = Arc::new(Mutex::new(Some("nothing yet".to_owned())));
        Some((Self { admin, recorder: world.recorder.clone(), seats, doing }, owner))
    }

    /// Records the current step, for the report of a timeout.
    pub(super) fn note(&self, step: String) {
        *self.doing.lock() = Some(step);
    }

    /// Starts an operator that runs `work`, and sends its requests to the first `seats` nodes.
    pub(super) fn start<F>(world: &World, seats: usize, work: impl FnOnce(Self) -> F) -> Doing
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let Some((operator, owner)) = Self::new(world, (0..seats).collect()) else {
            return Doing::default();
        };
        let doing = operator.doing.clone();
        let work = work(operator);
        let told = doing.clone();
        world.exec.spawn(
            owner,
            "admin",
            Box::pin(async move {
                work.await;
                *told.lock() = None;
            }),
        );
        doing
    }

    /// Sends `request` to a random one of the operator's nodes, and returns the reply.
    pub(super) async fn ask(&mut self, request: &Request) -> Option<(Reply, Bytes)> {
        let seat = self.seat();
        self.admin.ask(seat, request, Bytes::new()).await
    }

    /// A random one of the operator's nodes.
    pub(super) fn seat(&mut self) -> usize {
        self.admin.prng.pick(&self.seats).copied().unwrap_or(0)
    }

    /// Sends a command once. The error contains the rejection, if any.
    pub(super) async fn command(
        &mut self,
        change: &Change,
    ) -> Result<ChangeReport, Option<Rejection>> {
        let answer = self.ask(&Request::Change(change.clone())).await.map(|(reply, _)| reply);
        self.note(format!("{change:?}, answered with {answer:?}"));
        match answer {
            Some(Reply::Changed(changed)) => changed.map_err(Some),
            _ => Err(None),
        }
    }

    /// Retries a command until it is accepted.
    pub(super) async fn insist(&mut self, change: &Change) {
        while self.command(change).await.is_err() {
            self.admin.env.sleep(RETRY_DELAY).await;
        }
    }

    /// Retries a `keyspace.create` call until it succeeds.
    pub(super) async fn create_keyspace(&mut self, request: &Request) {
        self.admin.budget = CREATION_DEADLINE;
        while !self.ask(request).await.is_some_and(|(reply, _)| crate::clients::is_created(&reply))
        {
            self.admin.env.sleep(RETRY_DELAY).await;
        }
    }

    /// The conditions of all nodes that a healthy cluster does not have.
    async fn troubles(&mut self) -> Vec<String> {
        let Some((Reply::Conditions(reports), _)) = self.ask(&Request::Conditions).await else {
            return Vec::new();
        };
        let conditions = reports.into_iter().filter_map(|report| report.told.ok()).flatten();
        conditions
            .filter(|condition| UNHEALTHY.contains(&condition.code.as_str()))
            .map(|condition| format!("{}: {}", condition.code, condition.detail))
            .collect()
    }
}

/// Runs `work` as an operator of the running nodes, and returns its result. On a timeout, records a finding.
pub(super) fn perform<F>(world: &mut World, work: impl FnOnce(Operator) -> F) -> Option<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    let seats = world.running().iter().map(|node| node.process.0).collect();
    let (operator, owner) = Operator::new(world, seats)?;
    let (doing, result) = (operator.doing.clone(), Arc::new(Mutex::new(None)));
    let (work, told) = (work(operator), result.clone());
    let task = async move {
        let output = work.await;
        *told.lock() = Some(output);
    };
    world.exec.spawn(owner, "admin", Box::pin(task));
    if !world.run_until(world.exec.now().after(PATIENCE), |_| result.lock().is_some()) {
        report_stuck(world, &doing);
    }
    world.exec.kill(owner.process);
    result.lock().take()
}

/// Waits until all nodes have `version`. A new cluster reaches its version with its first topology change.
pub(super) fn await_version(world: &mut World, version: ClusterVersion) {
    world.run_until(world.exec.now().after(PATIENCE), |world| {
        world.has_one_topology()
            && world.topologies().iter().all(|topology| topology.cluster_version() >= version)
    });
}

/// Waits for an operator to finish. On timeout, records a finding and returns false.
pub(super) fn wait_for(world: &mut World, doing: &Doing) -> bool {
    let end = world.exec.now().after(PATIENCE);
    let is_done = world.run_until(end, |_| doing.lock().is_none());
    if !is_done {
        report_stuck(world, doing);
    }
    is_done
}

fn report_stuck(world: &World, doing: &Doing) {
    let detail = format!("the operator is stuck at {:?}; {}", doing.lock(), world.describe_down());
    world.recorder.find(RECOVERABLE, detail);
}

/// Waits until no running member has a change in progress. On a timeout, records a violation and returns false.
pub(super) fn wait_until_settled(world: &mut World) -> bool {
    let in_progress = |topology: &Arc<Topology>| {
        let shrinking = topology.dc_indices().filter(|dc| topology.is_shrinking(*dc)).count();
        let counts = [
            topology.moves().len(),
            topology.factor_changes().count(),
            topology.retiring().count(),
            shrinking,
        ];
        (counts != [0; 4]).then(|| format!("epoch {}: moves, factor changes, retiring nodes, shrinking datacenters: {counts:?}", topology.epoch()))
    };
    let end = world.exec.now().after(PATIENCE);
    loop {
        let newest = world.newest_topology();
        let left = newest.as_ref().and_then(in_progress).or_else(|| {
            (!world.has_one_topology()).then(|| "the nodes have different topologies".to_owned())
        });
        let Some(left) = left else { return true };
        let now = world.exec.now();
        if now >= end {
            world.recorder.find(RECOVERABLE, format!("{left}; {}", world.describe_down()));
            return false;
        }
        world.run_until(now.after(RETRY_DELAY), |_| false);
    }
}

/// Checks that a running node cannot be declared lost, that recorded data loss is reported until an operator acknowledges it, and
/// that no node reports an unhealthy condition afterwards.
pub(super) fn check_health(world: &mut World) {
    let Some(topology) = world.topologies().pop() else { return };
    let members = world.members();
    let running =
        members.last().and_then(|(node, _)| topology.node(*node)).map(|node| node.name.clone());
    let has_losses = !topology.losses().is_empty() || !topology.lost_majorities().is_empty();
    let doing = Operator::start(world, members.len(), async move |mut operator| {
        if let Some(node) = running
            && operator
                .command(&Change::Remove { node: node.clone(), removal: Removal::LostWithData })
                .await
                .is_ok()
        {
            operator
                .recorder
                .find("I33 a node that answers is not lost", format!("{node} was declared lost"));
        }
        if has_losses {
            while operator.troubles().await.is_empty() {
                operator.note("waiting for a node to report the loss".to_owned());
                operator.admin.env.sleep(RETRY_DELAY).await;
            }
            operator.insist(&Change::AcknowledgeLoss).await;
        }
        while let troubles @ [_, ..] = operator.troubles().await.as_slice() {
            operator.note(troubles.join("; "));
            operator.admin.env.sleep(RETRY_DELAY).await;
        }
    });
    wait_for(world, &doing);
}
