//! Writes that depend on the current value: changes of serial keys, Redis commands, native edits and patches. They queue at one replica.
//!
//! ```text
//! change ─▶ route.rs ─this node─▶ queue.rs ─batch─▶ serial/propose.rs for a serial key, otherwise rounds.rs or patch.rs
//!               └─▶ forward.rs ─▶ another replica
//! ```
//!
//! Invariants
//! - Safety does not depend on which replica proposes. Routing only avoids prepares and contention.
//! - A change goes to a second proposer only if the first has certainly not run it, or if it is safe to repeat.

mod dropped;
mod edit;
mod redis;
mod serial;
mod route;
mod locks;
mod waits;
mod forward;
mod rename;
mod patch;
mod rounds;
mod non_serial;
mod queue;
mod threads;
mod scripts;
mod readers;
#[cfg(test)]
mod tests;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::record::{Holder, Record};
use atoll_protocol::redis::{Operation, encode_operations};
use atoll_protocol::serial::{Action, Change, Step};
use atoll_protocol::time::MonoTime;
use atoll_protocol::types::{Reply, Rules};
use atoll_protocol::wire::{Extensions, Failure, Invalid, SerialReply};
use bytes::Bytes;

use super::coordinator::{
    Answer, ChangingGets, Coordinator, Get, GetAnswer, OperationSlot, Target,
};
use crate::cluster::net::Peers;
use crate::cluster::state::Cluster;
use crate::deps::Deps;
use crate::runtime::env::Env;
use crate::runtime::tasks::Tasks;
use crate::store::replica::Replica;
use crate::telemetry::conditions::Conditions;
use crate::telemetry::counters::Counters;
use crate::telemetry::{Arrival, DurationHistogram};

pub(crate) use edit::EditCall;
use locks::Blocked;
pub(crate) use patch::refusal_of_patches;
use queue::EditQueues;
pub(crate) use readers::NoteReader;
pub use redis::{RedisCall, RedisScan};
pub(super) use scripts::Channels;
pub use scripts::{ScriptId, Scripts};
pub(crate) use serial::{
    Across, AskDriver, DriveTransaction, Driven, Forwarded, StorePart, TransactionRequest,
};
use threads::Cost;
use waits::Waited;

/// Routes changes, and runs their queues and transactions. Their gets, puts and offers are operations of the coordinator.
/// Cheap to clone.
#[derive(Clone)]
pub struct KeyChanges(Arc<Shared>);

/// The handles and the state of [`KeyChanges`].
pub struct Shared {
    coordinator: Coordinator,
    env: Env,
    cluster: Arc<Cluster>,
    peers: Arc<Peers>,
    replica: Replica,
    tasks: Tasks,
    counters: Counters,
    conditions: Conditions,
    /// `purge_after`: a purge forgets which rounds took effect, so no change may run longer.
    change_time_max: Duration,
    queues: EditQueues,
    transactions: serial::Transactions,
    resolutions: serial::Resolutions,
    readers: readers::Readers,
    scripts: Scripts,
    lock_waits: DurationHistogram,
}

/// A write that depends on the current value of its key: a change of a serial key, Redis operations, a native edit, or a patch.
pub struct KeyChange {
    /// The key.
    pub target: Target,
    /// The consistency level. For a serial key it is raised to at least `QUORUM`.
    pub level: Level,
    /// The change to apply.
    pub change: Change,
    /// The value that the change writes, if any.
    pub value: Bytes,
    /// How often it has been forwarded.
    pub hops: u8,
    /// When the client stops waiting; at most `purge_after` from now, because a purge forgets which rounds took effect.
    pub deadline: MonoTime,
    /// The arrival time and trace context.
    pub arrival: Arrival,
}

/// The result of a change.
pub struct Decided {
    /// The reply for the client.
    pub reply: SerialReply,
    /// The key after the change, if the change returns it.
    pub record: Option<Record>,
    /// The replies of its operations, or the new value of a patch.
    pub replies: Vec<Reply>,
}

/// Work that the proposer of a change does outside the key's queue, so that other changes never wait for it. It travels with a
/// forwarded change as an extension.
#[derive(Clone)]
pub(crate) enum Preparation {
    /// Fetch the writes that this encoded context of a session covers.
    Session(Box<[u8]>),
    /// Copy the value to this key, and then remove it.
    Rename(Box<[u8]>),
    /// Run a [`Step`] of a transaction instead. Between nodes, the step is the change's value.
    Step,
}

/// An admitted change.
struct Pending {
    request: KeyChange,
    answer: Answer<Decided>,
    preparation: Option<Preparation>,
    /// The writes that were fetched for its session.
    fetched: Option<Box<Record>>,
    /// The step of a transaction that replaces the change.
    step: Option<Arc<Step>>,
    /// Set once it has waited for a lock.
    waited: Option<Arc<Waited>>,
    _slot: OperationSlot,
}

impl KeyChange {
    /// The change that runs `operations`, which are Redis commands or one native edit. The wire format has one action for both.
    fn of_operations(
        target: Target,
        rules: Rules,
        operations: &[Operation],
        level: Level,
        deadline: MonoTime,
        arrival: Arrival,
    ) -> Result<Self, Failure> {
        let value = encode_operations(operations)
            .map_err(|error| Invalid::Message { detail: error.to_string() })?;
        let change = Change::always(Action::Redis(rules));
        Ok(Self { target, level, change, value, hops: 0, deadline, arrival })
    }
}

impl Decided {
    /// The new value, if the change was a patch that has applied. Otherwise it is empty.
    pub fn patched_value(&self) -> Bytes {
        if let [Reply::Bulk(value)] = self.replies.as_slice() {
            value.clone()
        } else {
            Bytes::new()
        }
    }
}

impl Pending {
    fn new(
        request: KeyChange,
        preparation: Option<Preparation>,
        step: Option<Arc<Step>>,
        answer: Answer<Decided>,
        slot: OperationSlot,
    ) -> Self {
        Self { request, answer, preparation, fetched: None, step, waited: None, _slot: slot }
    }

    /// Whether it can be sent again after an unknown outcome, and may then be reported as not applied.
    fn is_read(&self) -> bool {
        self.request.change.action == Action::Read && self.step.is_none()
    }

    /// Whether it may be forwarded once more.
    fn may_move(&self) -> bool {
        self.request.hops < route::HOPS_MAX
    }

    /// The attempt for which it takes a lock or a claim.
    fn holder(&self) -> Option<Holder> {
        self.step.as_ref()?.holder()
    }

    /// Whether it is a step that ends a transaction. Those wait for no lock, and overtake all other changes.
    fn ends_transaction(&self) -> bool {
        self.step.as_ref().is_some_and(|step| step.taken_lock().is_none())
    }
}

impl Preparation {
    /// The preparation that a peer asks for.
    pub(crate) fn of(extensions: &Extensions) -> Option<Self> {
        let session = || extensions.session.clone().map(Self::Session);
        let step = extensions.is_transaction_step.then_some(Self::Step);
        step.or_else(|| extensions.rename_to.clone().map(Self::Rename)).or_else(session)
    }

    fn into_extensions(self) -> Extensions {
        let mut extensions = Extensions::NONE;
        match self {
            Self::Session(context) => extensions.session = Some(context),
            Self::Rename(key) => extensions.rename_to = Some(key),
            Self::Step => extensions.is_transaction_step = true,
        }
        extensions
    }
}

impl KeyChanges {
    /// The changes of the node that `coordinator` belongs to. None may run longer than `purge_after`.
    pub fn new(deps: &Deps, coordinator: &Coordinator, purge_after: Duration) -> Self {
        let Deps { env, cluster, peers, replica, tasks, counters, conditions, .. } = deps.clone();
        let shared = Arc::new(Shared {
            coordinator: coordinator.clone(),
            queues: EditQueues::new(env.sizing()),
            scripts: Scripts::new(env.clone()),
            env,
            cluster,
            peers,
            replica,
            tasks,
            counters,
            conditions,
            change_time_max: purge_after,
            transactions: serial::Transactions::default(),
            resolutions: serial::Resolutions::default(),
            readers: readers::Readers::default(),
            lock_waits: DurationHistogram::default(),
        });
        coordinator.set_changing_gets(Arc::<Shared>::downgrade(&shared));
        Self(shared)
    }

    /// Begins a change of a serial key, here or at another replica. Returns at once.
    pub fn change(&self, request: KeyChange, answer: Answer<Decided>) {
        self.route(request, None, answer);
    }

    /// The Lua engine and the cached scripts.
    pub fn scripts(&self) -> &Scripts {
        &self.scripts
    }
}

impl Deref for KeyChanges {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl ChangingGets for Shared {
    fn settle(self: Arc<Self>, get: Get, found: Option<GetAnswer>, answer: Answer<GetAnswer>) {
        KeyChanges(self).settle(get, found, answer);
    }

    fn touch(self: Arc<Self>, get: Get, ttl: Duration, answer: Answer<GetAnswer>) {
        KeyChanges(self).touch_by_edit(get, ttl, answer);
    }
}
