//! Request IDs, which make an addition safe to retry.
//!
//! An ID is a version 7 UUID (RFC 9562). It contains its creation time, so all regions agree on when they may forget it.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use uuid::Uuid;
use uuid::fmt::Hyphenated;

use crate::mutants::{Mutant, seeded_bug};
use crate::record::{CellBody, Ledger};
use crate::time::WallTime;
use crate::version::Timestamp;

/// The number of bits below the creation time, which is in milliseconds.
const TIME_SHIFT: u32 = 80;

/// The bits of a UUID that hold its version and variant fields.
const MARKER_MASK: u128 = 0xf000_c000 << 48;

/// Version 7, and the variant of RFC 9562.
const MARKER: u128 = 0x7000_8000 << 48;

/// The number of random bits below the variant.
const LOW_BITS: u32 = 62;

/// The number of random bits between the version and the variant.
const HIGH_BITS: u32 = 12;

/// How far a client's clock may be ahead while the purge frontier is in the future. IDs from further ahead may date from the
/// period of the wrong clock.
const CORRECTED_SKEW_MAX: Duration = Duration::from_secs(60);

/// Identifies all attempts of one addition or transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId(pub(crate) u128);

/// An error from parsing a request ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the request ID is not a version 7 UUID, such as 019b76da-a800-7c3e-9d41-5f0a2b6c8e17. A random (version 4) UUID \
     lacks the creation time from which an ID expires; generate one with an Atoll SDK, or with the v7 function of a UUID library"
)]
#[non_exhaustive]
pub struct RequestIdError;

/// Tells which request IDs a replica may have forgotten.
///
/// An ID is kept until the purge frontier has passed both its deadline and the timestamp of its write. A fast clock can leave the
/// frontier beyond the deadlines of new IDs, but their writes still get timestamps beyond the frontier.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct RequestHorizon {
    frontier: Timestamp,
    age: Duration,
}

impl RequestHorizon {
    /// For a replica whose purge frontier has had the timestamp `frontier` for at least `age`, by the monotonic clock.
    pub fn new(frontier: Timestamp, age: Duration) -> Self {
        Self { frontier, age }
    }

    /// This horizon, once the replica's frontier has the timestamp `frontier`.
    pub(crate) fn raised_to(self, frontier: Timestamp) -> Self {
        if frontier == self.frontier { self } else { Self::new(frontier, Duration::ZERO) }
    }

    /// Whether `body` may be minted with `timestamp`: no earlier attempt of its requests can have been forgotten.
    pub fn admits(self, body: &CellBody, timestamp: Timestamp, now: WallTime) -> bool {
        body.ledger_head().is_none_or(|ledger| {
            ledger
                .own
                .deadline
                .is_none_or(|deadline| self.remembers(deadline, &ledger, timestamp, now))
        })
    }

    /// Whether a transaction may store its result under a term at `time`: no decision of an earlier attempt can have been purged.
    ///
    /// A purge ends all terms up to its frontier, so this holds even if this replica has lost its own frontier.
    pub fn admits_attempt(self, id: RequestId, time: Timestamp, now: WallTime) -> bool {
        let deadline = Timestamp(id.deadline().as_micros());
        let is_after_fast_clock = deadline <= self.frontier
            && now <= id.deadline()
            && self.is_younger(id.deadline(), now);
        time <= deadline
            || is_after_fast_clock
            || seeded_bug(Mutant::ForgottenIdAccepted)
            || self.frontier < deadline && seeded_bug(Mutant::IdJudgedByOwnFrontier)
    }

    /// Whether an ID with this `deadline` was created after the frontier's last rise.
    fn is_younger(self, deadline: WallTime, now: WallTime) -> bool {
        let newest = now.after(RequestId::LIFETIME);
        deadline.after(self.age) > newest && deadline <= newest.after(CORRECTED_SKEW_MAX)
    }

    /// Whether an ID with this `deadline` is valid for a write with `timestamp`, and the key would still know an earlier attempt.
    pub(super) fn remembers(
        self,
        deadline: Timestamp,
        ledger: &Ledger,
        timestamp: Timestamp,
        now: WallTime,
    ) -> bool {
        if !ledger.is_v2() || seeded_bug(Mutant::RequestJudgedByTimestamp) {
            return timestamp <= deadline;
        }
        let end = WallTime::from_micros(deadline.0);
        let is_younger_than_frontier = self.is_younger(end, now) && ledger.line() <= self.frontier;
        now <= end
            && (deadline > self.frontier.max(ledger.line())
                || is_younger_than_frontier
                || seeded_bug(Mutant::ForgottenRequestAccepted))
    }
}

impl RequestId {
    /// How long after its creation an ID is accepted. The client's clock may also be this far ahead.
    pub const LIFETIME: Duration = Duration::from_secs(10 * 60);

    /// The most unexpired IDs that a key holds before it refuses new ones.
    pub const PER_KEY_MAX: usize = 1_024;

    /// The ID with this creation time and the low 74 bits of `random`.
    pub fn from_parts(created: WallTime, random: u128) -> Self {
        let millis = u128::from(created.as_micros() / 1_000);
        let high = (random >> LOW_BITS) % (1 << HIGH_BITS);
        Self(millis << TIME_SHIFT | MARKER | high << u64::BITS | (random % (1 << LOW_BITS)))
    }

    /// Whether it was created so far ahead of `now` that it is refused.
    pub fn is_too_new(self, now: WallTime) -> bool {
        self.created() > now.after(Self::LIFETIME)
    }

    /// The last moment at which an attempt is accepted.
    pub fn deadline(self) -> WallTime {
        self.created().after(Self::LIFETIME)
    }

    pub(crate) fn created(self) -> WallTime {
        WallTime::from_micros(u64::try_from((self.0 >> TIME_SHIFT) * 1_000).unwrap_or(u64::MAX))
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", Uuid::from_u128(self.0))
    }
}

impl FromStr for RequestId {
    type Err = RequestIdError;

    fn from_str(text: &str) -> Result<Self, RequestIdError> {
        let id = text.parse::<Hyphenated>().map_err(|_| RequestIdError)?.into_uuid().as_u128();
        (id & MARKER_MASK == MARKER).then_some(Self(id)).ok_or(RequestIdError)
    }
}
