//! Resolves the attempts of other drivers whose locks or unfinished decisions have stayed too long.
//!
//! Invariant: a node runs one task for each such lock. It ends only when the key is unlocked, or its keyspace dropped.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::record::Lock;
use atoll_protocol::time::MonoTime;
use atoll_protocol::transaction::Driver;
use bytes::Bytes;
use parking_lot::Mutex;

use super::attempt::Attempt;
use crate::request::coordinator::Coordinator;
use crate::telemetry::conditions::ConditionKind;
use crate::telemetry::counters::Counter;

/// The most resolutions at once. Further locks are resolved when they are met again.
const RUNNING_MAX: usize = 1_024;

/// The pauses between the tries of one resolution.
const RETRY: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(4));

/// A resolution that takes longer than this lacks a majority.
const STUCK_AFTER: Duration = Duration::from_secs(10);

/// A lock with its key; an unfinished decision has none.
type Subject = (KeyspaceId, Lock, Option<Bytes>);

/// The resolutions in progress, and when they began.
#[derive(Default)]
pub(in crate::request::coordinator) struct Resolutions(Mutex<BTreeMap<Subject, MonoTime>>);

impl Coordinator {
    /// Begins to resolve the attempt of `lock`, and to remove that lock from `key`.
    pub(in crate::request::coordinator) fn resolve(
        &self,
        keyspace: KeyspaceId,
        lock: Lock,
        key: Option<Bytes>,
    ) {
        let subject = (keyspace, lock, key);
        {
            let mut running = self.inner.resolutions.0.lock();
            if running.len() >= RUNNING_MAX || running.contains_key(&subject) {
                return;
            }
            running.insert(subject.clone(), self.inner.env.mono());
        }
        self.inner.counters.increment(Counter::TransactionsResolved);
        let node = self.clone();
        self.inner.tasks.spawn_until_stopped("resolve-transaction", async move {
            Box::pin(node.keep_resolving(&subject)).await;
            node.inner.resolutions.0.lock().remove(&subject);
            node.report_stuck_locks();
        });
    }

    /// The keyspace of each lock that this node has been unable to remove for a while.
    pub(crate) fn stuck_locks(&self) -> Vec<KeyspaceId> {
        let (running, now) = (self.inner.resolutions.0.lock(), self.inner.env.mono());
        let stuck = running.iter().filter(|(_, began)| now.since(**began) >= STUCK_AFTER);
        stuck.filter_map(|((keyspace, _, key), _)| key.as_ref().map(|_| *keyspace)).collect()
    }

    fn report_stuck_locks(&self) {
        let (stuck, conditions) = (self.stuck_locks(), &self.inner.conditions);
        let view = self.inner.cluster.view();
        let Some(keyspace) = stuck.first().and_then(|id| view.in_use.by_id(*id)) else {
            return conditions.clear(ConditionKind::LocksStuck, "");
        };
        let detail = format!(
            "{} key(s) stay locked, some in keyspace `{}`, because too few replicas of them or of their transactions' decisions answer. Start the nodes that are down",
            stuck.len(),
            keyspace.name
        );
        conditions.raise(ConditionKind::LocksStuck, "", detail);
    }

    async fn keep_resolving(&self, (id, lock, key): &Subject) {
        let (env, mut pause) = (&self.inner.env, Duration::ZERO);
        loop {
            let Some(keyspace) = self.inner.cluster.view().in_use.by_id(*id).cloned() else {
                return;
            };
            let mut driver = Driver::resolving(*lock, key.clone());
            Attempt { node: self, keyspace: &keyspace, own: None }
                .run(&mut driver, &mut drop)
                .await;
            if driver.is_complete() {
                return;
            }
            self.report_stuck_locks();
            pause = RETRY.after(pause);
            env.sleep(env.jitter(pause)).await;
        }
    }
}
