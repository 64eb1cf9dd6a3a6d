//! Administrators who create keyspaces of the same names in different places, and write to them.
//!
//! Each administrator uses one node, so that a network partition separates them. Plans often start with such a partition.
//!
//! 1. [`create_keyspaces`] starts them. Under faults, they create `extra-0` with different definitions, `extra-1` with equal
//!    ones, and so on, and put a value into each. From cluster version 8, only one definition of each name may result.
//! 2. [`check_keyspaces`] queries all nodes at the end and passes the results to `check/keyspaces.rs`.
//!
//! Reports
//! - `I9/P1 what a keyspace held is reachable`: The values that were put into such a keyspace can
//!   be read.
//! - `I9 membership`: In the end all nodes know the same keyspaces.
//! - `P11 a refused keyspace is not created`: A keyspace whose creation was refused does not exist.
//! - `I9/P1 keyspaces`: An acknowledged keyspace exists with the definition that its client saw,
//!   under its name or an alias.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::{Conflict, DEFAULT_RECORD_BYTES_MAX, Keyspace, KeyspaceMap};
use atoll_protocol::quorum::Level;
use atoll_protocol::topology::{ClusterVersion, Topology};
use atoll_protocol::wire::{
    Failure, GetRequest, Invalid, KeyspaceRequest, PutBody, PutRequest, QuorumKind, Reply, Request,
};
use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;

use crate::check::keyspaces::{
    Created, Creation, Deposit, Ledger, applied_though_refused, forgotten, unreachable,
};
use crate::clients::Control;
use crate::record::Recorder;
use crate::world::World;

use super::admin::{ATTEMPTS, Admin};
use super::visitor::PATIENCE;

/// Longest pause before an administrator creates the next keyspace.
const PAUSE_MS_MAX: u64 = 2_000;

/// Conflict mode and size limit of the definitions of one name, by administrator.
const DEFINITIONS: [(Conflict, u32); 3] = [
    (Conflict::Siblings, DEFAULT_RECORD_BYTES_MAX),
    (Conflict::Lww, DEFAULT_RECORD_BYTES_MAX),
    (Conflict::Siblings, DEFAULT_RECORD_BYTES_MAX / 2),
];

/// The shared log of a run's administrative actions.
pub(super) type SharedLedger = Arc<Mutex<Ledger>>;

/// Starts administrators that create `count` keyspaces each.
pub(super) fn create_keyspaces(world: &World, control: &Control, count: u32) -> SharedLedger {
    let is_decided = world.plan().knobs.founding_version() >= ClusterVersion::V8;
    let ledger = Arc::new(Mutex::new(Ledger { is_decided, ..Ledger::default() }));
    let nodes = world.members().len();
    let seats = [0, nodes - 1, nodes / 2];
    for (seat, definition) in seats.into_iter().zip(DEFINITIONS) {
        if count == 0 {
            break;
        }
        let Some((admin, owner)) = Admin::new(world) else { break };
        let (shared, control) = ((ledger.clone(), world.recorder.clone()), control.clone());
        let topology = world.topology.clone();
        let work = async move {
            let mut admin = admin;
            for number in 0..count {
                let pause = admin.prng.below(PAUSE_MS_MAX);
                admin.env.sleep(Duration::from_millis(pause)).await;
                if control.is_over() {
                    return;
                }
                // All administrators use the same definition for odd-numbered keyspaces.
                let (conflict, record_bytes_max) =
                    if number % 2 == 0 { definition } else { DEFINITIONS[0] };
                let Ok(name) = Name::new(&format!("extra-{number}")) else { return };
                let keyspace = wanted(&topology, name, (conflict, record_bytes_max));
                admin.create(seat, &keyspace, &shared).await;
                let deposit = admin.deposit(seat, keyspace.name).await;
                shared.0.lock().deposits.extend(deposit);
            }
        };
        world.exec.spawn(owner, "admin", Box::pin(work));
    }
    ledger
}

pub(super) fn wanted(topology: &Topology, name: Name, definition: (Conflict, u32)) -> Keyspace {
    let (conflict, record_bytes_max) = definition;
    let mut keyspace =
        Keyspace { name, conflict, record_bytes_max, ..Keyspace::default_for(topology) };
    keyspace.id = keyspace.derive_id();
    keyspace
}

/// The request that creates `keyspace`.
pub(super) fn creation(keyspace: &Keyspace) -> Request {
    Request::CreateKeyspace(KeyspaceRequest {
        name: keyspace.name.clone(),
        replication_factor: Vec::new(),
        conflict: keyspace.conflict,
        ttl: None,
        record_bytes_max: Some(keyspace.record_bytes_max),
    })
}

impl Admin {
    async fn create(
        &mut self,
        node: usize,
        keyspace: &Keyspace,
        shared: &(SharedLedger, Recorder),
    ) {
        let (ledger, recorder) = shared;
        let request = creation(keyspace);
        let reply = self.ask(node, &request, Bytes::new()).await;
        let is_decided = ledger.lock().is_decided;
        let outcome = match &reply {
            // Either the name was taken, or the definition was stored and then lost the name to another.
            Some((Reply::Failed(Failure::Invalid(Invalid::Keyspace { .. })), _)) if !is_decided => {
                Created::Maybe
            }
            Some((Reply::Failed(failure), _)) if !failure.may_have_applied() => {
                recorder.reach("keyspace refused");
                Created::Refused
            }
            _ => Created::Maybe,
        };
        ledger.lock().creations.push(Creation { id: keyspace.id, outcome });
        if !matches!(reply, Some((Reply::KeyspaceCreated { .. }, _))) {
            return;
        }
        recorder.reach("keyspace created under faults");
        let view = self.view(node).await;
        let stands = view.as_ref().and_then(|view| view.keyspaces.by_name(&keyspace.name));
        if let Some(keyspace) = stands {
            recorder.state().keyspaces_acked.push(keyspace.clone());
        }
    }

    /// Puts a value that no other client writes.
    pub(super) async fn deposit(&mut self, node: usize, keyspace: Name) -> Option<Deposit> {
        let key = Bytes::from(format!("{keyspace}/{node}/{}", self.requests));
        let value = Bytes::from(format!("value of {node}"));
        let request = Request::Put(PutRequest {
            keyspace: keyspace.clone(),
            key: key.clone(),
            level: Level::One,
            context: None,
            body: PutBody::Value,
            ttl: None,
            quorum: QuorumKind::Strict,
            at_least: None,
        });
        let (reply, _) = self.ask(node, &request, value.clone()).await?;
        matches!(reply, Reply::Put(_)).then_some(Deposit { keyspace, key, value })
    }

    /// Reads the values of a key in one keyspace.
    pub(super) async fn values(&mut self, keyspace: &Name, key: &Bytes) -> Vec<Bytes> {
        let (keyspace, key) = (keyspace.clone(), key.clone());
        let request = Request::Get(GetRequest { keyspace, key, level: Level::All, at_least: None });
        for _ in 0..ATTEMPTS {
            let Some((Reply::Get { cells, .. }, payload)) =
                self.ask(0, &request, Bytes::new()).await
            else {
                continue;
            };
            let mut rest = payload;
            let lengths = cells.iter().map(|cell| cell.length as usize);
            return lengths.map(|length| rest.split_to(length.min(rest.len()))).collect();
        }
        Vec::new()
    }
}

/// The keyspaces and values that the nodes report at the end.
#[derive(Default)]
struct FinalReports {
    maps: Vec<Option<KeyspaceMap>>,
    found: BTreeMap<Bytes, Vec<Bytes>>,
    is_complete: bool,
}

/// Every acknowledged keyspace is known everywhere with all that was written to it, and all nodes agree (I9).
pub(super) fn check_keyspaces(world: &mut World, ledger: &SharedLedger) {
    let Some((mut admin, owner)) = Admin::new(world) else { return };
    let (reports, count) = (Arc::new(Mutex::new(FinalReports::default())), world.members().len());
    let (shared, deposits) = (reports.clone(), ledger.lock().deposits.clone());
    let work = async move {
        let ask = |node, mut admin: Admin| async move {
            admin.view(node).await.map(|view| view.keyspaces)
        };
        let asked: Vec<_> = (0..count).map(|node| ask(node, admin.sibling())).collect();
        let maps = join_all(asked).await;
        shared.lock().maps = maps;
        let known = shared.lock().maps.iter().flatten().next().cloned().unwrap_or_default();
        for deposit in deposits {
            for keyspace in known.iter().filter(|keyspace| deposit.may_be_in(&keyspace.name)) {
                let values = admin.values(&keyspace.name, &deposit.key).await;
                shared.lock().found.entry(deposit.key.clone()).or_default().extend(values);
            }
        }
        shared.lock().is_complete = true;
    };
    world.exec.spawn(owner, "reader", Box::pin(work));
    let end = world.exec.now().after(PATIENCE);
    let all = reports.clone();
    world.run_until(end, move |_| all.lock().is_complete);
    judge(world, &reports.lock(), &ledger.lock());
}

fn judge(world: &World, reports: &FinalReports, ledger: &Ledger) {
    let recorder = &world.recorder;
    let digests: Vec<u64> = reports.maps.iter().flatten().map(KeyspaceMap::digest).collect();
    let is_short = digests.len() < world.members().len();
    if is_short || digests.windows(2).any(|pair| pair.first() != pair.last()) {
        recorder.find("I9 membership", format!("nodes disagree on the keyspaces: {digests:?}"));
    }
    let (acked, has_forgotten) = {
        let state = recorder.state();
        (state.keyspaces_acked.clone(), !state.history.forgettings.is_empty())
    };
    for map in reports.maps.iter().flatten() {
        for problem in applied_though_refused(&ledger.creations, map) {
            recorder.find("P11 a refused keyspace is not created", problem);
        }
        // A definition is acknowledged once a single node stores it, and that node may have been wiped.
        for problem in acked.iter().filter_map(|seen| forgotten(seen, map)) {
            if !has_forgotten {
                recorder.find("I9/P1 keyspaces", problem);
            }
        }
        if map.iter().any(|keyspace| keyspace.name.as_str().starts_with("extra-0.")) {
            recorder.reach("keyspace defined twice");
            // A cluster whose nodes have all lost their metadata starts again at version 1.
            if ledger.is_decided && !has_forgotten {
                recorder.find(
                    "I9/P1 keyspaces",
                    "the voters have let a name be defined twice".to_owned(),
                );
            }
        }
    }
    if has_forgotten {
        return;
    }
    for problem in unreachable(&ledger.deposits, &reports.found) {
        recorder.find("I9/P1 what a keyspace held is reachable", problem);
    }
}
