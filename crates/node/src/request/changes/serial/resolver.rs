//! Resolves the attempts of other drivers whose locks or unfinished decisions are in the way, once they are no longer working.
//!
//! Invariant: a node runs one task for each such attempt, however many keys it has locked. The task ends only when the keys are
//! unlocked, or their keyspace erased.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::record::{Holder, Lock, Record};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Token;
use atoll_protocol::transaction::Driver;
use bytes::Bytes;
use parking_lot::Mutex;

use super::attempt::{Attempt, Observer, StepTimeout};
use super::outcome::{DriverReply, Question, SharedDriver};
use crate::mutants::{Mutant, seeded_bug};
use crate::request::changes::KeyChanges;
use crate::telemetry::counters::Counter;

/// The most attempts that are watched or resolved at once. Further locks are resolved when they are met again.
const RUNNING_MAX: usize = 4_096;

/// The pauses between the tries of one resolution.
const RETRY: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(4));

/// A resolution that takes longer than this lacks a majority.
const STUCK_AFTER: Duration = Duration::from_secs(10);

/// How long a replica may store a finish after a majority has, beside the network delay: a few syncs of a busy disk.
const FINISH_LAG: Duration = Duration::from_millis(20);

type Subject = (KeyspaceId, Lock);

/// The resolutions in progress.
#[derive(Default)]
pub(in crate::request::changes) struct Resolutions(Mutex<BTreeMap<Subject, Resolution>>);

struct Resolution {
    /// `None` while the driver is working.
    began: Option<MonoTime>,
    /// The keys that are not unlocked yet. An unfinished decision has none.
    keys: BTreeSet<Bytes>,
    /// The other keyspace that has the outcome, if its replicas do not answer.
    awaited: Option<KeyspaceId>,
}

/// Gives one try of a resolution the keys that it does not have yet.
struct Joining<'a> {
    resolutions: &'a Resolutions,
    subject: Subject,
    taken: BTreeSet<Bytes>,
}

impl Resolutions {
    fn keys(&self, subject: Subject) -> BTreeSet<Bytes> {
        self.0.lock().get(&subject).map(|resolution| resolution.keys.clone()).unwrap_or_default()
    }

    /// Forgets the `unlocked` keys. Returns true, and forgets the resolution, if none is left.
    fn is_over(&self, subject: Subject, unlocked: &BTreeSet<Bytes>) -> bool {
        let mut running = self.0.lock();
        let is_over = running.get_mut(&subject).is_none_or(|resolution| {
            resolution.keys.retain(|key| !unlocked.contains(key));
            resolution.keys.is_empty()
        });
        if is_over {
            running.remove(&subject);
        }
        is_over
    }
}

impl Observer for Joining<'_> {
    fn joined(&mut self) -> Vec<Bytes> {
        let running = self.resolutions.0.lock();
        let keys = running.get(&self.subject).into_iter().flat_map(|resolution| &resolution.keys);
        keys.filter(|key| self.taken.insert((*key).clone())).cloned().collect()
    }
}

impl KeyChanges {
    /// Sees to it that the attempt of `holder` ends, and that its lock leaves `key`. It has been in the way `since` then.
    pub(in crate::request) fn resolve(
        &self,
        keyspace: KeyspaceId,
        holder: Holder,
        key: Option<Bytes>,
        since: MonoTime,
    ) {
        let subject = (keyspace, holder.lock);
        {
            let mut running = self.resolutions.0.lock();
            if let Some(resolution) = running.get_mut(&subject) {
                return resolution.keys.extend(key);
            }
            if running.len() >= RUNNING_MAX {
                return;
            }
            running.insert(
                subject,
                Resolution { began: None, keys: key.into_iter().collect(), awaited: None },
            );
        }
        let node = self.clone();
        self.tasks.spawn_until_stopped("resolve-transaction", async move {
            if !node.ends_by_itself(subject, holder, since).await {
                Box::pin(node.keep_resolving(subject)).await;
                node.report_stuck_locks();
            }
        });
    }

    /// The keyspace of each lock that this node has been unable to remove for a while.
    pub(crate) fn stuck_locks(&self) -> Vec<KeyspaceId> {
        let (running, now) = (self.resolutions.0.lock(), self.env.mono());
        let stuck = running.iter().filter(|(_, resolution)| {
            resolution.began.is_some_and(|began| now.since(began) >= STUCK_AFTER)
        });
        stuck
            .flat_map(|((keyspace, _), resolution)| {
                std::iter::repeat_n(*keyspace, resolution.keys.len())
            })
            .collect()
    }

    fn report_stuck_locks(&self) {
        let (stuck, conditions) = (self.stuck_locks(), &self.conditions);
        let view = self.cluster.view();
        let Some(keyspace) = stuck.iter().find_map(|id| view.in_use.by_id(*id)) else {
            return conditions.clear(ConditionKind::LocksStuck, "");
        };
        let awaited =
            self.resolutions.0.lock().iter().find_map(|((id, _), resolution)| {
                resolution.awaited.filter(|_| *id == keyspace.id)
            });
        let replicas = awaited.and_then(|id| view.keyspaces.by_id(id)).map_or_else(
            || "them or of their transactions' decisions".to_owned(),
            |awaited| format!("keyspace `{}`, which decides their transactions,", awaited.name),
        );
        let detail = format!(
            "{} key(s) stay locked, some in keyspace `{}`, because too few replicas of {replicas} answer in time. Start the nodes that are down, and check the links",
            stuck.len(),
            keyspace.name
        );
        conditions.raise(ConditionKind::LocksStuck, "", detail);
    }

    /// Waits while the driver is working. Returns true if it has removed its lock from all keys that were met here.
    async fn ends_by_itself(&self, subject: Subject, holder: Holder, since: MonoTime) -> bool {
        let token = |key: &Bytes| Token::of_key(subject.0, key);
        let question = || Question::End(self.resolutions.keys(subject).iter().map(token).collect());
        if seeded_bug(Mutant::WorkingDriverResolved)
            || self.ask_driver(holder, since, &question).await != DriverReply::Unlocked
        {
            return false;
        }
        if self.is_unlocked_here(subject).await {
            return true;
        }
        let round_trip =
            holder.driver.and_then(|driver| self.peers.rtt(driver)).unwrap_or_default();
        self.env.sleep(round_trip + FINISH_LAG).await;
        self.is_unlocked_here(subject).await
    }

    /// Whether this replica no longer has the lock on any key. A lock can arrive after its finish, and a replica can miss the finish.
    async fn is_unlocked_here(&self, subject: Subject) -> bool {
        let mut unlocked = BTreeSet::new();
        for key in self.resolutions.keys(subject) {
            let stored = match &self.locate_by_id(subject.0, key.clone()).ok() {
                Some(target) => self.coordinator.own_record(target).await.ok().flatten(),
                None => None,
            };
            unlocked.extend(
                (stored
                    .filter(Record::is_in_transaction)
                    .and_then(|record| Some(record.holder_or_claimer()?.lock))
                    != Some(subject.1))
                .then_some(key),
            );
        }
        self.resolutions.is_over(subject, &unlocked)
    }

    async fn keep_resolving(&self, subject: Subject) {
        let (env, resolutions, (id, lock)) = (&self.env, &self.resolutions, subject);
        self.counters.increment(Counter::TransactionsResolved);
        if let Some(resolution) = resolutions.0.lock().get_mut(&subject) {
            resolution.began = Some(env.mono());
        }
        let (mut pause, mut timeout) = (Duration::ZERO, StepTimeout::new());
        loop {
            // Before cluster version 8, no step runs in a dropped keyspace.
            if !self.has_groups() && self.cluster.view().in_use.by_id(id).is_none() {
                return drop(resolutions.0.lock().remove(&subject));
            }
            let mut joining = Joining { resolutions, subject, taken: BTreeSet::new() };
            let resolver = SharedDriver::new(Driver::resolving(id, lock, joining.joined()));
            let attempt = Attempt { node: self, own: None, timeout };
            attempt.run(&resolver, &mut joining).await;
            timeout = attempt.timeout;
            if !resolver.driver.lock().has_unlocked() {
                let awaited = resolver.driver.lock().awaited_keyspace();
                resolutions.0.lock().entry(subject).and_modify(|own| own.awaited = awaited);
                self.report_stuck_locks();
                pause = RETRY.after(pause);
                env.sleep(env.jitter(pause)).await;
            } else if resolutions.is_over(subject, &joining.taken) {
                return;
            }
        }
    }
}
