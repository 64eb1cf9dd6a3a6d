//! The counts of one thread: the current period, the previous one, and totals for metrics.
//!
//! Invariant: a name keeps its metrics label, so no counter decreases.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use atoll_protocol::collections::VecMap;
use atoll_protocol::identity::Role;
use atoll_protocol::ids::Name;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::methods::{RequestCounts, Traffic};
use parking_lot::Mutex;

use super::Account;
use super::keys::KeySample;

/// The length of an accounting period: ten seconds. Reports cover between one and two periods.
pub(super) const PERIOD_NANOS: u64 = 10_000_000_000;

/// The maximum number of clients that get their own metrics label. The same limit applies to keyspaces.
pub(super) const LABELS_MAX: usize = 100;

/// The metrics label shared by all clients or keyspaces beyond `LABELS_MAX`. It cannot collide with a valid name.
const OTHER: &str = "_other";

#[derive(Default)]
pub(super) struct Shard {
    number: u64,
    pub(super) current: Period,
    pub(super) previous: Period,
    /// The summed counts of all earlier periods, by metrics label.
    pub(super) totals: Traffic,
}

#[derive(Default)]
pub(super) struct Period {
    pub(super) clients: BTreeMap<Role, (Arc<Account>, RequestCounts)>,
    pub(super) keyspaces: VecMap<Name, RequestCounts>,
    pub(super) keys: KeySample,
}

/// The client and keyspace names that have their own metrics label.
#[derive(Default)]
pub(super) struct Labels {
    clients: BTreeSet<String>,
    keyspaces: BTreeSet<String>,
}

pub(super) fn period_at(at: MonoTime) -> u64 {
    at.as_nanos() / PERIOD_NANOS
}

/// The name of a caller in reports. An admin and a client may have the same name.
pub(super) fn name_of(role: &Role) -> String {
    match role {
        Role::Client { name } => name.to_string(),
        Role::Admin { .. } | Role::Node { .. } => role.to_string(),
    }
}

impl Shard {
    /// Advances to the period of `at`, and returns whether that is a new one.
    pub(super) fn rotate(&mut self, at: MonoTime, labels: &Mutex<Labels>) -> bool {
        let elapsed = period_at(at).saturating_sub(self.number);
        for _ in 0..elapsed.min(2) {
            self.end_period(labels);
        }
        self.number += elapsed;
        elapsed > 0
    }

    #[cold]
    fn end_period(&mut self, labels: &Mutex<Labels>) {
        let mut expired = Traffic::default();
        self.previous.add_to(&mut expired);
        labels.lock().add(&expired, &mut self.totals);
        self.previous = std::mem::take(&mut self.current);
    }
}

impl Period {
    pub(super) fn add_to(&self, traffic: &mut Traffic) {
        for (role, (_, counts)) in
            self.clients.iter().filter(|(_, (_, counts))| counts.total() + counts.failed > 0)
        {
            *traffic.clients.entry(name_of(role)).or_default() += *counts;
        }
        for (name, counts) in &self.keyspaces {
            *traffic.keyspaces.entry(name.to_string()).or_default() += *counts;
        }
    }
}

impl Labels {
    /// Adds the counts in `named` to `totals`. Names beyond `LABELS_MAX` are counted under the label `OTHER`.
    pub(super) fn add(&mut self, named: &Traffic, totals: &mut Traffic) {
        for (labels, named, totals) in [
            (&mut self.clients, &named.clients, &mut totals.clients),
            (&mut self.keyspaces, &named.keyspaces, &mut totals.keyspaces),
        ] {
            for (name, counts) in named {
                if labels.len() < LABELS_MAX {
                    labels.insert(name.clone());
                }
                let label = if labels.contains(name) { name } else { OTHER };
                *totals.entry(label.to_owned()).or_default() += *counts;
            }
        }
    }
}
