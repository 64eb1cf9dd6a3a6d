//! The adaptive window: how much a caller with many requests keeps in flight. Batches, pipelines and bulk commands all use it.
//!
//! 1. A request counts with its own bytes, those of the last reply, and a fixed overhead.
//! 2. Each reply shows how many bytes the path serves within the target latency. The limit moves towards that.
//! 3. A refusal halves the limit. Refused requests are sent again before any new one begins.
//!
//! Invariants
//! - An empty window has room for any request.
//! - Once nothing has succeeded for a whole timeout, refusals are final.
//! - A window [is stalled](Window::is_stalled) only while no request succeeds.

use std::time::Duration;

use crate::limits::{CONNECTION_REQUEST_BYTES_MAX, Limit};
use crate::mutants::{Mutant, seeded_bug};
use crate::quorum::Level;
use crate::time::MonoTime;
use crate::wire::{ErrorCode, Failure, Invalid};

/// The errors that depend on a key's value.
const ANSWERS: [ErrorCode; 5] = [
    ErrorCode::WrongType,
    ErrorCode::NotANumber,
    ErrorCode::OutOfRange,
    ErrorCode::StaleContext,
    ErrorCode::TooManyTallies,
];

/// The initial limit: about 250 small requests, which a link of 2 Mbit/s carries in half a second.
const BYTES_FIRST: usize = 128 << 10;

/// Latency alone does not lower the limit below this, because it may come from a slow replica and not from a queue.
const BYTES_FLOOR: usize = BYTES_FIRST / 4;

/// Values that stay in one datacenter count with one part in this many, so the first round trip carries 4 MiB of them.
const LOCAL_DIVISOR: usize = 32;

/// The part of the timeout up to which a latency is taken as normal for the path.
const UNQUEUED_SHARE_MAX: f64 = 0.6;

/// The limit grows by at most this multiple of the bytes served, and so eightfold per round trip.
const GROWTH: usize = 7;

/// After a refusal, it grows by one part in this many per round trip.
const CAUTIOUS_DIVISOR: usize = 8;

/// How long it grows that slowly. Nodes stop shedding after 2 s without a refusal.
const CAUTIOUS_TIME: Duration = Duration::from_secs(3);

/// The part of its spare time that a request should spend in queues. It is below the part at which nodes refuse.
const QUEUE_SHARE: f64 = 0.4;

/// On a fast path, spare time beyond the default timeout is not used, because other clients wait in the same queues.
const SPARE_TIME_MAX: Duration = Duration::from_secs(1);

/// For how many timeouts requests must fail before a window is stalled. Three rounds of timeouts span two.
const STALL_TIMEOUTS: f64 = 1.5;

/// After a success, a stall also needs this many failures in a row. A window of one large value could otherwise stall by chance when
/// only some partitions fail.
const STALL_FAILURES: u32 = 8;

/// The state of one window.
#[derive(Debug)]
#[non_exhaustive]
pub struct Window {
    limit: usize,
    /// The number and bytes of all entries.
    entries: usize,
    bytes: usize,
    /// The bytes of the entries that wait for a reply.
    sent_bytes: usize,
    /// The number of entries that wait to be sent again.
    refused: usize,
    reply_bytes: usize,
    /// The lowest latency since the window was last empty.
    base: Option<Duration>,
    /// The highest latency above the target that a request had without a queue, as a write has beside fast reads.
    unqueued: Duration,
    halved_at: Option<MonoTime>,
    /// The first refusal since the last success.
    refused_since: Option<MonoTime>,
    failures: Option<Failures>,
    has_served: bool,
}

/// The refusals and slow failures since the last success or pause.
#[derive(Clone, Copy, Debug)]
struct Failures {
    first: MonoTime,
    last: MonoTime,
    count: u32,
}

/// A request in a window. It must be returned to [`Window::leave`].
#[derive(Debug)]
#[must_use]
#[non_exhaustive]
pub struct WindowEntry {
    request_bytes: usize,
    bytes: usize,
    stage: Stage,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    Idle,
    /// `ahead` is the bytes in flight at that time, including its own.
    Sent {
        at: MonoTime,
        ahead: usize,
    },
    Refused,
}

/// What the result of a request tells its window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Feedback {
    /// It succeeded, with a reply of this many bytes.
    Served(usize),
    /// An overloaded node refused it, and nothing was written.
    Refused,
    /// It failed in another way, which includes a rate limit.
    Failed,
}

impl Feedback {
    /// The feedback of a request that ended with `failure`.
    pub fn of_failure(failure: &Failure) -> Self {
        match failure {
            Failure::Overloaded { what, .. } if *what != Limit::ClientRate => Self::Refused,
            // The key's replicas have worked, and have found that the change does not fit its value.
            Failure::Invalid(Invalid::TooManySiblings { .. }) => Self::Served(0),
            _ if failure.code().is_some_and(|code| ANSWERS.contains(&code)) => Self::Served(0),
            _ => Self::Failed,
        }
    }
}

impl Default for Window {
    fn default() -> Self {
        Self {
            limit: BYTES_FIRST,
            entries: 0,
            bytes: 0,
            sent_bytes: 0,
            refused: 0,
            reply_bytes: 0,
            base: None,
            unqueued: Duration::ZERO,
            halved_at: None,
            refused_since: None,
            failures: None,
            has_served: false,
        }
    }
}

impl Window {
    /// The most requests in flight: across regions, several thousand a second.
    pub const REQUESTS_MAX: usize = 512;

    /// The bytes that each key counts for, in addition to its values.
    pub const KEY_BYTES: usize = 512;

    /// What `bytes` of values count for, if they are written at `level` from within one of `dcs` datacenters.
    pub fn weigh(bytes: usize, level: Level, dcs: usize) -> usize {
        let is_local = dcs == 1 || level.is_local() || level == Level::One;
        if is_local { bytes / LOCAL_DIVISOR } else { bytes }
    }

    /// The bytes that may be in flight.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Whether another request may begin.
    pub fn has_room(&self) -> bool {
        self.bytes < self.limit && self.entries < Self::REQUESTS_MAX && self.refused == 0
    }

    /// Whether requests have only failed for longer than `timeout`. Those that still wait should then fail without being sent, because
    /// each few of them would take another timeout.
    pub fn is_stalled(&self, timeout: Duration) -> bool {
        self.failures.is_some_and(|Failures { first, last, count }| {
            last.since(first).div_duration_f64(timeout) >= STALL_TIMEOUTS
                && (!self.has_served || count >= STALL_FAILURES)
        })
    }

    /// Adds a request with `bytes` of values.
    pub fn enter(&mut self, bytes: usize) -> WindowEntry {
        let request_bytes = Self::KEY_BYTES + bytes;
        let bytes = request_bytes + self.reply_bytes;
        self.entries += 1;
        self.bytes += bytes;
        WindowEntry { request_bytes, bytes, stage: Stage::Idle }
    }

    /// Notes that `entry` is sent now. Returns false if it was refused, and must wait for the requests in flight.
    pub fn try_send(&mut self, entry: &mut WindowEntry, now: MonoTime) -> bool {
        if matches!(entry.stage, Stage::Refused) && self.sent_bytes >= self.limit {
            return false;
        }
        self.reset(entry);
        self.sent_bytes += entry.bytes;
        entry.stage = Stage::Sent { at: now, ahead: self.sent_bytes };
        true
    }

    /// Adapts to the result of `entry`, whose whole timeout is `timeout`. Returns whether it should be sent again.
    pub fn on_result(
        &mut self,
        entry: &mut WindowEntry,
        feedback: Feedback,
        timeout: Duration,
        now: MonoTime,
    ) -> bool {
        let Stage::Sent { at, ahead } = self.reset(entry) else { return false };
        let latency: Duration = now.since(at).max(Duration::from_micros(1));
        // Quick failures do not hold a batch up.
        if feedback == Feedback::Refused || feedback == Feedback::Failed && latency > timeout / 4 {
            self.note_failure(at, timeout, now);
        }
        match feedback {
            Feedback::Served(reply_bytes) => {
                (self.reply_bytes, self.refused_since) = (reply_bytes, None);
                (self.failures, self.has_served) = (None, true);
                let served = entry.request_bytes + reply_bytes;
                if ahead - entry.bytes < BYTES_FLOOR && latency > self.target(latency, timeout) {
                    self.unqueued = latency.min(timeout.mul_f64(UNQUEUED_SHARE_MAX));
                }
                let target: Duration = self.target(latency, timeout);
                // The requests ahead probably had replies of the same size.
                let fitting = ahead as u128 * served as u128 * target.as_micros()
                    / (entry.bytes as u128 * latency.as_micros());
                let fitting = usize::try_from(fitting).unwrap_or(usize::MAX);
                if latency <= target || self.limit < BYTES_FLOOR {
                    self.grow(fitting.max(BYTES_FLOOR), served, now)
                } else {
                    self.shrink(fitting, served)
                }
            }
            Feedback::Failed if latency > timeout / 2 => self.shrink(ahead / 2, entry.bytes),
            Feedback::Failed => {}
            Feedback::Refused => {
                self.halve(at, now);
                if now.since(*self.refused_since.get_or_insert(now)) < timeout {
                    self.refused += 1;
                    entry.stage = Stage::Refused;
                }
            }
        }
        matches!(entry.stage, Stage::Refused)
    }

    /// Notes that `entry` is not sent again.
    pub fn give_up(&mut self, entry: &mut WindowEntry) {
        self.reset(entry);
    }

    /// Removes `entry`, which must not be used afterwards.
    pub fn leave(&mut self, entry: &mut WindowEntry) {
        self.reset(entry);
        self.entries -= 1;
        self.bytes -= entry.bytes;
        if self.entries == 0 {
            (self.base, self.unqueued) = (None, Duration::ZERO);
        }
    }

    fn note_failure(&mut self, sent: MonoTime, timeout: Duration, now: MonoTime) {
        let earlier = self.failures.filter(|failures| sent.since(failures.last) <= timeout);
        let (first, count) = earlier.map_or((now, 0), |failures| (failures.first, failures.count));
        self.failures = Some(Failures { first, last: now, count: count.saturating_add(1) });
    }

    /// Makes `entry` idle, and returns its former stage.
    fn reset(&mut self, entry: &mut WindowEntry) -> Stage {
        match entry.stage {
            Stage::Idle => {}
            Stage::Sent { .. } => self.sent_bytes -= entry.bytes,
            Stage::Refused => self.refused -= 1,
        }
        std::mem::replace(&mut entry.stage, Stage::Idle)
    }

    /// The latency to aim for, after a request has taken `latency`.
    fn target(&mut self, latency: Duration, timeout: Duration) -> Duration {
        let base: Duration = *self.base.insert(self.base.map_or(latency, |base| base.min(latency)));
        let base: Duration = base.max(self.unqueued);
        // Group commit needs more than two batches in flight for its full rate.
        base + timeout.saturating_sub(base).min(SPARE_TIME_MAX.max(base * 4)).mul_f64(QUEUE_SHARE)
    }

    fn grow(&mut self, fitting: usize, served: usize, now: MonoTime) {
        let is_cautious = self.halved_at.is_some_and(|at| now.since(at) < CAUTIOUS_TIME);
        let step = if is_cautious { served / CAUTIOUS_DIVISOR } else { served * GROWTH };
        let grown = (self.limit + step).min(fitting).min(CONNECTION_REQUEST_BYTES_MAX);
        self.limit = self.limit.max(grown);
    }

    /// Lowers the limit towards `fitting`, by at most half per round trip.
    fn shrink(&mut self, fitting: usize, served: usize) {
        let lowest = self.limit.min(self.bytes).saturating_sub(served / 2);
        self.limit = self.limit.min(fitting.max(lowest).max(BYTES_FLOOR));
    }

    /// Halves the limit, unless the refused request was `sent` before the last time.
    fn halve(&mut self, sent: MonoTime, now: MonoTime) {
        // The queue needs a round trip to show the effect, although refusals arrive at once.
        let pause: Duration = self.base.unwrap_or_default();
        if self.halved_at.is_none_or(|at| sent > at.after(pause))
            && !seeded_bug(Mutant::WindowNeverShrinks)
        {
            self.limit = (self.limit.min(self.bytes) / 2).max(1);
            self.halved_at = Some(now);
        }
    }
}
