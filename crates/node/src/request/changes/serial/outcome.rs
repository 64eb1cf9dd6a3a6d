//! A request that meets a lock asks the lock's driver about it, instead of timing it.
//!
//! Invariant: only a driver that is silent, or does not know its attempt, is taken for dead.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::codec::{decode_payload, encode_payload};
use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::put::Liveness;
use atoll_protocol::record::{Holder, Lock};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Token;
use atoll_protocol::transaction::{Address, Driver, KeyStatus, ReadAt, patience};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::cluster::net::{CallError, InvokeError, PeerMethod};
use crate::cluster::state::Impairment;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::changes::KeyChanges;

/// How long an attempt is remembered after its end: many round trips between any two regions.
const REMEMBERED_FOR: Duration = Duration::from_secs(2);

/// The memory of the attempts that have ended.
const REMEMBERED_BYTES_MAX: usize = 16 << 20;

/// How long a driver holds a question before it reports that it is working: well within the patience for a silent one.
const REPORT_AFTER: Duration = Duration::from_millis(250);

/// How long a question may take while its driver is heard: a link that is full of the driver's own values.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause before a driver without a connection is asked again: about one dial.
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);

/// The largest value in a reply. A larger one is read from the replicas, which reserve memory for it.
const REPLY_VALUE_BYTES_MAX: usize = 64 << 10;

/// Asks the driver of an attempt the [`Question`] in the payload.
#[derive(Serialize, Deserialize)]
pub(crate) struct AskDriver {}

#[derive(Serialize, Deserialize)]
pub(crate) enum Question {
    /// What a get of this key returns.
    Value(Address, ReadAt),
    /// Whether the attempt has ended. Changes of the keys with these tokens wait for that.
    End(Vec<Token>),
}

/// The answer to a [`Question`].
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DriverReply {
    Status(KeyStatus),
    /// All finishes of the attempt, or that of the key, were acknowledged.
    Unlocked,
}

/// A driver that other tasks can look at.
pub(super) struct SharedDriver {
    pub(super) driver: Mutex<Driver>,
    pub(super) changed: Notify,
}

/// The attempts of this node that have sent locks.
#[derive(Default)]
pub(super) struct Attempts(Mutex<Known>);

#[derive(Default)]
struct Known {
    drivers: BTreeMap<Lock, Arc<SharedDriver>>,
    /// Those that have ended, with the time and their bytes.
    ended: VecDeque<(Lock, MonoTime, usize)>,
    bytes: usize,
}

const WORKING: DriverReply = DriverReply::Status(KeyStatus::Working);
const UNKNOWN: DriverReply = DriverReply::Status(KeyStatus::Unknown);

impl PeerMethod for AskDriver {
    const NAME: &'static str = "transaction.outcome";
    type Reply = DriverReply;
    const HAS_BINARY_REPLY: bool = true;
}

impl SharedDriver {
    pub(super) fn new(driver: Driver) -> Arc<Self> {
        Arc::new(Self { driver: Mutex::new(driver), changed: Notify::new() })
    }

    fn reply_to(&self, question: &Question) -> DriverReply {
        let driver = self.driver.lock();
        if let Question::Value(key, read_at) = question {
            match driver.status_of(key, *read_at) {
                KeyStatus::Written(cell) if cell.value_bytes() > REPLY_VALUE_BYTES_MAX => {
                    if driver.has_finished(key) {
                        return DriverReply::Unlocked;
                    }
                }
                status => return DriverReply::Status(status),
            }
        }
        if driver.is_complete() {
            DriverReply::Unlocked
        } else if driver.has_ended() {
            UNKNOWN
        } else {
            WORKING
        }
    }
}

impl Attempts {
    pub(super) fn add(&self, lock: Lock, driver: Arc<SharedDriver>) {
        self.0.lock().drivers.insert(lock, driver);
    }

    /// What a client's get of `key` would be told, if `lock` is that of an attempt of this node.
    pub(super) fn status_of(&self, lock: Lock, key: &Address) -> Option<KeyStatus> {
        let attempt = self.0.lock().drivers.get(&lock).cloned()?;
        Some(attempt.driver.lock().status_of(key, ReadAt::Once))
    }

    /// Keeps an attempt that has ended with this many `bytes`, and forgets the oldest ones.
    fn end(&self, lock: Lock, bytes: usize, now: MonoTime) {
        let known = &mut *self.0.lock();
        known.ended.push_back((lock, now, bytes));
        known.bytes += bytes;
        while let Some(&(oldest, at, bytes)) = known.ended.front()
            && (now.since(at) > REMEMBERED_FOR || known.bytes > REMEMBERED_BYTES_MAX)
        {
            known.ended.pop_front();
            known.drivers.remove(&oldest);
            known.bytes -= bytes;
        }
    }
}

impl KeyChanges {
    /// Keeps what gets and later groups may still need of an attempt that has ended.
    pub(super) fn end_attempt(&self, lock: Lock, driver: &SharedDriver) {
        let bytes = {
            let may_keep = |keyspace| self.may_keep(keyspace);
            driver.driver.lock().shrink(&may_keep, &mut self.transactions.copies.lock())
        };
        self.transactions.attempts.end(lock, bytes, self.env.mono());
    }

    /// Whether this node may remember anything about the keys of `keyspace` after a request.
    pub(super) fn may_keep(&self, keyspace: KeyspaceId) -> bool {
        !self.cluster.view().topology.excludes(keyspace, self.cluster.own_dc())
    }

    /// Asks the driver of `holder` until it has an answer other than [`KeyStatus::Working`]. The answer is unknown if the driver has been
    /// silent for too long, counted from `since` unless it is down.
    pub(super) async fn ask_driver(
        &self,
        holder: Holder,
        since: MonoTime,
        question: &(dyn Fn() -> Question + Sync),
    ) -> DriverReply {
        let is_member = |node: &NodeIndex| self.cluster.view().topology.has(*node);
        let Some(driver) = holder.driver.filter(is_member) else { return UNKNOWN };
        let asking = async {
            loop {
                let reply = self.ask_once(driver, holder.lock, question()).await;
                if reply != WORKING {
                    return reply;
                }
            }
        };
        tokio::select! {
            biased;
            reply = asking => reply,
            () = self.await_silence(driver, holder.lock, since) => UNKNOWN,
        }
    }

    /// Answers the question of a peer.
    pub(crate) async fn answer_peer(&self, from: NodeIndex, payload: &[u8]) -> DriverReply {
        let Ok((lock, question)) = decode_payload::<(Lock, Question)>(payload) else {
            return UNKNOWN;
        };
        let asker = self.cluster.view().topology.node(from).map(|node| node.dc);
        if let Question::End(tokens) = &question
            && asker != Some(self.cluster.own_dc())
            && !seeded_bug(Mutant::DriverIgnoresWaiters)
        {
            // The waiters are at the proposer for all datacenters. Each finish would otherwise share its round with this node's next lock.
            tokens.iter().for_each(|token| self.queues.note_contended(*token, self.env.mono()));
        }
        self.answer_question(lock, &question).await
    }

    async fn answer_question(&self, lock: Lock, question: &Question) -> DriverReply {
        let attempt = self.transactions.attempts.0.lock().drivers.get(&lock).cloned();
        let Some(attempt) = attempt else { return UNKNOWN };
        let latest = self.env.mono().after(REPORT_AFTER);
        loop {
            let changed = attempt.changed.notified();
            let reply = attempt.reply_to(question);
            if reply != WORKING {
                return reply;
            }
            if self.env.until(latest, changed).await.is_none() {
                return if self.cluster.health.has(Impairment::DiskStalled) {
                    UNKNOWN
                } else {
                    WORKING
                };
            }
        }
    }

    async fn ask_once(&self, driver: NodeIndex, lock: Lock, question: Question) -> DriverReply {
        if driver == self.cluster.own() {
            return self.answer_question(lock, &question).await;
        }
        let payload = encode_payload(&(lock, question)).unwrap_or_default();
        let deadline = self.env.mono().after(QUESTION_TIMEOUT);
        match self.peers.invoke(driver, &AskDriver {}, deadline).payload(payload).await {
            Ok(reply) => reply,
            Err(InvokeError::Call(CallError::NotSent | CallError::Lost)) => {
                self.env.sleep(RECONNECT_PAUSE).await;
                WORKING
            }
            Err(_) => UNKNOWN,
        }
    }

    async fn await_silence(&self, driver: NodeIndex, lock: Lock, since: MonoTime) {
        if driver == self.cluster.own() {
            return std::future::pending().await;
        }
        loop {
            let (heard, is_down) =
                (self.peers.last_heard(driver), self.peers.liveness(driver) == Liveness::Down);
            let patience = patience(lock, None, self.peers.rtt(driver).unwrap_or_default());
            let due = if is_down { heard } else { heard.max(since) }.after(patience);
            if due <= self.env.mono() {
                return;
            }
            self.env.sleep_until(due).await;
        }
    }
}
