//! Resolves the attempts of other drivers whose locks or unfinished decisions have stayed too long.
//!
//! Invariant: a node runs one task for each such attempt, however many keys it has locked. The task ends only when the keys are
//! unlocked, or their keyspace dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::record::Lock;
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::MonoTime;
use atoll_protocol::transaction::Driver;
use bytes::Bytes;
use parking_lot::Mutex;

use super::attempt::{Attempt, StepTimeout};
use crate::request::changes::KeyChanges;
use crate::telemetry::counters::Counter;

/// The most resolutions at once. Further locks are resolved when they are met again.
const RUNNING_MAX: usize = 1_024;

/// The pauses between the tries of one resolution.
const RETRY: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(4));

/// A resolution that takes longer than this lacks a majority.
const STUCK_AFTER: Duration = Duration::from_secs(10);

type Subject = (KeyspaceId, Lock);

/// The resolutions in progress.
#[derive(Default)]
pub(in crate::request::changes) struct Resolutions(Mutex<BTreeMap<Subject, Resolution>>);

struct Resolution {
    began: MonoTime,
    /// The keys that are not unlocked yet. An unfinished decision has none.
    keys: BTreeSet<Bytes>,
}

impl KeyChanges {
    /// Begins to resolve the attempt of `lock`, and to remove that lock from `key`.
    pub(in crate::request::changes) fn resolve(
        &self,
        keyspace: KeyspaceId,
        lock: Lock,
        key: Option<Bytes>,
    ) {
        let subject = (keyspace, lock);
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
                Resolution { began: self.env.mono(), keys: key.into_iter().collect() },
            );
        }
        self.counters.increment(Counter::TransactionsResolved);
        let node = self.clone();
        self.tasks.spawn_until_stopped("resolve-transaction", async move {
            Box::pin(node.keep_resolving(subject)).await;
            node.report_stuck_locks();
        });
    }

    /// The keyspace of each lock that this node has been unable to remove for a while.
    pub(crate) fn stuck_locks(&self) -> Vec<KeyspaceId> {
        let (running, now) = (self.resolutions.0.lock(), self.env.mono());
        let stuck =
            running.iter().filter(|(_, resolution)| now.since(resolution.began) >= STUCK_AFTER);
        stuck
            .flat_map(|((keyspace, _), resolution)| {
                std::iter::repeat_n(*keyspace, resolution.keys.len())
            })
            .collect()
    }

    fn report_stuck_locks(&self) {
        let (stuck, conditions) = (self.stuck_locks(), &self.conditions);
        let view = self.cluster.view();
        let Some(keyspace) = stuck.first().and_then(|id| view.in_use.by_id(*id)) else {
            return conditions.clear(ConditionKind::LocksStuck, "");
        };
        let detail = format!(
            "{} key(s) stay locked, some in keyspace `{}`, because too few replicas of them or of their transactions' decisions answer in time. Start the nodes that are down, and check the links",
            stuck.len(),
            keyspace.name
        );
        conditions.raise(ConditionKind::LocksStuck, "", detail);
    }

    async fn keep_resolving(&self, subject: Subject) {
        let (env, running, (id, lock)) = (&self.env, &self.resolutions.0, subject);
        let (mut pause, mut timeout) = (Duration::ZERO, StepTimeout::new());
        loop {
            let Some(keyspace) = self.cluster.view().in_use.by_id(id).cloned() else {
                return drop(running.lock().remove(&subject));
            };
            let mut taken = BTreeSet::new();
            let mut joined = || {
                let running = running.lock();
                let keys =
                    running.get(&subject).into_iter().flat_map(|resolution| &resolution.keys);
                keys.filter(|key| taken.insert((*key).clone())).cloned().collect::<Vec<_>>()
            };
            let (mut driver, attempt) = (
                Driver::resolving(lock, joined()),
                Attempt { node: self, keyspace: &keyspace, own: None, timeout },
            );
            attempt.run(&mut driver, &mut drop, &mut joined).await;
            timeout = attempt.timeout;
            if driver.is_complete() {
                let mut running = running.lock();
                let left = running.get_mut(&subject).map_or(0, |resolution| {
                    resolution.keys.retain(|key| !taken.contains(key));
                    resolution.keys.len()
                });
                if left == 0 {
                    return drop(running.remove(&subject));
                }
                continue;
            }
            self.report_stuck_locks();
            pause = RETRY.after(pause);
            env.sleep(env.jitter(pause)).await;
        }
    }
}
