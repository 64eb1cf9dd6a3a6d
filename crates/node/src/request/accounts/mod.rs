//! The requests of each client name: counts them, and applies the rules of `protocol::sharing` and `protocol::admission`.
//!
//! Each thread counts in its own shard, under an uncontended lock. Requests and reports rotate the shards; there is no task.
//!
//! Invariant: memory grows with the names that were active in a shard's last two periods, not with all that ever connected.

mod report;
mod gates;
mod shard;
mod keys;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use atoll_protocol::admission::Priority;
use atoll_protocol::identity::Role;
use atoll_protocol::ids::Name;
use atoll_protocol::limits::Limit;
use atoll_protocol::sharing::{FLOOD_MIN, RateLimiter, SHARE_MIN, Share, Step};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Right;
use atoll_protocol::wire::methods::RequestCounts;
use atoll_protocol::wire::{Failure, Invalid};
use parking_lot::{Mutex, MutexGuard};

use crate::cluster::state::View;
use crate::request::coordinator::overloaded;
use crate::request::grants::KeyspaceUse;
use crate::runtime::env::Sizing;
use crate::runtime::sharded::Sharded;
use gates::{Gates, Held, Pass};
use shard::{Labels, Period, Shard, period_at};

pub(super) use gates::{AccessKind, Load, RequestClass};

/// The accounts of one node.
#[derive(Default)]
pub(super) struct Accounts {
    shards: Sharded<Shard>,
    by_role: Mutex<BTreeMap<Role, Weak<Account>>>,
    labels: Mutex<Labels>,
    gates: Arc<Gates>,
    share: Mutex<Share>,
    /// Whether `share` may currently limit each client's requests in flight. While this is false, admission does not lock it.
    is_capped: AtomicBool,
}

/// The properties of a request that accounting needs.
#[derive(Clone, Copy)]
pub(super) struct Demand<'a> {
    /// The keyspace and kind of a data request.
    pub(super) data: Option<(&'a Name, Right)>,
    /// If it has several keyspaces: its operations in each. `data` then only gives its class.
    pub(super) uses: &'a [KeyspaceUse],
    /// The request's key; empty if the request has no key or several.
    pub(super) key: &'a [u8],
    /// The same, but empty if `atoll top` must not sample it here.
    pub(super) sampled_key: &'a [u8],
    /// The number of operations in the request.
    pub(super) count: u32,
    pub(super) step: Step,
    /// Whether the request is answered synchronously, and so is not counted as in flight.
    pub(super) is_immediate: bool,
    /// The latency from which the request is assumed to have waited in a queue.
    pub(super) slow_after: Duration,
    /// The input for admission control; `None` if that does not apply to the request.
    pub(super) load: Option<Load>,
}

/// Counts a request as in flight until it is dropped.
pub(super) struct Slot {
    account: Arc<Account>,
    count: usize,
    slow_at: MonoTime,
    pass: Option<Pass>,
}

/// The state of one client that all threads share.
#[derive(Default)]
struct Account {
    gates: Arc<Gates>,
    held: Held,
    in_flight: AtomicUsize,
    limiter: Mutex<Option<RateLimiter>>,
    /// The accounting period from which the client counts as idle, and is ignored when the node's capacity is divided among the
    /// clients.
    idle_from: AtomicU64,
}

impl Accounts {
    pub(super) fn new(sizing: Sizing) -> Self {
        Self { shards: Sharded::new(sizing), ..Self::default() }
    }

    /// Admits and counts an authorized request, unless it would miss its deadline, or its client is over its rate limit or the
    /// per-client cap of an overloaded node.
    pub(super) fn charge(
        &self,
        view: &View,
        role: &Role,
        demand: Demand<'_>,
        at: MonoTime,
    ) -> Result<Option<Slot>, Failure> {
        let mut shard = self.shard(at);
        let Period { clients, keyspaces, keys } = &mut shard.current;
        let (account, counts) = match clients.get_mut(role) {
            Some(client) => client,
            None => clients.entry(role.clone()).or_insert(self.open(role)),
        };
        let slot: Option<Slot> = if demand.data.is_some() && !demand.is_immediate {
            Some(self.take_slot(account, demand, at)?)
        } else {
            None
        };
        if let Role::Client { name } = role
            && let Some(limit) = view.topology.rate_limits().get(name)
        {
            account.check_rate(*limit, demand, at)?;
        }
        let Some((keyspace, right)) = demand.data else { return Ok(slot) };
        if counts.reads + counts.writes == 0 {
            account.idle_from.store(period_at(at) + 2, Relaxed);
        }
        let whole = demand.uses.is_empty().then_some((keyspace, right, demand.count));
        let uses = demand.uses.iter().map(|used| (&used.keyspace, used.right, used.count));
        for (keyspace, right, count) in whole.into_iter().chain(uses) {
            let add = |counts: &mut RequestCounts| match right {
                Right::Read => counts.reads += u64::from(count),
                Right::Write | Right::Administer => counts.writes += u64::from(count),
            };
            add(counts);
            match keyspaces.get_mut(keyspace) {
                Some(counts) => add(counts),
                None if view.keyspace(keyspace).is_none() => continue,
                None => add(keyspaces.entry(keyspace.clone()).or_default()),
            }
            keys.offer(keyspace, demand.sampled_key, count);
        }
        Ok(slot)
    }

    /// Samples `count` operations on each of the `keys` of an admitted request. [`charge`](Self::charge) samples only a single key.
    pub(super) fn sample<'a>(
        &self,
        keys: impl Iterator<Item = (&'a Name, &'a [u8])>,
        count: u32,
        at: MonoTime,
    ) {
        let mut shard = self.shard(at);
        keys.for_each(|(keyspace, key)| shard.current.keys.offer(keyspace, key, count));
    }

    /// Ends an admitted request. If its outcome shows that the node is overloaded, limits the requests in flight of the busiest
    /// clients.
    pub(super) fn release(
        &self,
        mut slot: Slot,
        role: &Role,
        failure: Option<&Failure>,
        now: impl FnOnce() -> MonoTime,
    ) {
        // A request for an unknown keyspace has waited in no queue. Dropping its slot records no latency sample.
        if matches!(failure, Some(Failure::Invalid(Invalid::UnknownKeyspace { .. }))) {
            return;
        }
        let failure: Option<&Failure> =
            failure.filter(|failure| !matches!(failure, Failure::Invalid(_)));
        let is_flood = slot.account.in_flight.load(Relaxed) >= FLOOD_MIN;
        if failure.is_none() && !is_flood && slot.pass.is_none() {
            return;
        }
        let at = now();
        let is_shedding = slot
            .pass
            .take()
            .is_some_and(|pass| self.gates.finish(&slot.account, &pass, failure, at));
        if let Some(failure) = failure
            && self.count(role, at, |counts| &mut counts.failed) == 1
        {
            tracing::info!(client = %role, %failure, "requests of a client are failing");
        }
        // Cap the busiest clients only if admission control is not shedding, because shedding already favours clients with little
        // load.
        let is_full = matches!(failure, Some(Failure::Overloaded { .. }));
        if !is_shedding && (is_full || (is_flood && at >= slot.slow_at)) {
            let mut share = self.share.lock();
            share.on_overload(at, || self.competitors(at));
            self.is_capped.store(share.cap(at) < usize::MAX, Relaxed);
        }
    }

    /// Increments one counter of a client, and returns its value for this thread and period.
    pub(super) fn count(
        &self,
        role: &Role,
        at: MonoTime,
        counter: fn(&mut RequestCounts) -> &mut u64,
    ) -> u64 {
        let mut shard = self.shard(at);
        let (_, counts) =
            shard.current.clients.entry(role.clone()).or_insert_with(|| self.open(role));
        *counter(counts) += 1;
        *counter(counts)
    }

    fn shard(&self, at: MonoTime) -> MutexGuard<'_, Shard> {
        let mut shard = self.shards.lock_own();
        if shard.rotate(at, &self.labels) {
            self.by_role.lock().retain(|_, account| account.strong_count() > 0);
        }
        shard
    }

    #[cold]
    fn open(&self, role: &Role) -> (Arc<Account>, RequestCounts) {
        let mut by_role = self.by_role.lock();
        let account: Arc<Account> =
            by_role.get(role).and_then(Weak::upgrade).unwrap_or_else(|| {
                Arc::new(Account { gates: self.gates.clone(), ..Account::default() })
            });
        by_role.insert(role.clone(), Arc::downgrade(&account));
        (account, RequestCounts::default())
    }

    fn take_slot(
        &self,
        account: &Arc<Account>,
        demand: Demand<'_>,
        at: MonoTime,
    ) -> Result<Slot, Failure> {
        let count = demand.count as usize;
        let held = account.in_flight.fetch_add(count, Relaxed);
        let mut slot = Slot {
            account: account.clone(),
            count,
            slow_at: at.after(demand.slow_after),
            pass: None,
        };
        let is_exempt = demand.load.is_some_and(|load| load.priority == Priority::Exempt);
        if held >= SHARE_MIN && !is_exempt && self.is_capped.load(Relaxed) {
            let share = self.share.lock();
            match share.cap(at) {
                usize::MAX => self.is_capped.store(false, Relaxed),
                cap if held >= cap => return Err(overloaded(Limit::ClientShare)),
                _ => {}
            }
        }
        if let Some(load) = demand.load {
            let limit =
                if load.class.is_remote { Limit::OutboxFrames } else { Limit::OperationsInflight };
            let pass: Option<Pass> = self.gates.admit(account, load, demand.key, at);
            slot.pass = Some(pass.ok_or_else(|| overloaded(limit))?);
        }
        Ok(slot)
    }

    /// The requests in flight of each client that has recently read or written.
    fn competitors(&self, at: MonoTime) -> Vec<usize> {
        let by_role = self.by_role.lock();
        let accounts = by_role.values().filter_map(Weak::upgrade);
        let active = accounts.filter(|account| period_at(at) < account.idle_from.load(Relaxed));
        active.map(|account| account.in_flight.load(Relaxed)).collect()
    }
}

impl Account {
    fn check_rate(
        &self,
        limit: NonZeroU32,
        demand: Demand<'_>,
        at: MonoTime,
    ) -> Result<(), Failure> {
        let mut limiter = self.limiter.lock();
        limiter.take_if(|limiter| limiter.per_second() != limit);
        let admitted = limiter.get_or_insert(RateLimiter::new(limit)).admit_step(
            demand.step,
            demand.count,
            at,
        );
        admitted.map_err(|retry_after| Failure::Overloaded { what: Limit::ClientRate, retry_after })
    }
}

impl Slot {
    /// Keeps the request's latency out of admission control, which would take a deliberate pause for a queue.
    pub(super) fn ignore_latency(&mut self) {
        self.slow_at = MonoTime::from_nanos(u64::MAX);
        if let Some(pass) = self.pass.take() {
            self.account.gates.cancel(&self.account, &pass);
        }
    }
}

impl Slot {
    /// Takes the request's place in admission control, so that it can end earlier than the request.
    pub(super) fn take_measurement(&mut self) -> Self {
        Self {
            account: self.account.clone(),
            count: 0,
            slow_at: self.slow_at,
            pass: self.pass.take(),
        }
    }

    /// Gives admission control the latency and the outcome so far.
    pub(super) fn measure(mut self, failure: Option<&Failure>, now: MonoTime) {
        if let Some(pass) = self.pass.take() {
            self.account.gates.finish(&self.account, &pass, failure, now);
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if let Some(pass) = &self.pass {
            self.account.gates.cancel(&self.account, pass);
        }
        self.account.in_flight.fetch_sub(self.count, Relaxed);
    }
}
