//! Draws and records the operations on serial keys.
//!
//! All clients send at the same times (*beats*), so that their requests contend. They use one or two keys at a time, and return
//! to earlier keys, which may have been purged or moved meanwhile.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use atoll_prng::Prng;
use atoll_protocol::feed::FeedState;
use atoll_protocol::record::TAG_BYTES;
use atoll_protocol::serial::{Action, Addition, Change, Outcome, Precondition, Version};
use atoll_protocol::time::MonoTime;
use bytes::Bytes;
use parking_lot::Mutex;

use super::client::{SerialClient, number};
use super::redis::step_of;
use crate::check::serial::{OPERATIONS_MAX, Operation, Told};
use crate::plan::Plan;
use crate::run::epochs::RETRY_DELAY;

/// The number of beats in a run. A beat is a time at which all clients send a request.
const BEATS: u32 = 30;

/// Clients stop using a key after this many writes with an unknown outcome, because each multiplies the checker's work.
const UNKNOWN_MAX: usize = 5;

/// The maximum size to which values are padded. The padding fills memtables, so that they are flushed.
const VALUE_BYTES_MAX: usize = 300;

/// How a client sends its changes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Native,
    /// Uses the equivalent Redis or memcached operation, if there is one.
    Redis,
}

pub(in crate::run) struct Workload {
    span: Duration,
    keys: usize,
    /// The number of beats (rounds of simultaneous requests) after which the clients move on to the next key.
    beats_per_key: usize,
    deletes_per_mille: u32,
    /// The maximum padded size of a value. It is 1 in runs with Redis clients, whose counters cannot be padded.
    width_max: usize,
    histories: Mutex<BTreeMap<usize, Vec<Operation>>>,
    /// What feed consumers saw, by key and consumer.
    feed_reads: Mutex<BTreeMap<Bytes, BTreeMap<usize, Vec<Operation>>>>,
}

impl Workload {
    pub(super) fn new(plan: &Plan, span: Duration) -> Self {
        let mut prng = Prng::stream(plan.seed, "serial/workload");
        let deletes_per_mille = if prng.per_mille(500) { 50 } else { 400 };
        Self {
            span,
            keys: 1 + prng.index(5),
            beats_per_key: 1 + prng.index(6),
            deletes_per_mille,
            width_max: if plan.workload.data.redis_clients > 0 { 1 } else { VALUE_BYTES_MAX },
            histories: Mutex::default(),
            feed_reads: Mutex::default(),
        }
    }

    pub(super) fn histories(&self) -> BTreeMap<usize, Vec<Operation>> {
        self.histories.lock().clone()
    }

    /// The keys that were used so far.
    pub(in crate::run) fn keys(&self) -> Vec<Bytes> {
        self.histories.lock().keys().map(|key| key_name(*key).into()).collect()
    }

    /// Records a consumer's state of `key` as a get. Of several equal ones in a row, the first and the last are kept.
    pub(in crate::run) fn note_feed(
        &self,
        consumer: usize,
        key: &Bytes,
        state: Option<&FeedState>,
        during: Range<MonoTime>,
    ) {
        let value = state.and_then(|state| state.values.first());
        let told =
            Told::Read(value.map(|(cell, tagged)| {
                (Version(cell.timestamp.0), number(&tagged.slice(TAG_BYTES..)))
            }));
        let mut all = self.feed_reads.lock();
        let reads = all.entry(key.clone()).or_default().entry(consumer).or_default();
        if reads.last_chunk::<2>().is_some_and(|last| last.iter().all(|read| read.told == told)) {
            reads.pop();
        }
        reads.push(Operation {
            begin: during.start.as_nanos(),
            end: during.end.as_nanos(),
            change: Change::always(Action::Read),
            value: 0,
            told,
        });
    }

    /// What each consumer saw of `key`.
    pub(super) fn feed_reads(&self, key: usize) -> Vec<Vec<Operation>> {
        self.feed_reads
            .lock()
            .get(key_name(key).as_bytes())
            .into_iter()
            .flat_map(BTreeMap::values)
            .cloned()
            .collect()
    }

    /// Runs one client under faults.
    pub(super) async fn drive(&self, mut client: SerialClient, protocol: Protocol) {
        let began = client.admin.env.mono();
        for beat in 0..BEATS {
            if !client.await_beat(began.after(self.span * beat / BEATS), self.span / BEATS).await {
                continue;
            }
            let (key, seen) = self.usable_key(beat as usize / self.beats_per_key % self.keys);
            let change = self.draw(&mut client.admin.prng, seen);
            self.run(&mut client, key, change, protocol).await;
        }
    }

    /// Tries to read every key.
    pub(super) async fn read_once(&self, client: &mut SerialClient) {
        for key in self.histories().into_keys() {
            self.run(client, key, Change::always(Action::Read), Protocol::Native).await;
        }
    }

    /// Reads and writes every key until that succeeds.
    pub(super) async fn finish(&self, mut client: SerialClient) {
        for key in self.histories().into_keys() {
            for action in [Action::Read, Action::Add(Addition::of(1))] {
                while self
                    .run(&mut client, key, Change::always(action), Protocol::Native)
                    .await
                    .is_none_or(|told| told == Told::Unknown)
                {
                    client.admin.env.sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Returns `key`, or a substitute if its history is too large to check, with the last observed version.
    fn usable_key(&self, mut key: usize) -> (usize, Option<Version>) {
        let histories = self.histories.lock();
        let is_full = |history: &Vec<Operation>| {
            history.len() >= OPERATIONS_MAX / 2
                || history.iter().filter(|operation| operation.told == Told::Unknown).count()
                    >= UNKNOWN_MAX
        };
        while histories.get(&key).is_some_and(is_full) {
            key += self.keys;
        }
        let version = |operation: &Operation| match operation.told {
            Told::Read(Some((version, _)))
            | Told::Outcome(Outcome::Applied(version) | Outcome::Sum(version, _)) => Some(version),
            _ => None,
        };
        (key, histories.get(&key).and_then(|history| history.iter().rev().find_map(version)))
    }

    fn draw(&self, prng: &mut Prng, seen: Option<Version>) -> Change {
        let conditions = [
            Precondition::Always,
            Precondition::Absent,
            Precondition::Present,
            Precondition::unchanged(seen),
        ];
        let condition = prng.pick(&conditions).copied().unwrap_or_default();
        let (ttl, amount) =
            (Duration::from_millis(prng.between(1, 2_000)), prng.between(1, 999).cast_signed());
        match prng.below(12) {
            _ if prng.per_mille(self.deletes_per_mille) => {
                Change { condition, action: Action::Delete }
            }
            0..=3 => Change::always(Action::Read),
            4 => Change::always(Action::Touch(ttl)),
            5..=7 => Change::always(Action::Add(Addition::of(amount))),
            8 => Change::always(Action::Add(Addition { min: 0, ..Addition::of(-amount) })),
            _ => Change { condition, action: Action::Put(prng.per_mille(300).then_some(ttl)) },
        }
    }

    async fn run(
        &self,
        client: &mut SerialClient,
        key: usize,
        change: Change,
        protocol: Protocol,
    ) -> Option<Told> {
        let (name, begin) = (key_name(key), client.exec.now().as_nanos());
        let (value, width) = (
            client.admin.prng.below(1 << 40).cast_signed(),
            client.admin.prng.index(self.width_max),
        );
        let told = if protocol == Protocol::Redis
            && let Some(step) = step_of(&name, change, value)
        {
            client.run_step(&name, change.action, step).await?
        } else if change.action.returns_cell() {
            let ttl = if let Action::Touch(ttl) = change.action { Some(ttl) } else { None };
            Told::Read(
                client.read(&name, ttl).await?.map(|(version, text)| (version, number(&text))),
            )
        } else {
            client.write(&name, change, format!("{value:width$}").into()).await?
        };
        let operation = Operation { begin, end: client.exec.now().as_nanos(), change, value, told };
        self.histories.lock().entry(key).or_default().push(operation);
        Some(told)
    }
}

pub(super) fn key_name(key: usize) -> String {
    format!("key-{key}")
}
