//! A client that uses keyspaces with residency rules through every node, while the disks abroad are searched (I82 to I84).
//!
//! Each key and value contains a marker. Two keyspaces are created with a rule; the serial one gets
//! transactions. A third one is replicated everywhere, and adopts the rule under faults.
//!
//! In a plan with secondary indexes, the values are JSON, and each keyspace has an index of their markers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::change::{Change, Removal};
use atoll_protocol::ids::{DcIndex, Name};
use atoll_protocol::index::Query;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::quorum::Level;
use atoll_protocol::serial::{self, Action};
use atoll_protocol::topology::{ClusterVersion, IndexDefinition, KeyspaceSettings};
use atoll_protocol::transaction::{KeyWrite, Program};
use atoll_protocol::types::RequestId;
use atoll_protocol::wire::methods::{AlterKeyspace, CreateIndex, CreateKeyspace, ResidencyState};
use atoll_protocol::wire::{
    Call, Failure, GetRequest, Invalid, PutBody, PutRequest, QuorumKind, Reply, Request,
};
use bytes::Bytes;
use parking_lot::Mutex;

use super::recovery::{Operator, await_version, perform};
use super::serial::request_of;
use super::visitor::PATIENCE;
use crate::history::LossKind;
use crate::plan::Plan;
use crate::world::{Search, World};

/// No file outside its datacenter has a marker of a keyspace that was created with a rule, or that
/// took its name, also after that datacenter is lost.
pub(super) const STAYS_HOME: &str = "I82/P13 a resident keyspace reaches no disk abroad";
/// Once the topology says `holds`, no file outside its datacenter has a marker of a keyspace that
/// adopted the rule, except on disks that returned to an earlier state.
const LEAVES: &str = "I83/P13 no file abroad has a keyspace whose rule holds";
/// After healing, the rule holds, and gets at `LOCAL_QUORUM` from abroad return the acknowledged
/// keys.
const USABLE: &str = "I84/P13 an adoption ends, and default levels work abroad";

const RESIDENT: &str = "resident";
const SERIAL: &str = "resident-serial";
const ADOPTING: &str = "adopting";

/// The name of the index of each keyspace, and of its field.
const INDEX: &str = "marker";

const RESIDENT_MARKER: &str = "born@home/";
const ADOPTING_MARKER: &str = "moved@home/";

/// The number of keys in each keyspace.
const KEYS: u64 = 12;

/// The simulated time between two searches. A log outlives it, unless its memtable is flushed.
const SEARCH_INTERVAL: Duration = Duration::from_millis(400);

/// The TTL of values, which is longer than any run and any clock jump. A touch doubles it.
const TTL: Duration = Duration::from_hours(24 * 365 * 10);

const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The keyspaces of this workload.
#[derive(Clone)]
pub(super) struct Residents {
    home: (DcIndex, Name),
    /// The initial replication factor there.
    factor: u8,
    has_transactions: bool,
    format: Format,
    /// The keys of the adopting keyspace that a majority has acknowledged.
    acknowledged: Arc<Mutex<BTreeSet<u64>>>,
}

/// The form of the values.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    Text,
    /// JSON with an indexed field.
    Indexed,
}

impl Format {
    fn of(plan: &Plan) -> Self {
        if plan.workload.data.document_clients > 0 { Self::Indexed } else { Self::Text }
    }
}

impl Residents {
    /// Creates the keyspaces, if the plan has them. Their home is the first datacenter with the most replicas.
    pub(super) fn create(world: &mut World) -> Option<Self> {
        let data = Some(world.plan().workload.data).filter(|data| data.resident_pause_ms > 0)?;
        let topology = world.topology.clone();
        let (index, dc) = topology
            .dc_indices()
            .zip(topology.dcs())
            .min_by_key(|(_, dc)| u8::MAX - dc.replication_factor)?;
        let residents = Self {
            home: (index, dc.name.clone()),
            factor: dc.replication_factor,
            has_transactions: data.serial_clients > 0,
            format: Format::of(world.plan()),
            acknowledged: Arc::default(),
        };
        await_version(world, ClusterVersion::V7);
        for keyspace in
            [RESIDENT, ADOPTING].into_iter().chain(residents.has_transactions.then_some(SERIAL))
        {
            let mut request = CreateKeyspace::new(name(keyspace));
            request.serial = keyspace == SERIAL;
            if keyspace != ADOPTING {
                request.settings = residents.rule();
            }
            create(world, request)?;
            create_index(world, keyspace);
        }
        Some(residents)
    }

    /// Starts the client for `span`.
    pub(super) fn start(&self, world: &World, span: Duration) {
        let (residents, pause) = (self.clone(), world.plan().workload.data.resident_pause_ms);
        Operator::start(world, world.members().len(), async move |mut client| {
            let (env, began) = (client.admin.env.clone(), client.admin.env.mono());
            client.admin.budget = RETRY_DELAY * 2;
            let mut is_adopted = false;
            while env.mono().since(began) < span {
                residents.use_any(&mut client).await;
                env.sleep(Duration::from_millis(pause.into())).await;
                if !is_adopted && env.mono().since(began) > span / 3 {
                    is_adopted = matches!(
                        client.ask(&residents.adoption()).await,
                        Some((Reply::Call(_), _))
                    );
                }
            }
        });
    }

    /// Completes the adoption in the healed cluster, uses the keyspaces from abroad, and creates one again.
    pub(super) fn check(&self, world: &mut World) {
        let adoption = self.adoption();
        perform(world, async move |mut client| client.create_keyspace(&adoption).await);
        let end = world.exec.now().after(PATIENCE);
        while !(world.has_one_topology() && holds(world)) {
            if world.exec.now() >= end {
                let rules = world.residency();
                return world.recorder.find(USABLE, format!("the rule does not hold: {rules:?}"));
            }
            world.run_until(world.exec.now().after(RETRY_DELAY), |_| false);
        }
        world.recorder.reach("residency rule adopted");
        self.search(world, Search::Decoded);
        self.use_default_levels(world);
        let drop = Change::DropKeyspace { keyspace: name(RESIDENT), keep: Duration::ZERO };
        // A retry finds no keyspace.
        perform(world, async move |mut client| {
            while !matches!(
                client.ask(&Request::Change(drop.clone())).await,
                Some((Reply::Changed(Ok(_)) | Reply::Failed(Failure::Invalid(_)), _))
            ) {}
        });
        let mut again = CreateKeyspace::new(name(RESIDENT));
        if world.plan().workload.factor_changes > 0 {
            // `default` may have fewer replicas at home by now than the plan's faults need, or none.
            again.replication_factor = vec![(self.home.1.clone(), self.factor)];
        }
        create(world, again);
        create_index(world, RESIDENT);
        write_once(world);
        self.search(world, Search::Decoded);
    }

    fn rule(&self) -> KeyspaceSettings {
        let mut settings = KeyspaceSettings::default();
        settings.residency = Some([self.home.1.clone()].into());
        settings
    }

    fn adoption(&self) -> Request {
        Request::Call(Call::new(&AlterKeyspace::new(name(ADOPTING), self.rule())))
    }

    async fn use_any(&self, client: &mut Operator) {
        let (node, prng) = (client.seat(), &mut client.admin.prng);
        let (keyspace, number) =
            (if prng.per_mille(500) { RESIDENT } else { ADOPTING }, prng.below(KEYS));
        let is_query = self.format == Format::Indexed && prng.per_mille(100);
        let (request, payload) = match prng.below(8) {
            _ if is_query => {
                let query = Query::new(name(keyspace), name(INDEX), Level::LocalQuorum);
                (Request::Call(Call::new(&query)), Bytes::new())
            }
            0 | 1 if self.has_transactions => transaction(
                RequestId::from_parts(
                    client.admin.env.wall(),
                    client.admin.env.random_u64().into(),
                ),
                number,
                self.format,
            ),
            0..=3 => (Request::Touch(get(keyspace, number, Level::Quorum), TTL * 2), Bytes::new()),
            4 => put(keyspace, number, Level::LocalQuorum, QuorumKind::Sloppy, self.format),
            _ => put(keyspace, number, Level::Quorum, QuorumKind::Strict, self.format),
        };
        match (client.admin.ask(node, &request, payload).await, request) {
            (Some((Reply::Put(_), _)), Request::Put(PutRequest { level: Level::Quorum, .. }))
                if keyspace == ADOPTING =>
            {
                _ = self.acknowledged.lock().insert(number)
            }
            (Some((Reply::Call(_), _)), _) => {
                client.recorder.reach("transaction in a resident keyspace")
            }
            (Some((Reply::Page { items, .. }, _)), _) if !items.is_empty() => {
                client.recorder.reach("keyspace with a residency rule queried")
            }
            _ => {}
        }
    }

    pub(super) fn search(&self, world: &World, search: Search) {
        let [resident, adopting] = [RESIDENT_MARKER, ADOPTING_MARKER].map(str::as_bytes);
        if let Some(found) = world.find_abroad(self.home.0, &[resident], search, |_| true) {
            world.recorder.find(STAYS_HOME, found);
        }
        // Nothing is promised for a disk that has returned to an earlier state.
        let forgettings = world.recorder.state().history.forgettings.clone();
        let is_current = |node| forgettings.iter().all(|forgot| forgot.node != node);
        if holds(world)
            && let Some(found) = world.find_abroad(self.home.0, &[adopting], search, is_current)
        {
            world.recorder.find(LEAVES, found);
        }
    }

    /// Reads the adopted keys at the SDK's default level, through nodes abroad.
    fn use_default_levels(&self, world: &mut World) {
        let abroad: Vec<usize> = world
            .running()
            .into_iter()
            .filter(|node| node.dc != self.home.1)
            .map(|node| node.process.0)
            .collect();
        let may_lack = !world.recorder.state().history.forgettings.is_empty();
        let keys = self.acknowledged.lock().clone();
        perform(world, async move |mut client| {
            client.seats = abroad;
            for number in 0..KEYS {
                let request = Request::Get(get(ADOPTING, number, Level::LocalQuorum));
                let problem = loop {
                    match client.ask(&request).await.map(|(reply, _)| reply) {
                        Some(Reply::Get { cells, .. }) => {
                            break (cells.is_empty() && keys.contains(&number) && !may_lack)
                                .then(|| "is lost".to_owned());
                        }
                        Some(Reply::Failed(Failure::Invalid(refusal @ Invalid::Level { .. }))) => {
                            break Some(refusal.to_string());
                        }
                        other => client.note(format!("{request:?}, answered with {other:?}")),
                    }
                    client.admin.env.sleep(RETRY_DELAY).await;
                };
                if let Some(problem) = problem {
                    return client.recorder.find(USABLE, format!("key {number}: {problem}"));
                }
            }
        });
    }
}

/// Runs the world for `span`, and calls `search` at intervals.
pub(super) fn run_with_searches(world: &mut World, span: Duration, search: impl Fn(&World)) {
    let end = world.exec.now().after(span);
    while world.exec.now() < end {
        world.run_until(end.min(world.exec.now().after(SEARCH_INTERVAL)), |_| false);
        search(world);
    }
}

/// Loses the home datacenter, which must be the first one and have one node, and then tries to write.
pub(super) fn lose_home(world: &mut World) -> Option<()> {
    let residents = Residents::create(world)?;
    write_once(world);
    world.lose_now(0, LossKind::Abandoned);
    let removal = Change::RemoveDc { dc: residents.home.1.clone(), removal: Removal::LostWithData };
    perform(world, async move |mut operator| operator.insist(&removal).await)?;
    super::recovery::wait_until_settled(world).then_some(())?;
    write_once(world);
    residents.search(world, Search::Decoded);
    Some(())
}

/// Whether a running node says that the rule of the adopting keyspace holds.
fn holds(world: &World) -> bool {
    world
        .residency()
        .iter()
        .any(|rule| rule.keyspace.as_str() == ADOPTING && rule.state == ResidencyState::Holds)
}

/// Creates an `lww` or serial keyspace, and waits until all nodes know it.
pub(super) fn create(world: &mut World, mut create: CreateKeyspace) -> Option<()> {
    create.conflict = Conflict::Lww;
    let request = Request::Call(Call::new(&create));
    perform(world, async move |mut client| {
        loop {
            match client.ask(&request).await.map(|(reply, _)| reply) {
                Some(reply) if crate::clients::is_created(&reply) => return,
                other => client.note(format!("{request:?}, answered with {other:?}")),
            }
            client.admin.env.sleep(RETRY_DELAY).await;
        }
    })?;
    world.run_until(world.exec.now().after(PATIENCE), World::has_one_topology).then_some(())
}

/// Indexes the markers in the values of `keyspace`, if the plan has indexes and no upgrade.
fn create_index(world: &mut World, keyspace: &str) {
    if Format::of(world.plan()) == Format::Text || world.plan().knobs.is_upgrading() {
        return;
    }
    await_version(world, ClusterVersion::V8);
    let field = format!("{INDEX}:string").parse().expect("it is a field");
    let create = CreateIndex::new(name(keyspace), name(INDEX), IndexDefinition::new(vec![field]));
    let request = Request::Call(Call::new(&create));
    perform(world, async move |mut client| client.create_keyspace(&request).await);
}

/// Tries one put at `ALL`.
fn write_once(world: &mut World) {
    let format = Format::of(world.plan());
    let (request, value) = put(RESIDENT, 0, Level::All, QuorumKind::Strict, format);
    perform(world, async move |mut client| {
        let node = client.seat();
        client.admin.ask(node, &request, value).await
    });
}

fn name(text: &str) -> Name {
    Name::new(text).expect("it is a name")
}

fn key(keyspace: &str, number: u64) -> Bytes {
    format!("{}{number}", if keyspace == ADOPTING { ADOPTING_MARKER } else { RESIDENT_MARKER })
        .into()
}

/// Some values are long enough for value files.
fn value(keyspace: &str, number: u64, format: Format) -> Bytes {
    let text = key(keyspace, number).repeat(if number.is_multiple_of(3) { 60 } else { 1 });
    match format {
        Format::Text => text.into(),
        Format::Indexed => format!(r#"{{"{INDEX}":"{}"}}"#, text.escape_ascii()).into(),
    }
}

fn get(keyspace: &str, number: u64, level: Level) -> GetRequest {
    GetRequest { keyspace: name(keyspace), key: key(keyspace, number), level, at_least: None }
}

fn put(
    keyspace: &str,
    number: u64,
    level: Level,
    quorum: QuorumKind,
    format: Format,
) -> (Request, Bytes) {
    let put = PutRequest {
        keyspace: name(keyspace),
        key: key(keyspace, number),
        level,
        context: None,
        body: PutBody::Value,
        ttl: Some(TTL),
        quorum,
        at_least: None,
    };
    (Request::Put(put), value(keyspace, number, format))
}

fn transaction(id: RequestId, first: u64, format: Format) -> (Request, Bytes) {
    let set = |number| {
        KeyWrite::new(
            key(SERIAL, number),
            serial::Change::always(Action::Put(None)),
            value(SERIAL, number, format),
        )
    };
    request_of(id, Program::Writes(vec![set(first), set(first + 1)]), &[name(SERIAL), name(SERIAL)])
}
