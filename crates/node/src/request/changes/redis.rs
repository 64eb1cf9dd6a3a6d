//! Requests of Redis databases. Reads are gets; writes are changes, which wait in the queue of their key.

use atoll_protocol::put::Liveness;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::redis::{NoScripts, Operation, ScanOptions, ScriptEngine};
use atoll_protocol::scan::Order;
use atoll_protocol::serial::{is_settled, write_level};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::Token;
use atoll_protocol::transaction::Stamp;
use atoll_protocol::types::{Key, Kind, Merged, Reply, Rules};
use atoll_protocol::wire::Failure;
use bytes::Bytes;

use super::{KeyChange, KeyChanges};
use crate::request::coordinator::{Answer, Get, Target};
use crate::request::scan::{Found, Scan, Scans};
use crate::store::replica::StoredKey;
use crate::telemetry::Arrival;
use crate::telemetry::counters::Counter;

/// Low bits of a token that a `SCAN` cursor omits, so that it fits the 53 bits of a JavaScript number.
const CURSOR_SHIFT: u32 = 11;

/// Operations on one key.
pub struct RedisCall {
    /// The key.
    pub target: Target,
    /// The settings of the key's database that determine how the operations behave.
    pub rules: Rules,
    /// The operations to run.
    pub operations: Vec<Operation>,
    /// How many replicas must answer.
    pub level: Level,
    /// When the client stops waiting.
    pub deadline: MonoTime,
    /// The arrival time and trace context.
    pub arrival: Arrival,
}

/// A page of `SCAN`.
#[derive(Debug, Default)]
pub struct RedisScan {
    /// The keys that match.
    pub keys: Vec<Bytes>,
    /// The cursor of the next page; 0 at the end.
    pub cursor: u64,
}

impl RedisCall {
    pub(super) fn into_change(self) -> Result<KeyChange, Failure> {
        let Self { target, rules, operations, level, deadline, arrival } = self;
        KeyChange::of_operations(target, rules, &operations, level, deadline, arrival)
    }
}

impl KeyChanges {
    /// Runs operations on the result of a get. Nothing that they write is stored.
    pub fn redis_read(
        &self,
        call: RedisCall,
        answer: impl FnOnce(Result<Vec<Reply>, Failure>) + Send + 'static,
    ) {
        self.stamped_redis_read(call, |found| answer(found.map(|(replies, _)| replies)));
    }

    /// Also gives the stamp of the key, if the read is linearizable.
    pub(crate) fn stamped_redis_read(
        &self,
        call: RedisCall,
        answer: impl FnOnce(Result<(Vec<Reply>, Option<Stamp>), Failure>) + Send + 'static,
    ) {
        let RedisCall { target, rules, operations, level, deadline, arrival } = call;
        let get = Get::plain(target, level, self.cluster.own_dc(), deadline, arrival).for_client();
        let (this, is_decided) = (self.clone(), get.is_linearizable());
        self.coordinator.get(get, move |found| {
            let record = match found {
                Ok(found) => found.record,
                Err(failure) => return answer(Err(failure)),
            };
            let is_heavy = Operation::are_heavy(operations.iter(), record.encoded_len());
            let now = this.env.wall();
            let run = move |this: &Self| {
                let mut key = this.key_of(&record, rules, now, (!is_decided).then_some(now));
                let stamp = match rules.kind {
                    Kind::Serial => is_decided.then(|| Stamp::of(&record)),
                    _ => Some(Stamp::of_available(&record, &key)),
                };
                (key.run(&operations, rules, &NoScripts), stamp)
            };
            if !is_heavy {
                return answer(Ok(run(&this)));
            }
            this.tasks.clone().spawn("heavy-read", async move {
                let env = this.env.clone();
                answer(Ok(env.blocking(move || run(&this)).await));
            });
        });
    }

    /// The fast path of `redis_read` for one operation, if the local record is in memory and satisfies `get`.
    pub(in crate::request) fn redis_read_alone(
        &self,
        get: &Get,
        rules: Rules,
        operation: &Operation,
    ) -> Option<Reply> {
        let (record, now, is_decided) =
            (self.coordinator.read_alone(get)?, self.env.wall(), get.is_linearizable());
        if is_decided && !is_settled(&record, now)
            || Operation::are_heavy(std::iter::once(operation), record.encoded_len())
        {
            return None;
        }
        self.coordinator.count_get();
        let mut key = self.key_of(&record, rules, now, (!is_decided).then_some(now));
        key.run(std::slice::from_ref(operation), rules, &NoScripts).pop()
    }

    /// Merges the siblings of `record` into a Redis key, hiding the values that expire by `expired_by`. `None` hides none, so
    /// that this node's clock cannot hide a value that consensus found to be live.
    fn key_of(
        &self,
        record: &Record,
        rules: Rules,
        now: WallTime,
        expired_by: Option<WallTime>,
    ) -> Key {
        let merged = Merged::new(record, expired_by.unwrap_or_default());
        if merged.hides_a_value(now) {
            self.counters.increment(Counter::HiddenSiblings);
        }
        Key::new(&merged.cell, rules, now)
    }

    /// Runs operations at the first live replica of their key.
    pub fn redis_write(&self, call: RedisCall, answer: Answer<Vec<Reply>>) {
        if call.target.key.is_empty() {
            self.run_without_key(call, answer);
        } else if call.target.keyspace.id.is_serial()
            && call.operations.iter().all(Operation::is_deletion)
        {
            self.delete_if_stored(call, answer);
        } else {
            self.propose_operations(call, answer);
        }
    }

    /// Returns the page of `scan` at the cursor of `options`, and the bytes of all keys that it has held, whether they match or not.
    /// Keys that map to the same cursor value are never split across pages, so no key is returned twice.
    ///
    /// # Errors
    /// Those of [`Scans::page`].
    pub(crate) async fn redis_scan(
        &self,
        scans: Scans<'_>,
        mut scan: Scan,
        options: &ScanOptions,
    ) -> Result<(RedisScan, usize), Failure> {
        let Some(first) = options.cursor.checked_mul(1 << CURSOR_SHIFT) else {
            return Ok((RedisScan::default(), 0));
        };
        scan.range = StoredKey::range((Token(first), Token(u64::MAX)));
        let (began, mut items) = (self.env.mono(), Vec::new());
        let pause_at = began.after(scan.deadline.since(began) / 16);
        let end = loop {
            let (page, now) = (scans.page(Order::Forward, scan.clone()).await?, self.env.wall());
            let is_wanted = |record: &Record| {
                let (cell, wanted) = (Merged::new(record, now).cell, options.type_name.as_ref());
                let Some((shown, _)) = cell.body.typed_value() else { return false };
                wanted.is_none_or(|name| name.eq_ignore_ascii_case(shown.name().as_bytes()))
            };
            let wanted =
                page.items.iter().filter(|found| found.record.as_ref().is_none_or(is_wanted));
            // Copy the keys, so that they do not keep the page's buffer alive.
            items.extend(wanted.map(|Found { stored, .. }| {
                (stored.token(), Bytes::copy_from_slice(&stored.user_key()))
            }));
            let Some(next) = page.next else { break None };
            let cursor = StoredKey::head(&next).map_or(0, |token| token.0 >> CURSOR_SHIFT);
            if cursor > options.cursor
                && (items.len() >= scan.items_max || self.env.mono() >= pause_at)
            {
                break Some(cursor);
            }
            scan.range.start = next;
        };
        let held = items.iter().map(|(_, key)| key.len()).sum();
        items.retain(|(token, key)| {
            end.is_none_or(|end| token.0 >> CURSOR_SHIFT < end) && options.matches(key)
        });
        let keys = items.into_iter().map(|(_, key)| key).collect();
        Ok((RedisScan { keys, cursor: end.unwrap_or(0) }, held))
    }
}

impl KeyChanges {
    /// Deletes a serial key, but skips consensus if a read shows that a majority has no record of it. In that case no write has
    /// been prepared, so none can take effect later without a new round. One nearby replica is read first, so that the check
    /// costs no round trip between regions if the key exists.
    fn delete_if_stored(&self, call: RedisCall, answer: Answer<Vec<Reply>>) {
        let local = self.cluster.own_dc();
        let RedisCall { ref target, deadline, arrival, .. } = call;
        let is_near = |(node, dc)| {
            dc == local
                && (node == self.cluster.own() || self.peers.liveness(node) == Liveness::Alive)
        };
        if !target.replicas.complete().any(is_near) {
            return self.propose_operations(call, answer);
        }
        let nearby = Get::plain(target.clone(), Level::One, local, deadline, arrival);
        let majority = Get { level: write_level(call.level), ..nearby.clone() };
        let node = self.clone();
        self.coordinator.get(nearby, move |found| {
            if !found.is_ok_and(|found| found.record.is_empty()) {
                return node.propose_operations(call, answer);
            }
            node.clone().coordinator.get(majority, move |found| match found {
                Ok(found) if found.record.is_empty() => {
                    let mut key = node.key_of(&found.record, call.rules, node.env.wall(), None);
                    answer(Ok(key.run(&call.operations, call.rules, &NoScripts)));
                }
                Ok(_) => node.propose_operations(call, answer),
                Err(failure) => answer(Err(failure)),
            });
        });
    }

    fn propose_operations(&self, call: RedisCall, answer: Answer<Vec<Reply>>) {
        let change = match call.into_change() {
            Ok(change) => change,
            Err(failure) => return answer(Err(failure)),
        };
        self.route(
            change,
            None,
            Box::new(|decided| answer(decided.map(|decided| decided.replies))),
        );
    }

    fn run_without_key(&self, call: RedisCall, answer: Answer<Vec<Reply>>) {
        let (node, slot) = match self.coordinator.enter() {
            Ok(slot) => (self.clone(), slot),
            Err(failure) => return answer(Err(failure)),
        };
        let RedisCall { target, rules, operations, deadline, .. } = call;
        let now = self.env.wall();
        let mut key =
            Key::new(&Merged::new(&Record::empty(target.keyspace.conflict), now).cell, rules, now);
        self.tasks.spawn_until_stopped("script", async move {
            let run = move |engine: &dyn ScriptEngine| key.run(&operations, rules, engine);
            answer(Ok(node.scripts().with_engine(target.keyspace.id, deadline, run).await));
            drop(slot);
        });
    }
}
