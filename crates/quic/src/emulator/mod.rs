//! Emulated links: delay, loss, rate limits and partitions per remote address.
//!
//! Used by `atoll dev` (datacenters on one machine), `atoll demo` and fault tests with real processes. An endpoint with a
//! [`LinkEmulator`] sends every datagram through it; other endpoints use the plain socket and have no overhead. This module holds
//! the rules, and `socket.rs` applies them.
//!
//! 1. The table maps a remote address to a [`LinkRule`]; an address without a rule is not touched.
//! 2. On send the socket asks [`LinkEmulator::rule`], and for each datagram of a lossy link [`LinkEmulator::loses`].
//! 3. On receive it asks the same table, so that a block cuts both directions from one side.
//!
//! Invariants
//! - Loss is deterministic: the same seed and the same sequence of calls lose the same datagrams.
//! - A rule may change at any time; the next datagram sees it. A blocked link also drops what is still delayed.
//! - Delay is one way and applies to what this endpoint sends: both sides need a rule for a full round trip.
//!
//! The table holds one entry per address that an operator or a test named; nothing that a peer sends makes it grow.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_prng::SplitMix64;
use parking_lot::{Mutex, RwLock};

use crate::emulator::bottleneck::Bottleneck;

mod bottleneck;
mod delay;
pub(crate) mod socket;

#[cfg(test)]
mod tests;

/// The delay, loss and blocking applied to one link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkRule {
    /// One-way delay of what we send.
    pub delay: Duration,
    /// The loss rate of sent datagrams, in thousandths. At 1 000 or more, all are lost.
    pub loss_per_mille: u16,
    /// Whether all traffic is dropped, in both directions.
    pub blocked: Blocked,
}

/// Whether a link is cut.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Blocked {
    /// Datagrams pass, as delay and loss allow.
    #[default]
    No,
    /// All datagrams are dropped.
    Yes,
}

/// Cumulative datagram counts of an emulator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkCounts {
    /// Sent after a delay.
    pub delayed: u64,
    /// Lost at random.
    pub lost: u64,
    /// Dropped at a blocked link, in either direction.
    pub blocked: u64,
    /// Dropped because a delay line or the queue of a rate limit was full.
    pub overflowed: u64,
}

/// The table of rules, shared by the endpoint and the code that changes it.
#[derive(Debug)]
pub struct LinkEmulator {
    rules: RwLock<BTreeMap<SocketAddr, LinkRule>>,
    bottlenecks: RwLock<BTreeMap<SocketAddr, Arc<Mutex<Bottleneck>>>>,
    prng: SplitMix64,
    delayed: AtomicU64,
    lost: AtomicU64,
    blocked: AtomicU64,
    overflowed: AtomicU64,
}

impl LinkRule {
    /// A link with a one-way delay.
    pub const fn delayed(delay: Duration) -> Self {
        Self { delay, loss_per_mille: 0, blocked: Blocked::No }
    }

    /// A link that is cut.
    pub const fn blocked() -> Self {
        Self { delay: Duration::ZERO, loss_per_mille: 0, blocked: Blocked::Yes }
    }
}

impl LinkEmulator {
    /// Creates an emulator without rules. `seed` determines which datagrams are lost.
    pub fn new(seed: u64) -> Self {
        Self {
            rules: RwLock::default(),
            bottlenecks: RwLock::default(),
            prng: SplitMix64::new(seed),
            delayed: AtomicU64::new(0),
            lost: AtomicU64::new(0),
            blocked: AtomicU64::new(0),
            overflowed: AtomicU64::new(0),
        }
    }

    /// Sets the rule of the link to `remote`, replacing the one it had.
    pub fn set_rule(&self, remote: SocketAddr, rule: LinkRule) {
        self.rules.write().insert(canonical(remote), rule);
    }

    /// Removes the rule of the link to `remote`.
    pub fn clear_rule(&self, remote: SocketAddr) {
        self.rules.write().remove(&canonical(remote));
    }

    /// Sends all datagrams for `remotes` through one shared bottleneck with a drop-tail queue of about 100 ms. The rate includes IP
    /// and UDP headers, and zero drops everything. `None` removes the limit. Rate limits are independent of [`LinkRule`]s.
    pub fn set_rate(&self, remotes: &[SocketAddr], bytes_per_second: Option<u64>) {
        let shared = bytes_per_second.map(|rate| Arc::new(Mutex::new(Bottleneck::new(rate))));
        let mut bottlenecks = self.bottlenecks.write();
        for remote in remotes.iter().copied().map(canonical) {
            match &shared {
                Some(shared) => bottlenecks.insert(remote, Arc::clone(shared)),
                None => bottlenecks.remove(&remote),
            };
        }
    }

    /// Removes all rules and rate limits.
    pub fn clear(&self) {
        self.bottlenecks.write().clear();
        self.rules.write().clear();
    }

    /// All rules, ordered by address.
    pub fn rules(&self) -> Vec<(SocketAddr, LinkRule)> {
        self.rules.read().iter().map(|(remote, rule)| (*remote, *rule)).collect()
    }

    /// The datagram counts so far.
    pub fn counts(&self) -> LinkCounts {
        LinkCounts {
            delayed: self.delayed.load(Ordering::Relaxed),
            lost: self.lost.load(Ordering::Relaxed),
            blocked: self.blocked.load(Ordering::Relaxed),
            overflowed: self.overflowed.load(Ordering::Relaxed),
        }
    }

    /// The rule of the link to `remote`, if it has one.
    pub(crate) fn rule(&self, remote: SocketAddr) -> Option<LinkRule> {
        let rules = self.rules.read();
        if rules.is_empty() { None } else { rules.get(&canonical(remote)).copied() }
    }

    /// The rate limit of the link to `remote`, if it has one.
    fn bottleneck(&self, remote: SocketAddr) -> Option<Arc<Mutex<Bottleneck>>> {
        self.bottlenecks.read().get(&canonical(remote)).cloned()
    }

    /// True when the link to `remote` is cut.
    pub(crate) fn is_blocked(&self, remote: SocketAddr) -> bool {
        self.rule(remote).is_some_and(|rule| rule.blocked == Blocked::Yes)
    }

    /// Decides at random whether the next datagram under `rule` is lost, and counts the loss.
    pub(crate) fn loses(&self, rule: &LinkRule) -> bool {
        if rule.loss_per_mille == 0 {
            return false;
        }
        let lost = self.prng.bits() % 1_000 < u64::from(rule.loss_per_mille);
        if lost {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
        lost
    }

    pub(crate) fn on_delayed(&self, datagrams: u64) {
        self.delayed.fetch_add(datagrams, Ordering::Relaxed);
    }

    pub(crate) fn on_blocked(&self, datagrams: u64) {
        self.blocked.fetch_add(datagrams, Ordering::Relaxed);
    }

    pub(crate) fn on_overflowed(&self, datagrams: u64) {
        self.overflowed.fetch_add(datagrams, Ordering::Relaxed);
    }
}

/// Converts an IPv4-mapped IPv6 address, as reported by a dual-stack socket, to plain IPv4.
pub(crate) fn canonical(remote: SocketAddr) -> SocketAddr {
    SocketAddr::new(remote.ip().to_canonical(), remote.port())
}
