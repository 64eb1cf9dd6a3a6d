//! I75: the status report calls nothing available that keeps failing, and names a cause for what is not.
//!
//! 1. [`Operator::status`] sends the requests of `atoll status`, and `atoll-admin` evaluates the replies.
//! 2. [`check_status`] tries every level that the report calls available from each datacenter, and an administrative change.
//! 3. What fails is repeated at the other nodes, until it succeeds or a new report withdraws it. After a minute it is a violation.
//!
//! A true report therefore costs no waiting. The caller must inject no fault meanwhile.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_admin::report::{Answers, ClusterProblem};
use atoll_admin::status::Status;
use atoll_node::runtime::env::Env;
use atoll_protocol::change::{Change, Reason};
use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::DEFAULT_KEYSPACE_NAME;
use atoll_protocol::quorum::Level;
use atoll_protocol::topology::{PasswordEdit, Topology};
use atoll_protocol::wire::methods::GetReplication;
use atoll_protocol::wire::{
    Call, GetRequest, Method, PutBody, PutRequest, QuorumKind, Reply, Request, from_json,
};
use bytes::Bytes;

use super::recovery::{Operator, perform};
use crate::world::{Running, World};

/// A level or an administrative change that the real report calls available succeeds within a
/// minute; otherwise the report names a cause. Random plans check gets and changes at the end, and
/// after healing if a loss is unresolved.
const TRUTHFUL: &str = "I75 the status calls nothing available that keeps failing";

/// How long a request may fail while the status calls it available.
const FAILING_MAX: Duration = Duration::from_secs(60);

/// The interval between two status reports.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The levels that the status reports.
const LEVELS: [Level; 5] =
    [Level::One, Level::LocalQuorum, Level::Quorum, Level::EachQuorum, Level::All];

/// A request that tests a keyspace at any level.
#[derive(Clone, Debug)]
pub(super) enum Probe {
    Get(Name, Bytes),
    /// A put of a new key.
    Put(Name),
}

/// Something that the status may call available to the clients in a datacenter.
#[derive(Debug)]
enum Service {
    /// A level in one keyspace, with the probes that have not succeeded yet.
    Level(Level, Vec<Probe>),
    Administration,
}

/// Checks the status after healing, without storing or repairing any key, so that the other checkers are not affected.
pub(super) fn check_status_of_reads(world: &mut World) {
    world.run_until(world.exec.now().after(FAILING_MAX), World::all_up);
    let keyspace = Name::new(DEFAULT_KEYSPACE_NAME).expect("it is a name");
    check_status(world, &[Probe::Get(keyspace, Bytes::from_static(b"never-written"))]);
}

/// Compares the status with the outcome of `probes`, which are grouped by keyspace.
pub(super) fn check_status(world: &mut World, probes: &[Probe]) -> Option<()> {
    let running = world.running();
    let mut pending = Vec::new();
    for dc in BTreeSet::from_iter(running.iter().map(|node| &node.dc)) {
        for probes in probes.chunk_by(|one, other| one.keyspace() == other.keyspace()) {
            pending
                .extend(LEVELS.map(|level| (dc.clone(), Service::Level(level, probes.to_vec()))));
        }
    }
    pending.extend(running.first().map(|node| (node.dc.clone(), Service::Administration)));
    perform(world, async move |mut operator| {
        let failure = operator.find_false_claim(pending, &running).await;
        failure.into_iter().for_each(|detail| operator.recorder.find(TRUTHFUL, detail));
    })
}

/// Whether `status` says that the voters cannot decide.
pub(super) fn stops_administration(status: &Status) -> bool {
    status.report.problems().iter().any(ClusterProblem::blocks_changes)
}

/// A put without a context, or a delete of what `deleted` covers.
pub(super) fn write(keyspace: Name, key: Bytes, level: Level, deleted: Option<Bytes>) -> Request {
    Request::Put(PutRequest {
        keyspace,
        key,
        level,
        body: if deleted.is_some() { PutBody::Tombstone } else { PutBody::Value },
        context: deleted,
        ttl: None,
        quorum: QuorumKind::Strict,
        at_least: None,
    })
}

impl Probe {
    pub(super) fn request(&self, level: Level, env: &Env) -> Request {
        match self.clone() {
            Self::Get(keyspace, key) => {
                Request::Get(GetRequest { keyspace, key, level, at_least: None })
            }
            Self::Put(keyspace) => {
                write(keyspace, env.random_u64().to_string().into(), level, None)
            }
        }
    }

    fn keyspace(&self) -> &Name {
        let (Self::Get(keyspace, _) | Self::Put(keyspace)) = self;
        keyspace
    }
}

impl Service {
    /// Whether `status` calls it available from `dc`; `None` if the keyspace has too few replicas for the level.
    fn is_available(&self, status: &Status, dc: &Name) -> Option<bool> {
        let Self::Level(level, probes) = self else { return Some(!stops_administration(status)) };
        let (report, name) = (&status.report, probes.first()?.keyspace());
        if report.failing_keyspaces(*level, dc).iter().any(|keyspace| keyspace.name == *name) {
            return Some(false);
        }
        let working = report.working_keyspaces(*level, dc);
        let is_serial = working.iter().find(|keyspace| keyspace.name == *name)?.id.is_serial();
        Some(!is_serial || *report.serial_availability.get(dc)? >= 1.0)
    }
}

impl Operator {
    /// The report of `atoll status`, from a random one of the operator's nodes.
    pub(super) async fn status(&mut self) -> Option<Status> {
        let seat = self.seat();
        let (Reply::Cluster(mut view), owners) = self.ask_at(seat, Request::Cluster).await? else {
            return None;
        };
        // As in the SDK: once data moves, only the payload tells who owns it.
        if !owners.is_empty() {
            view.topology = Topology::from_document(&owners).ok()?;
        }
        let (_, document) = self.ask_at(seat, Request::EditTopologyWithScaling(Vec::new())).await?;
        let topology = Topology::from_document(&document).ok()?;
        if view.topology.epoch() < topology.epoch() {
            view.topology = topology.clone();
        }
        let Reply::Status(statuses) = self.ask_at(seat, Request::Status).await?.0 else {
            return None;
        };
        let Reply::Conditions(reports) = self.ask_at(seat, Request::Conditions).await?.0 else {
            return None;
        };
        let links = self.call(seat, GetReplication::default()).await.into_iter().flatten();
        let answers = Answers {
            statuses,
            conditions: reports
                .into_iter()
                .filter_map(|report| Some((report.node, report.told.ok()?)))
                .collect(),
            replication: links.filter_map(|reply| Some((reply.node, reply.result.ok()?))).collect(),
            ..Answers::default()
        };
        Some(Status::new(&view, &topology, answers))
    }

    async fn ask_at(&mut self, seat: usize, request: Request) -> Option<(Reply, Bytes)> {
        self.admin.ask(seat, &request, Bytes::new()).await
    }

    async fn call<M: Method>(&mut self, seat: usize, method: M) -> Option<M::Reply> {
        match self.ask_at(seat, Request::Call(Call::new(&method))).await?.0 {
            Reply::Call(json) => from_json(&json).ok(),
            _ => None,
        }
    }

    /// Describes the first of `services` about which the status is wrong.
    async fn find_false_claim(
        &mut self,
        services: Vec<(Name, Service)>,
        running: &[Running],
    ) -> Option<String> {
        let mut status = self.await_status().await;
        for (dc, mut service) in services {
            let began = self.admin.env.mono();
            let seats = running.iter().filter(|node| node.dc == dc).map(|node| node.process.0);
            let seats: Vec<_> = seats.collect();
            for &seat in seats.iter().cycle() {
                match service.is_available(&status, &dc) {
                    Some(true) => {}
                    Some(false) if status.degraded().is_empty() => {
                        return Some(format!("no cause is named for {service:?} from {dc}"));
                    }
                    Some(false) | None => break,
                }
                let Err(failure) = self.try_service(seat, &mut service).await else { break };
                if self.admin.env.mono().since(began) >= FAILING_MAX {
                    let (verdict, causes) = (status.verdict(), status.degraded());
                    return Some(format!("from {dc}, {failure}; health {verdict}: {causes:?}"));
                }
                self.admin.env.sleep(POLL_INTERVAL).await;
                status = self.await_status().await;
            }
        }
        None
    }

    /// Repeats `atoll status` until a node answers.
    pub(super) async fn await_status(&mut self) -> Status {
        loop {
            if let Some(status) = self.status().await {
                return status;
            }
            self.note("waiting for a status".to_owned());
            self.admin.env.sleep(POLL_INTERVAL).await;
        }
    }

    async fn try_service(&mut self, seat: usize, service: &mut Service) -> Result<(), String> {
        let Service::Level(level, probes) = service else {
            // A revocation needs a vote even if there is no such password.
            let name = Name::new("nobody").expect("it is a name");
            let revoke = Change::Password(PasswordEdit::Revoke { name, id: None });
            return match self.ask_at(seat, Request::Change(revoke)).await {
                Some((Reply::Changed(Ok(_)), _)) => Ok(()),
                Some((Reply::Changed(Err(of)), _)) if of.reason == Reason::NeedsUpgrade => Ok(()),
                answer => Err(format!("a change is answered with {answer:?}")),
            };
        };
        while let Some(probe) = probes.last() {
            match self.ask_at(seat, probe.request(*level, &self.admin.env)).await {
                answer @ (None | Some((Reply::Failed(_), _))) => {
                    return Err(format!("{probe:?} at {level} is answered with {answer:?}"));
                }
                Some(_) => probes.pop(),
            };
        }
        Ok(())
    }
}
