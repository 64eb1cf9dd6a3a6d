//! The node's admission gates (`protocol::admission`): one for each class of request. A gate decides which requests to refuse
//! during an overload.
//!
//! Classes have different latencies and wait for different resources. A full link therefore refuses no local request, and a slow
//! disk no cached read.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use atoll_protocol::admission::{Gate, Outcome, Priority, Ticket};
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Failure;
use parking_lot::Mutex;

use super::Account;

/// The number of request classes: five groups of consistency levels, times three kinds of access, times local or remote.
const CLASSES: usize = 5 * 3 * 2;

/// A client is *light*, and favoured in an overload, if it sends at most half as much as the busiest client and has at most half
/// of the cost in flight. This margin on both comparisons allows for random variation.
const LIGHT_MARGIN: u64 = 8;

/// A class of requests. Each class has its own admission control.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestClass {
    pub(crate) level: Level,
    pub(crate) access: AccessKind,
    /// Whether the level needs another datacenter.
    pub(crate) is_remote: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AccessKind {
    Read,
    Write,
    SerialWrite,
}

/// What admission control needs to know about a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) class: RequestClass,
    pub(crate) cost: u32,
    pub(crate) deadline: MonoTime,
    /// The request's priority. It is raised to `Light` if its client has much less in flight than the busiest client.
    pub(crate) priority: Priority,
    /// For the read of a read-modify-write, the kind of write that follows. The read is refused if that write would be refused
    /// now.
    pub(crate) then: Option<AccessKind>,
}

#[derive(Default)]
pub(super) struct Gates([Mutex<ClassGate>; CLASSES]);

#[derive(Default)]
struct ClassGate {
    gate: Gate,
    /// The client that sends the most load. Updated only during an overload.
    largest: Weak<Account>,
}

/// A request that has passed admission control.
pub(super) struct Pass {
    class: RequestClass,
    cost: u32,
    ticket: Ticket,
}

/// One client's load in each request class.
#[derive(Default)]
pub(super) struct Held([Usage; CLASSES]);

#[derive(Default)]
struct Usage {
    in_flight: AtomicU32,
    /// The cost of the requests that the client has sent during an overload, halved every second. The gate's lock protects it and
    /// `second`.
    offered: AtomicU64,
    second: AtomicU64,
}

impl Usage {
    /// Adds `cost` to the client's recent load (`offered`), and returns the new total.
    fn offer(&self, cost: u32, at: MonoTime) -> u64 {
        let second = at.as_nanos() / 1_000_000_000;
        let elapsed = second.saturating_sub(self.second.fetch_max(second, Relaxed));
        let offered = (self.offered.load(Relaxed) >> elapsed.min(63)) + u64::from(cost);
        self.offered.store(offered, Relaxed);
        offered
    }
}

impl Gates {
    pub(super) fn admit(
        &self,
        account: &Arc<Account>,
        load: Load,
        key: &[u8],
        at: MonoTime,
    ) -> Option<Pass> {
        if let Some(access) = load.then {
            let write = Load { class: RequestClass { access, ..load.class }, then: None, ..load };
            self.cancel(account, &self.admit(account, write, key, at)?);
        }
        let ClassGate { gate, largest } = &mut *self.of(load.class).lock();
        let total = gate.in_flight();
        let priority = || {
            let usage: &Usage = load.class.select(&account.held.0);
            let (own, held) =
                (usage.offer(load.cost, at), u64::from(usage.in_flight.load(Relaxed)));
            let most = largest
                .upgrade()
                .map_or(0, |account| load.class.select(&account.held.0).offer(0, at));
            if own > most {
                *largest = Arc::downgrade(account);
            }
            let is_light = load.priority != Priority::Exempt
                && own * 2 + LIGHT_MARGIN <= most
                && held * 2 <= total + LIGHT_MARGIN;
            if is_light { Priority::Light } else { load.priority }
        };
        let ticket: Ticket = gate.admit(at, load.deadline, load.cost, key, priority)?;
        load.class.select(&account.held.0).in_flight.fetch_add(load.cost, Relaxed);
        Some(Pass { class: load.class, cost: load.cost, ticket })
    }

    /// Ends a request, and returns whether requests of its class are being shed.
    pub(super) fn finish(
        &self,
        account: &Account,
        pass: &Pass,
        failure: Option<&Failure>,
        now: MonoTime,
    ) -> bool {
        pass.class.select(&account.held.0).in_flight.fetch_sub(pass.cost, Relaxed);
        let outcome: Outcome = match failure {
            None => Outcome::Served,
            Some(_) if pass.ticket.is_nearly_due(now) => Outcome::TimedOut,
            Some(Failure::Overloaded { .. }) => Outcome::Refused,
            Some(_) => Outcome::Dropped,
        };
        let gate: &mut Gate = &mut self.of(pass.class).lock().gate;
        gate.finish(pass.ticket, outcome, now);
        gate.is_shedding(now)
    }

    /// Ends a request that got no reply.
    pub(super) fn cancel(&self, account: &Account, pass: &Pass) {
        pass.class.select(&account.held.0).in_flight.fetch_sub(pass.cost, Relaxed);
        self.of(pass.class).lock().gate.cancel(pass.ticket);
    }

    fn of(&self, class: RequestClass) -> &Mutex<ClassGate> {
        class.select(&self.0)
    }
}

impl RequestClass {
    fn select<T>(self, all: &[T; CLASSES]) -> &T {
        let level: usize = match self.level {
            Level::One | Level::LocalOne => 0,
            Level::Two | Level::LocalQuorum => 1,
            Level::Quorum | Level::LocalQuorumPlus(_) => 2,
            Level::Three | Level::EachQuorum => 3,
            Level::All => 4,
        };
        let index = (level * 3 + self.access as usize) * 2 + usize::from(self.is_remote);
        all.get(index).expect("every class has a gate")
    }
}
