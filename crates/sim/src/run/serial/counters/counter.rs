//! One counter of the workload: its random operations, its history, and the checks of both.

use std::time::Duration;

use atoll_prng::Prng;
use atoll_protocol::record::{Record, ValueType};
use atoll_protocol::time::WallTime;
use atoll_protocol::types::{EditAction, FieldEdit, RequestId, portable};
use atoll_protocol::wire::Reply;
use bytes::Bytes;

use crate::check::fields::{Disks, Effect, Operation, Reach};
use crate::check::snapshots::Snapshot;
use crate::check::sums::{self, ADDITIONS_MAX, MERGED, ONCE, WINDOW, additions_in, amount_of};
use crate::record::Recorder;
use crate::run::merged::{Query, keyspace, request_id};

/// A TTL of ten years, which no wrong clock reaches.
const LONG_TTL_SECONDS: u32 = 315_360_000;

/// The length of a rate limiter's window. A run has several.
const WINDOW_MS: u64 = 1_500;

/// How long a request ID stays valid, in milliseconds. Some retries come before the deadline, and some after it.
const VALID_MS: (u64, u64) = (200, 6_000);

/// What a counter is stored in, and what happens to it besides additions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Usage {
    /// A string that gets a long TTL and is never reset, so its sum must include every addition.
    Total,
    /// A string that is sometimes reset, by deleting it or setting it to 0.
    Stock,
    /// A hash field that is sometimes reset, by removing it or setting it to 0.
    Cart,
    /// The score of a sorted set member, which is sometimes reset by removing it or setting it to 0.
    Score,
    /// A string that gets a short TTL with its first addition.
    Limiter,
}

pub(super) struct Counter {
    pub(super) usage: Usage,
    resets_per_mille: u32,
    additions: u64,
    /// The additions that have a request ID. Any client may repeat them at any node.
    requests: Vec<(u64, RequestId)>,
    history: Vec<Operation>,
}

impl Usage {
    pub(super) fn key(self) -> String {
        format!("{self:?}")
    }

    /// Builds a transaction that reads the counter and then runs `commands`. The read tells the checker which additions a reset
    /// saw.
    fn read_and(self, commands: &str) -> Query {
        let read = match self {
            Self::Cart => "hget n",
            Self::Score => "zscore n",
            Self::Total | Self::Stock | Self::Limiter => "get",
        };
        Query::Commands(format!("{read}; {commands}"))
    }

    /// A native get of a string, or a Redis read of a field.
    pub(super) fn read(self) -> Query {
        match self {
            Self::Cart | Self::Score => self.read_and("exists"),
            Self::Total | Self::Stock | Self::Limiter => Query::Get(None),
        }
    }

    /// The counter's value in `snapshot`; `None` if that is not a number.
    fn sum_in(self, snapshot: &Snapshot) -> Option<i64> {
        let text = match self {
            Self::Cart | Self::Score => snapshot.elements(&self.key()).pop(),
            Self::Total | Self::Stock | Self::Limiter => snapshot.value(&self.key()),
        };
        text.map_or(Some(0), |text| String::from_utf8_lossy(&text).parse().ok())
    }

    fn resets(self) -> &'static [&'static str] {
        match self {
            Self::Stock => &["del", "set 0"],
            Self::Cart => &["del", "hdel n", "hset n 0"],
            Self::Score => &["del", "zrem n", "zadd 0 n"],
            Self::Total | Self::Limiter => &[],
        }
    }

    fn redis_addition(self, number: u64) -> Query {
        let amount = amount_of(number);
        self.read_and(&match self {
            Self::Total | Self::Stock => format!("incrby {amount}"),
            Self::Cart => format!("hincrby n {amount}"),
            Self::Score => format!("zincrby {amount} n"),
            Self::Limiter => format!("incrby {amount}; pexpire {WINDOW_MS} nx"),
        })
    }

    pub(super) fn native_addition(self, number: u64, request: Option<RequestId>) -> Query {
        let amount = amount_of(number);
        let fields = vec![(Bytes::from_static(b"n"), FieldEdit::Add(amount.to_string().into()))];
        let action: EditAction = match self {
            Self::Cart => EditAction::Fields(ValueType::Hash, fields),
            Self::Score => EditAction::Fields(ValueType::SortedSet, fields),
            Self::Total | Self::Stock | Self::Limiter => EditAction::Add(amount),
        };
        Query::Edit(action, request)
    }
}

impl Counter {
    pub(super) fn new(usage: Usage, resets_per_mille: u32) -> Self {
        // Begin a rate limiter's history with a synthetic expiry, so that the checker allows any of its additions to vanish.
        let effect = Effect::Expire(WINDOW_MS);
        let expiry = Operation { begin: 0, end: 0, reach: Reach::Quorum, effect, found: None };
        let history: Vec<_> = (usage == Usage::Limiter).then_some(expiry).into_iter().collect();
        Self { usage, resets_per_mille, additions: 0, requests: Vec::new(), history }
    }

    /// The next operation, for a node whose clock shows `now`.
    pub(super) fn draw(&mut self, prng: &mut Prng, now: WallTime) -> (Effect, Query) {
        let (usage, number) = (self.usage, self.additions);
        if prng.per_mille(self.resets_per_mille)
            && let Some(reset) = prng.pick(usage.resets())
        {
            return (Effect::Delete, usage.read_and(reset));
        }
        let earlier: Option<(u64, RequestId)> =
            self.requests.iter().rev().nth(prng.index(2)).copied();
        let query: Query = match (prng.below(10), earlier) {
            (choice, _) if choice == 0 || number == ADDITIONS_MAX => {
                return (Effect::Read, usage.read());
            }
            _ if usage == Usage::Limiter => usage.redis_addition(number),
            (1, _) if usage == Usage::Total => {
                return (Effect::Renew, usage.read_and(&format!("expire {LONG_TTL_SECONDS}")));
            }
            (2 | 3, Some((number, id))) => {
                return (Effect::Add(number), usage.native_addition(number, Some(id)));
            }
            (4 | 5, _) => {
                let left = Duration::from_millis(prng.between(VALID_MS.0, VALID_MS.1));
                let id: RequestId = request_id(now, left, number);
                self.requests.push((number, id));
                usage.native_addition(number, Some(id))
            }
            (6, _) => usage.native_addition(number, None),
            _ => usage.redis_addition(number),
        };
        self.additions += 1;
        (Effect::Add(number), query)
    }

    /// Adds `operation` to the history with what it found, unless it was refused.
    pub(super) fn note(
        &mut self,
        mut operation: Operation,
        query: &Query,
        answer: Option<(Reply, Bytes)>,
        recorder: &Recorder,
    ) {
        match answer {
            Some((Reply::Failed(failure), _)) if !failure.may_have_applied() => return,
            None | Some((Reply::Failed(_), _)) => {}
            Some((reply, payload)) => {
                let sum: Option<i64> = query.decode(&reply, &payload);
                operation.found = sum.and_then(additions_in);
                if operation.found.is_none() {
                    let (usage, history) = (self.usage, &self.history);
                    let detail = format!(
                        "{usage:?}: {query:?} gives {reply:?} {payload:?} after {history:?}"
                    );
                    recorder.find(if sum.is_some() { ONCE } else { MERGED }, detail);
                }
                recorder.reach(self.situation(operation.effect));
            }
        }
        self.history.push(operation);
    }

    /// Checks the history, and the `record` that all replicas store at its end.
    pub(super) fn judge(&self, record: Option<&Record>, disks: Disks, recorder: &Recorder) {
        let usage: Usage = self.usage;
        if let Some((invariant, detail)) = sums::judge(&self.history, disks) {
            recorder.find(invariant, format!("{usage:?}: {detail}"));
        }
        recorder.check_snapshots(&keyspace(), &usage.key(), |snapshot| {
            match usage.sum_in(snapshot).and_then(additions_in) {
                Some(found) => snapshot.judge_fields(found, &self.history, disks),
                None => Some(format!("no additions have the sum in {snapshot:?}")),
            }
        });
        let is_acked = |number: u64| {
            self.history.iter().any(|operation| {
                operation.effect == Effect::Add(number) && operation.found.is_some()
            })
        };
        let Some(record) = record else {
            if disks == Disks::Intact && (0..self.additions).any(is_acked) {
                recorder.reach("counter purged");
            }
            return;
        };
        // Record for coverage whether tallies (partial sums) were merged. Until then, each request ID has its own.
        let ids = self.requests.iter().filter(|(number, _)| is_acked(*number)).count();
        if (usage, disks) == (Usage::Total, Disks::Intact) && record.tally_count() < ids {
            recorder.reach("counter with fewer tallies than request IDs");
        }
        let is_endless = portable(record, WallTime::default())
            .iter()
            .any(|(_, cell)| cell.expires_at.is_none_or(|at| at == WallTime::MAX));
        if is_endless && (usage == Usage::Limiter || sums::was_given_ttl(&self.history, disks)) {
            recorder.find(WINDOW, format!("{usage:?} has lost its TTL: {record:?}"));
        }
    }

    fn situation(&self, effect: Effect) -> &'static str {
        match effect {
            Effect::Add(_) if self.history.iter().any(|operation| operation.effect == effect) => {
                "addition repeated"
            }
            Effect::Add(_) => "addition acknowledged",
            Effect::Delete => "counter reset",
            _ => "counter read",
        }
    }
}
