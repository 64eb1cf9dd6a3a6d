//! A lease on one serial key, as a client's state machine. No node holds a timer.
//!
//! 1. The value names the TTL and the holder. The holder renews it with a condition on its version.
//! 2. A contender takes a key without a value, or one whose version it has watched for a whole TTL on its monotonic clock.
//! 3. The value expires a minute after the TTL, so that a lease that was abandoned long ago is free at once.
//!
//! Invariants (I24)
//! - The fence is the version of the write that took the lease, so it grows with each holder.
//! - A holder counts from before its request, and a contender from after its reply. Holders do not overlap by their own count
//!   while their clock rates differ by less than 1%, and the nodes' clocks by less than a minute.

use std::time::Duration;

use bytes::Bytes;

use super::{Action, Change, Precondition, Version};
use crate::mutants::{Mutant, seeded_bug};
use crate::time::MonoTime;

/// How long a lease's stored value outlives the lease.
const EXPIRY_MARGIN: Duration = Duration::from_secs(60);

/// How many times the holder renews its lease within one TTL.
const RENEWALS: u32 = 3;

/// The longest pause before a retry, or between two reads by a client that is waiting for the lease.
const POLL_MAX: Duration = Duration::from_millis(250);

/// The TTL is divided by this to get the timeout of a renewal attempt, so that several attempts fit between 33% and 80% of the
/// TTL.
const ATTEMPT_SHARE: u32 = 10;

/// The shortest timeout of an attempt: the SDK's default deadline.
const ATTEMPT_MIN: Duration = Duration::from_secs(1);

/// The next request for the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseRequest {
    /// A linearizable get, answered with [`LeaseMachine::on_read`].
    Read,
    /// This change with [`LeaseMachine::value`], answered with [`LeaseMachine::on_written`].
    Write(Change),
}

/// One period of holding the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tenure {
    /// The fencing number.
    pub fence: Version,
    /// When the holder loses the lease unless it renews it. A renewal confirmed after this time does not count.
    pub until: MonoTime,
}

/// The holder of the key, according to a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Occupant {
    /// No other holder.
    None,
    /// Another holder, with its label.
    Holder(String),
    /// A value that is not a lease. It is never overwritten.
    OtherValue,
}

/// One acquisition of a lease, and its renewals.
#[derive(Debug)]
pub struct LeaseMachine {
    ttl: Duration,
    value: Bytes,
    /// The condition of the next write; `None` if a read must come first.
    condition: Option<Precondition>,
    due: MonoTime,
    /// Another holder's version, and when it was first seen.
    watched: Option<(Version, MonoTime)>,
    tenure: Option<Tenure>,
    ownership: Ownership,
    /// How long the last successful write took.
    latency: Duration,
    /// The number of requests that have failed since the last successful write.
    failures: u32,
}

/// Whether the key currently stores this client's lease value. After a lost or late reply, it may do so although the client does
/// not consider itself the holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ownership {
    No,
    Unknown,
    At(Version),
}

impl LeaseMachine {
    /// Creates a contender. `id` must be random; `label` is for display.
    pub fn new(ttl: Duration, id: u64, label: &str) -> Self {
        assert!(!ttl.is_zero(), "a lease lasts");
        let value = format!("lease {}ms {id:016x} {label}", ttl.as_nanos().div_ceil(1_000_000));
        Self {
            ttl,
            value: value.into(),
            condition: Some(Precondition::Absent),
            due: MonoTime::ZERO,
            watched: None,
            tenure: None,
            ownership: Ownership::No,
            latency: Duration::ZERO,
            failures: 0,
        }
    }

    /// The value that this client writes to the key to acquire or renew the lease.
    pub fn value(&self) -> &Bytes {
        &self.value
    }

    /// The fencing number and the end of this client's hold on the lease, once it was acquired.
    pub fn tenure(&self) -> Option<Tenure> {
        self.tenure
    }

    /// The next request, and when to send it.
    pub fn request(&self) -> (MonoTime, LeaseRequest) {
        let margin =
            if seeded_bug(Mutant::LeaseTakenByWallClock) { Duration::ZERO } else { EXPIRY_MARGIN };
        let action = Action::Put(Some(self.ttl.saturating_add(margin)));
        (
            self.due,
            self.condition.map_or(LeaseRequest::Read, |condition| {
                LeaseRequest::Write(Change { condition, action })
            }),
        )
    }

    /// The timeout of the next request. A holder gives up early on a silent node, but allows more time if the cluster is slow.
    pub fn timeout(&self) -> Duration {
        let longest = (self.ttl / RENEWALS).max(ATTEMPT_MIN);
        if self.tenure.is_none() {
            return longest;
        }
        let first = (self.ttl / ATTEMPT_SHARE).max(self.latency * 2).max(ATTEMPT_MIN);
        first.saturating_mul(1 + self.failures / 2).min(longest)
    }

    /// Whether the key may still hold this client's lease value, so that the lease must be released.
    pub fn needs_release(&self) -> bool {
        self.ownership != Ownership::No
    }

    /// The change that releases the lease; `None` if a read must come first, or there is nothing to release.
    pub fn release(&self) -> Option<Change> {
        let Ownership::At(version) = self.ownership else { return None };
        Some(Change { condition: Precondition::Version(version), action: Action::Delete })
    }

    /// Records that the write sent at `sent` was applied.
    pub fn on_written(&mut self, sent: MonoTime, now: MonoTime, version: Version) {
        assert!(sent <= now, "the clock is monotonic");
        self.ownership = Ownership::At(version);
        self.latency = now.since(sent);
        self.failures = 0;
        let from = if seeded_bug(Mutant::LeaseCountedFromAnswer) { now } else { sent };
        let until = from.after(self.ttl - self.ttl / 100);
        match &mut self.tenure {
            Some(tenure) if now < tenure.until => tenure.until = until,
            None if now < until => self.tenure = Some(Tenure { fence: version, until }),
            Some(_) | None => {}
        }
        (self.condition, self.due) =
            (Some(Precondition::Version(version)), sent.after(self.ttl / RENEWALS));
    }

    /// The condition of the write did not hold.
    pub fn on_refused(&mut self) {
        self.condition = None;
        if self.needs_release() {
            self.ownership = Ownership::Unknown;
        }
    }

    /// The request failed, or its outcome is unknown.
    pub fn on_failed(&mut self, now: MonoTime) {
        if self.condition.is_some() {
            self.ownership = Ownership::Unknown;
        }
        self.failures = self.failures.saturating_add(1);
        self.read_later(now);
    }

    /// Handles the result of a read: the key's version and value, if any.
    pub fn on_read(&mut self, now: MonoTime, found: Option<(Version, &[u8])>) -> Occupant {
        self.read_later(now);
        let is_own = found.is_some_and(|(_, value)| value == self.value);
        self.ownership =
            found.filter(|_| is_own).map_or(Ownership::No, |(version, _)| Ownership::At(version));
        if let Some(tenure) = self.tenure.as_mut().filter(|_| !is_own) {
            tenure.until = tenure.until.min(now);
            return Occupant::None;
        }
        if let Some((version, value)) = found.filter(|_| !is_own) {
            let Some((ttl, label)) = parse(value) else { return Occupant::OtherValue };
            let is_same = |(watched, _): &(Version, MonoTime)| {
                *watched == version || seeded_bug(Mutant::LeaseRenewalUnnoticed)
            };
            let since = self.watched.filter(is_same).map_or(now, |(_, since)| since);
            self.watched = Some((version, since));
            if now.since(since) < ttl {
                return Occupant::Holder(label.to_owned());
            }
        }
        (self.condition, self.due) =
            (Some(Precondition::unchanged(found.map(|(version, _)| version))), now);
        Occupant::None
    }

    fn read_later(&mut self, now: MonoTime) {
        self.condition = None;
        self.due = now.after(POLL_MAX.min(self.ttl / 20));
    }
}

/// Whether `change` with `value` renews a lease. The takeover of an expired lease has the same form, and also counts.
pub(super) fn is_renewal(change: Change, value: &[u8]) -> bool {
    matches!((change.condition, change.action), (Precondition::Version(_), Action::Put(Some(_))))
        && parse(value).is_some()
}

/// The TTL and the label in the value of a lease.
fn parse(value: &[u8]) -> Option<(Duration, &str)> {
    let (millis, rest) = str::from_utf8(value).ok()?.strip_prefix("lease ")?.split_once("ms ")?;
    Some((Duration::from_millis(millis.parse().ok()?), rest.split_once(' ')?.1))
}
