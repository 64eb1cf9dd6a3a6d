//! Clients that write, patch and query JSON values in keyspaces with secondary indexes (I90 to I93).
//!
//! 1. There is a keyspace of each kind, with two indexes. They are created before the faults, or by a client during them.
//! 2. Each client writes (`writes.rs`), patches (`patches.rs`) and queries (`queries.rs`). A query often follows a write at once.
//! 3. At rest, every node's entries must equal its records, and queries must equal a filtered scan. Then all answers are judged.
//!
//! A cluster that is not finalized must refuse indexes and patches (I46).

mod patches;
mod queries;
mod writes;
mod client;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::token::Grouping;
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::methods::{CreateIndex, DropIndex};
use atoll_protocol::wire::{Call, Failure, Invalid, Reply, Request};
use bytes::Bytes;
use parking_lot::Mutex;

use super::epochs::RETRY_DELAY;
use super::recovery::{Operator, await_version, perform};
use super::rest::{HEALING, HEALING_STEP};
use super::serial::{definition, has_consented};
use super::visitor::PATIENCE;
use crate::check::documents::{Answer, Kind, Losses, REBUILT, Sorting, Writes};
use crate::plan::{FaultKind, Plan};
use crate::world::World;
use client::{DocumentClient, Seat};
use patches::Patches;

/// The most steps of a client during the faults. It takes about two thirds of them if requests are fast.
const STEPS: u32 = 90;

/// The deadline of a request during the faults.
const DEADLINE: Duration = Duration::from_secs(1);

/// The history of the workload.
pub(super) struct Documents {
    keyspaces: BTreeMap<Kind, Mutex<History>>,
    patches: Mutex<Patches>,
}

/// The history of one keyspace.
struct History {
    writes: Writes,
    /// The queries that were not judged yet.
    answers: Vec<Answer>,
}

impl Documents {
    /// Creates the keyspaces if the plan has them, and the indexes unless they come later.
    pub(super) fn create(world: &mut World) -> Option<Arc<Self>> {
        let kinds = Some(kinds(world.plan())).filter(|kinds| !kinds.is_empty())?;
        let history = |kind| Mutex::new(History { writes: Writes::new(kind), answers: Vec::new() });
        let keyspaces = kinds.iter().map(|kind| (*kind, history(*kind))).collect();
        let all = Arc::new(Self { keyspaces, patches: Mutex::default() });
        if !world.plan().knobs.is_upgrading() {
            await_version(world, ClusterVersion::V8);
        }
        for kind in kinds {
            let request = creation(kind);
            perform(world, async move |mut operator| operator.create_keyspace(&request).await)?;
            world.run_until(world.exec.now().after(PATIENCE), World::has_one_topology);
            if index_changes(world.plan()) == 0 {
                all.perform(
                    world,
                    move |mut client| async move { client.ensure_indexes(kind).await },
                )?;
            }
        }
        Some(all)
    }

    /// Starts the clients for `span`.
    pub(super) fn start(self: &Arc<Self>, world: &World, span: Duration) {
        for _ in 0..world.plan().workload.data.document_clients {
            let client = self.client(world);
            Operator::start(world, 1, move |operator| client(operator).drive(span));
        }
        let (client, count) = (self.client(world), index_changes(world.plan()));
        Operator::start(world, 1, move |operator| client(operator).change_indexes(count, span));
    }

    /// Checks the cluster at rest, and judges the history.
    pub(super) fn check(self: &Arc<Self>, world: &mut World) {
        let newest = world.newest_topology();
        if newest.is_some_and(|topology| topology.cluster_version() >= ClusterVersion::V8) {
            await_version(world, ClusterVersion::V8);
            self.use_at_rest(world);
        }
        let losses = Losses {
            forgettings: world.recorder.state().history.forgettings.clone(),
            replicas: world.plan().shape.replicas().into_iter().sum(),
        };
        for history in self.keyspaces.values() {
            let History { writes, answers } = &mut *history.lock();
            let wrong = answers.drain(..).find_map(|answer| writes.judge(&answer, &losses));
            if let Some((invariant, detail)) = wrong {
                world.recorder.find(invariant, detail);
            }
        }
        let patches = self.patches.lock();
        patches.judge_members(&world.recorder, &losses);
        if !has_consented(world) {
            patches.judge_sums(&world.recorder);
        }
    }

    /// Patches and queries each keyspace, and checks the stores.
    fn use_at_rest(self: &Arc<Self>, world: &mut World) -> Option<()> {
        let mut known = Vec::new();
        for &kind in self.keyspaces.keys() {
            let is_known = self.perform(world, move |mut client| async move {
                client.ensure_indexes(kind).await?;
                client.patch_at_rest(kind).await;
                Some(())
            })?;
            known.extend(is_known.map(|()| kind));
        }
        check_stores(world)?;
        known.into_iter().try_for_each(|kind| {
            self.perform(world, move |mut client| async move { client.query_at_rest(kind).await })
        })
    }

    /// Runs `work` with a new client. On a timeout, records a finding.
    fn perform<F>(
        self: &Arc<Self>,
        world: &mut World,
        work: impl FnOnce(DocumentClient) -> F,
    ) -> Option<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let client = self.client(world);
        perform(world, |operator| work(client(operator)))
    }

    /// Returns a function that makes an operator a client of the nodes that run now.
    fn client(self: &Arc<Self>, world: &World) -> impl FnOnce(Operator) -> DocumentClient + use<> {
        let (all, exec, seats) = (self.clone(), world.exec.clone(), Seat::all(world));
        move |operator| DocumentClient { operator, exec, seats, all }
    }

    fn history(&self, kind: Kind) -> &Mutex<History> {
        self.keyspaces.get(&kind).expect("clients use only the plan's keyspaces")
    }
}

impl DocumentClient {
    async fn drive(mut self, span: Duration) {
        let (env, end) = (self.operator.admin.env.clone(), self.exec.now().after(span));
        let kinds: Vec<Kind> = self.all.keyspaces.keys().copied().collect();
        self.operator.admin.budget = DEADLINE;
        while self.exec.now() < end {
            let Some(&kind) = self.prng().pick(&kinds) else { return };
            let step = self.prng().below(10);
            match step {
                0..=2 if kind != Kind::Lww => _ = self.patch(kind).await,
                0..=8 => _ = self.write(kind).await,
                _ => {}
            }
            if step >= 6 {
                self.query_any(kind).await;
            }
            env.sleep(env.jitter(span / STEPS)).await;
        }
    }

    /// Creates all indexes. In each further round of `count`, it drops a third of them and creates them again.
    async fn change_indexes(mut self, count: u32, span: Duration) {
        let (env, end) = (self.operator.admin.env.clone(), self.exec.now().after(span));
        let kinds = self.all.keyspaces.keys();
        let indexes: Vec<_> = kinds.flat_map(|kind| Sorting::ALL.map(|it| (*kind, it))).collect();
        for round in 0..count {
            env.sleep(env.jitter(span / (2 * count + 4))).await;
            for &(kind, sorting) in &indexes {
                if round > 0 && (self.prng().below(3) > 0 || self.exec.now() >= end) {
                    continue;
                }
                let drop = Call::new(&DropIndex::new(keyspace(kind), name(sorting.name())));
                if round > 0 && self.is_accepted(&Request::Call(drop)).await {
                    self.operator.recorder.reach("index dropped under faults");
                }
                while self.exec.now() < end {
                    if self.is_accepted(&index_creation(kind, sorting)).await {
                        self.operator.recorder.reach("index created under faults");
                        self.query_new(kind, sorting).await;
                        break;
                    }
                    env.sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    async fn is_accepted(&mut self, request: &Request) -> bool {
        let seat = self.any_seat();
        let answer = self.ask(seat, request, Bytes::new()).await;
        let is_accepted = matches!(answer, Some((Reply::Call(_), _)));
        if is_accepted {
            self.operator.recorder.check_may_accept("a change of an index");
        }
        is_accepted
    }

    /// Creates the indexes that a keyspace lacks. `None` if lost disks have taken the keyspace itself.
    async fn ensure_indexes(&mut self, kind: Kind) -> Option<()> {
        for sorting in Sorting::ALL {
            loop {
                let seat = self.any_seat();
                match self.ask(seat, &index_creation(kind, sorting), Bytes::new()).await {
                    Some((Reply::Call(_), _)) => break,
                    Some((Reply::Failed(Failure::Invalid(Invalid::UnknownKeyspace { .. })), _))
                        if !self.operator.recorder.state().history.forgettings.is_empty() =>
                    {
                        return None;
                    }
                    _ => {}
                }
                self.pause().await;
            }
        }
        Some(())
    }
}

/// Waits until the entries of every node equal those of its records. On a timeout, records a finding and returns `None`.
pub(super) fn check_stores(world: &mut World) -> Option<()> {
    let end = world.exec.now().after(HEALING);
    while let Some(difference) = world.find_index_difference() {
        if world.exec.now() >= end {
            world.recorder.find(REBUILT, difference);
            return None;
        }
        world.run_until(world.exec.now().after(HEALING_STEP), |_| false);
    }
    Some(())
}

/// The names of the plan's keyspaces with indexes.
pub(super) fn keyspace_names(plan: &Plan) -> impl Iterator<Item = &'static str> {
    kinds(plan).into_iter().map(keyspace_name)
}

/// The plan's keyspaces. A serial one needs the limits on lost data of `serial` plans, or no loss at all.
fn kinds(plan: &Plan) -> Vec<Kind> {
    let workload = &plan.workload;
    let keeps_votes = !plan.loses_data()
        && workload.lost_machines == 0
        && workload.incident.is_none()
        && !plan.faults.iter().any(|fault| matches!(fault.kind, FaultKind::Clone { .. }));
    let serial = (workload.data.serial_clients > 0 || keeps_votes).then_some(Kind::Serial);
    let all = [Kind::Siblings, Kind::Lww].into_iter().chain(serial);
    all.filter(|_| workload.data.document_clients > 0).collect()
}

/// The rounds of changes during the faults. During an upgrade, the indexes cannot be created before them.
fn index_changes(plan: &Plan) -> u32 {
    plan.workload.data.index_changes.max(plan.knobs.is_upgrading().into())
}

/// A request that every release understands.
fn creation(kind: Kind) -> Request {
    let conflict = if kind == Kind::Siblings { Conflict::Siblings } else { Conflict::Lww };
    let (definition, grouping) = (definition(keyspace(kind), conflict), Grouping::Before(b'/'));
    match kind {
        Kind::Siblings | Kind::Lww => Request::CreateGroupedKeyspace(definition, grouping),
        Kind::Serial => Request::CreateSerialKeyspace(definition, grouping),
    }
}

fn index_creation(kind: Kind, sorting: Sorting) -> Request {
    let create = CreateIndex::new(keyspace(kind), name(sorting.name()), sorting.definition());
    Request::Call(Call::new(&create))
}

fn keyspace_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Siblings => "documents",
        Kind::Lww => "documents-lww",
        Kind::Serial => "documents-serial",
    }
}

fn keyspace(kind: Kind) -> Name {
    name(keyspace_name(kind))
}

fn name(text: &str) -> Name {
    Name::new(text).expect("it is a name")
}
