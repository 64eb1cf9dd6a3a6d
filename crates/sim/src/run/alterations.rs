//! An administrator who alters, drops and restores one keyspace under faults, each time at another node, and erases a second one.
//!
//! Once everything has healed (I31):
//! 1. The first keyspace has all its values, and reflects either the last acknowledged change or a change with an unknown
//!    outcome.
//! 2. No node stores a record of the erased keyspace, and a new keyspace with its name is empty.
//!
//! With an odd number of changes above one, a third keyspace is recreated after each change (`recreation.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_node::store::replica::StoredKey;
use atoll_protocol::change::Reason;
use atoll_protocol::ids::{KeyspaceId, Name, NodeIndex};
use atoll_protocol::keyspace::{Conflict, Keyspace};
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::topology::{KeyspaceEdit, KeyspaceSettings};
use atoll_protocol::wire::methods::{AlterKeyspace, GetKeyspaceSettings};
use atoll_protocol::wire::{Call, Reply, Request, from_json};
use bytes::Bytes;
use parking_lot::Mutex;

use super::admin::Admin;
use super::keyspaces::{creation, wanted};
use super::passwords::Rotation;
use super::recreation::Recreation;
use super::visitor::PATIENCE;
use crate::check::keyspaces::Deposit;
use crate::record::Recorder;
use crate::world::World;

/// In the end, a keyspace is as its last acknowledged change left it. A restored one has its
/// values, and no node stores those of an erased one.
const INVARIANT: &str = "I31 a changed keyspace stays so";

/// The two record size limits, in bytes, between which the keyspace alternates.
const LIMITS: [u32; 2] = [1_000, 2_000];

/// How long the dropped keyspace can be restored: longer than any clock jump.
const KEEP: Duration = Duration::from_hours(24 * 365 * 100);

/// Pause before a request is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The progress of the administrator that alters keyspaces, shared with its task; `None` if the run has no such administrator.
pub(super) type Altered = Option<Arc<Mutex<Stage>>>;

/// The administrator's progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    UnderFaults,
    Healed,
    Checked,
}

/// The permitted final values of one setting.
struct Possible<T> {
    acknowledged: T,
    /// Changes with an unknown outcome. A paused node may apply them at any later time.
    unknown: Vec<T>,
}

impl<T: PartialEq> Possible<T> {
    fn new(acknowledged: T) -> Self {
        Self { acknowledged, unknown: Vec::new() }
    }

    fn note(&mut self, wanted: T, reply: Option<&Reply>) {
        match reply {
            Some(Reply::Keyspaces(_) | Reply::Call(_)) => self.acknowledged = wanted,
            Some(Reply::Changed(Err(rejection))) if rejection.reason != Reason::Undecided => {}
            Some(Reply::Failed(failure)) if !failure.may_have_applied() => {}
            _ => self.unknown.push(wanted),
        }
    }

    fn allows(&self, found: &T) -> bool {
        self.acknowledged == *found || self.unknown.contains(found)
    }
}

struct Alterer {
    admin: Admin,
    recorder: Recorder,
    nodes: usize,
    kept: Keyspace,
    erased: Keyspace,
    limit: Possible<u32>,
    is_dropped: Possible<bool>,
    passwords: Rotation,
    deposits: Vec<Deposit>,
    /// For each key of the keyspace `kept`, whether each running node stored it when its put was acknowledged.
    holdings: BTreeMap<Bytes, BTreeMap<NodeIndex, bool>>,
}

/// Starts an administrator that makes the workload's keyspace changes, spread over `span`.
pub(super) fn alter_keyspaces(world: &World, span: Duration) -> Altered {
    let count = Some(world.plan().workload.data.keyspace_changes).filter(|count| *count > 0)?;
    let (admin, owner) = Admin::new(world)?;
    let define = |name| {
        Some(wanted(&world.topology, Name::new(name).ok()?, (Conflict::Siblings, LIMITS[0])))
    };
    let mut alterer = Alterer {
        admin,
        recorder: world.recorder.clone(),
        nodes: world.members().len(),
        kept: define("altered")?,
        erased: define("erased")?,
        limit: Possible::new(LIMITS[0]),
        is_dropped: Possible::new(false),
        passwords: Rotation::new(Name::new("shop").ok()?),
        deposits: Vec::new(),
        holdings: BTreeMap::new(),
    };
    let recreates =
        count > 1 && count % 2 == 1 && world.plan().knobs.founding_version() >= ClusterVersion::V5;
    let mut recreation = define("recreated").filter(|_| recreates).map(|definition| Recreation {
        definition,
        recorder: world.recorder.clone(),
        nodes: alterer.nodes,
        cached: None,
    });
    let stage = Arc::new(Mutex::new(Stage::UnderFaults));
    let (shared, env) = (stage.clone(), alterer.admin.env.clone());
    let work = async move {
        alterer.create(&alterer.kept.clone()).await;
        alterer.create(&alterer.erased.clone()).await;
        for number in 0..count {
            if *shared.lock() == Stage::UnderFaults {
                env.sleep(env.jitter(span / (2 * count))).await;
                alterer.change().await;
                alterer.passwords.step(&mut alterer.admin, alterer.nodes).await;
                if let Some(recreation) = &mut recreation {
                    recreation.step(&mut alterer.admin).await;
                }
            }
            if number == count / 2 {
                alterer.drop_for_good().await;
            }
        }
        while *shared.lock() == Stage::UnderFaults {
            env.sleep(RETRY_DELAY).await;
        }
        alterer.check_erased().await;
        alterer.check_kept().await;
        alterer.passwords.check(&mut alterer.admin, alterer.nodes, &alterer.recorder).await;
        alterer.check_comments().await;
        *shared.lock() = Stage::Checked;
    };
    world.exec.spawn(owner, "admin", Box::pin(work));
    Some(stage)
}

/// Tells the administrator to check both keyspaces, unless it already has.
pub(super) fn check_altered(world: &mut World, altered: &Altered) {
    let Some(stage) = altered.as_ref().filter(|stage| *stage.lock() == Stage::UnderFaults) else {
        return;
    };
    *stage.lock() = Stage::Healed;
    let end = world.exec.now().after(2 * PATIENCE);
    if !world.run_until(end, |_| *stage.lock() == Stage::Checked) {
        world.recorder.find("I13 liveness", "keyspaces cannot be changed".to_owned());
    }
}

/// The keyspace comment to set with `limit`. The first limit has none, so the topology document's format version both rises and
/// falls.
fn comment_for(limit: u32) -> Option<&'static str> {
    (limit != LIMITS[0]).then_some("raised")
}

impl Alterer {
    async fn ask_any(&mut self, request: &Request) -> Option<Reply> {
        let node = self.admin.prng.index(self.nodes);
        Some(self.admin.ask(node, request, Bytes::new()).await?.0)
    }

    /// Asks a random node for the definition of keyspace `name`, and whether it is dropped.
    async fn look(&mut self, name: &Name) -> Option<(Keyspace, bool)> {
        let Reply::Keyspaces(reports) = self.ask_any(&Request::Keyspaces).await? else {
            return None;
        };
        let report = reports.into_iter().find(|report| report.definition.name == *name)?;
        Some((report.definition, report.dropped_until.is_some()))
    }

    async fn create(&mut self, keyspace: &Keyspace) {
        self.ask_any(&creation(keyspace)).await;
        while !matches!(self.look(&keyspace.name).await, Some((_, false))) {
            self.admin.env.sleep(RETRY_DELAY).await;
            self.ask_any(&creation(keyspace)).await;
        }
    }

    /// Puts a value into each keyspace, and makes one change.
    async fn change(&mut self) {
        let keyspace = self.kept.name.clone();
        for name in [keyspace.clone(), self.erased.name.clone()] {
            let node = self.admin.prng.index(self.nodes);
            let Some(deposit) = self.admin.deposit(node, name).await else { continue };
            if deposit.keyspace == keyspace {
                let holdings = self.recorder.holdings(&StoredKey::new(self.kept.id, &deposit.key));
                self.holdings.insert(deposit.key.clone(), holdings);
            }
            self.deposits.push(deposit);
        }
        let reply;
        if self.is_dropped.acknowledged {
            reply = self.restore().await;
            self.is_dropped.note(false, reply.as_ref());
        } else if self.admin.prng.per_mille(250) {
            reply = self.ask_any(&Request::DropKeyspace { keyspace, keep: KEEP }).await;
            self.is_dropped.note(true, reply.as_ref());
        } else {
            let limit = LIMITS[0] + LIMITS[1] - self.limit.acknowledged;
            reply = self.ask_any(&self.set_limit(limit)).await;
            self.limit.note(limit, reply.as_ref());
        }
        if matches!(reply, Some(Reply::Keyspaces(_) | Reply::Call(_))) {
            self.recorder.reach("keyspace changed under faults");
        }
    }

    /// Builds a request that sets the keyspace's record size limit, and atomically the matching comment.
    fn set_limit(&self, limit: u32) -> Request {
        let keyspace = self.kept.name.clone();
        let mut alter = AlterKeyspace::new(keyspace, KeyspaceSettings::default());
        alter.settings.record_bytes_max = Some(limit);
        alter.settings.comment = Some(comment_for(limit).unwrap_or_default().to_owned());
        Request::Call(Call::new(&alter))
    }

    async fn check_comments(&mut self) {
        let request = Request::Call(Call::new(&GetKeyspaceSettings::default()));
        for node in 0..self.nodes {
            let Some((Reply::Call(json), _)) = self.admin.ask(node, &request, Bytes::new()).await
            else {
                continue;
            };
            let all: BTreeMap<KeyspaceId, KeyspaceSettings> = from_json(&json).expect("a result");
            if let Some(found) = all.get(&self.kept.id)
                && found.comment.as_deref() != found.record_bytes_max.and_then(comment_for)
            {
                return self.recorder.find(INVARIANT, format!("n{node} has {found:?}"));
            }
        }
    }

    async fn restore(&mut self) -> Option<Reply> {
        let (keyspace, edit) = (self.kept.name.clone(), KeyspaceEdit::Name(self.kept.name.clone()));
        self.ask_any(&Request::ChangeKeyspace { keyspace, edit }).await
    }

    async fn drop_for_good(&mut self) {
        let node = self.admin.prng.index(self.nodes);
        self.drop_for_good_at(node).await;
    }

    async fn drop_for_good_at(&mut self, node: usize) {
        let (keyspace, keep) = (self.erased.name.clone(), Duration::ZERO);
        self.admin.ask(node, &Request::DropKeyspace { keyspace, keep }, Bytes::new()).await;
    }

    async fn check_erased(&mut self) {
        let (erased, env) = (self.erased.clone(), self.admin.env.clone());
        let deposits = self.deposits.extract_if(.., |deposit| deposit.keyspace == erased.name);
        let keys: Vec<Bytes> = deposits.map(|deposit| deposit.key).collect();
        let end = env.mono().after(PATIENCE);
        let mut attempts = 0;
        for key in &keys {
            while let Some(node) = self.recorder.any_holder(&StoredKey::new(erased.id, key)) {
                if env.mono() >= end {
                    return self
                        .recorder
                        .find(INVARIANT, format!("n{} still stores {key:?}", node.0));
                }
                // The first attempt may have failed or used a clock that is ahead, so try each node in turn.
                self.drop_for_good_at(attempts % self.nodes).await;
                attempts += 1;
                env.sleep(4 * RETRY_DELAY).await;
            }
            self.recorder.reach("keyspace erased");
        }
        self.create(&erased).await;
        for key in keys {
            if !self.admin.values(&erased.name, &key).await.is_empty() {
                self.recorder.find(INVARIANT, format!("{key:?} is back in a new keyspace"));
            }
        }
    }

    /// Whether the node that acknowledged the put of `key` may have lost its disk. Puts use `ONE`, so it may have had the only
    /// copy.
    fn may_be_lost(&self, key: &Bytes) -> bool {
        let lacked =
            |node| self.holdings.get(key).and_then(|holders| holders.get(node)) == Some(&false);
        self.recorder.state().history.forgettings.iter().any(|forgot| !lacked(&forgot.node))
    }

    async fn check_kept(&mut self) {
        let name = self.kept.name.clone();
        // Wait for gossip to bring the last change to all nodes.
        self.admin.env.sleep(10 * RETRY_DELAY).await;
        for _ in 0..self.nodes {
            let Some((found, is_dropped)) = self.look(&name).await else { continue };
            let limit = found.record_bytes_max;
            if !self.limit.allows(&limit) || !self.is_dropped.allows(&is_dropped) {
                let detail = format!("`{name}` has the limit {limit}; dropped: {is_dropped}");
                return self.recorder.find(INVARIANT, detail);
            }
        }
        let end = self.admin.env.mono().after(PATIENCE / 2);
        for Deposit { key, value, .. } in std::mem::take(&mut self.deposits) {
            if self.may_be_lost(&key) {
                continue;
            }
            while !self.admin.values(&name, &key).await.contains(&value) {
                if self.admin.env.mono() >= end {
                    return self.recorder.find(INVARIANT, format!("`{name}` has lost {key:?}"));
                }
                self.restore().await;
                self.admin.env.sleep(RETRY_DELAY).await;
            }
        }
    }
}
