//! The additions to one field, as a running total (a *tally*) for each writer and request ID.
//!
//! Invariant: a tally's additions are cancelled up to one count, expired up to a second, and counted from there.

use bytes::Bytes;

use crate::ids::Incarnation;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::WallTime;
use crate::version::Timestamp;

/// The additions to one field. Amounts have 17 decimal places, and wrap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Account {
    /// The value last assigned to the field, kept while the field has uncancelled additions. The cell's data holds this value
    /// plus the additions.
    pub(crate) base: Option<Bytes>,
    pub(crate) range: Range,
    /// The amount that the cell itself adds.
    pub(crate) own: Option<i128>,
    /// The compacted sum of old per-writer totals (those from before `Eras::line`); `None` if all were cancelled.
    pub(crate) folded: Option<i128>,
    /// When `folded` expired, if it has.
    pub(super) folded_expiry: Option<WallTime>,
    /// The running totals of the field's writers and request IDs, sorted by their `TallyName`.
    pub(super) tallies: Vec<Tally>,
}

/// The range to which a counter's value is clamped. It is set by the command that last added to the field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Range {
    /// A memcached counter.
    #[default]
    Unsigned,
    /// A 64-bit integer.
    Signed,
    /// Any decimal number.
    Decimal,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Tally {
    pub(super) name: TallyName,
    pub(super) added: Progress,
    pub(super) cancelled: Progress,
    /// How far it had come when the key expired, and that time. A concurrent renewal restores these additions.
    pub(super) expired: Option<(Progress, WallTime)>,
    /// The counter of the dot that began a writer's total, or the fingerprint of a request's edit. It is 0 in ledger version 1.
    pub(super) source: u64,
    /// Whether the cell itself adds this request, so that `name.first` has yet to be raised to the cell's timestamp.
    pub(super) is_own: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TallyName {
    /// The timestamp of the first addition, or the deadline of a request ID if that is later.
    pub(super) first: Timestamp,
    pub(super) writer: Writer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Writer {
    Actor(Incarnation),
    Request(u128),
}

/// One writer's running total for a field after `count` writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Progress {
    pub(super) count: u64,
    pub(super) total: i128,
}

/// What a key remembers of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredRequest {
    pub(crate) id: u128,
    /// It is neither compacted nor purged before the purge frontier has reached this time.
    pub(crate) kept_until: Timestamp,
    /// A hash of its edit; 0 in ledger version 1.
    pub(crate) fingerprint: u64,
}

impl Account {
    /// The sum of the additions that are neither cancelled nor expired; `None` if there are none.
    pub(crate) fn sum(&self) -> Option<i128> {
        let amounts = self.tallies.iter().filter_map(Tally::amount);
        let folded: Option<i128> = self.folded.filter(|_| self.folded_expiry.is_none());
        amounts.chain(folded).chain(self.own).reduce(i128::wrapping_add)
    }

    /// Cancels all known additions to this field.
    pub(crate) fn reset(&mut self) {
        (self.base, self.folded, self.folded_expiry, self.own) = (None, None, None, None);
        for tally in &mut self.tallies {
            (tally.cancelled, tally.expired) = (tally.added, None);
            if seeded_bug(Mutant::ResetCancelsUnseen) {
                tally.cancelled.count = u64::MAX;
            }
        }
        self.tallies.retain(|_| !seeded_bug(Mutant::ResetDropsTally));
    }

    /// Like [`reset`](Self::reset), but keeps the totals that have expired entirely.
    pub(crate) fn cancel_counted(&mut self) {
        (self.base, self.own) = (None, None);
        self.folded = self.folded_expiry.and(self.folded);
        for tally in self.tallies.iter_mut().filter(|tally| tally.amount().is_some()) {
            (tally.cancelled, tally.expired) = (tally.added, None);
        }
    }

    /// Stops counting all additions, because the key expired at `at`.
    pub(super) fn expire(&mut self, at: WallTime) {
        self.base = None;
        self.folded_expiry = self.folded_expiry.or(self.folded.map(|_| at));
        self.tallies.iter_mut().for_each(|tally| tally.expire(at));
    }

    /// Counts the additions again that expired after `created`.
    pub(super) fn revive(&mut self, created: WallTime) {
        self.folded_expiry.take_if(|at| *at > created);
        for tally in &mut self.tallies {
            tally.expired.take_if(|(_, at)| *at > created);
        }
    }

    /// Cancels the expired additions whose time of expiry is not kept.
    pub(super) fn retain_expired(&mut self, is_kept: impl Fn(WallTime) -> bool) {
        if self.folded_expiry.take_if(|at| !is_kept(*at)).is_some() {
            self.folded = None;
        }
        for tally in &mut self.tallies {
            if let Some((progress, _)) = tally.expired.take_if(|(_, at)| !is_kept(*at)) {
                tally.cancelled = tally.cancelled.max(progress);
            }
        }
    }

    /// The times at which additions have expired.
    pub(super) fn expiries(&self) -> impl Iterator<Item = WallTime> {
        self.tallies.iter().filter_map(|tally| Some(tally.expired?.1)).chain(self.folded_expiry)
    }

    /// The uncancelled amounts from before `line`, each after its time of expiry, or [`WallTime::MAX`] if it counts.
    pub(super) fn parts_before(&self, line: Timestamp) -> impl Iterator<Item = (WallTime, i128)> {
        let folded = self.folded.map(|sum| (self.folded_expiry.unwrap_or(WallTime::MAX), sum));
        let old = self.tallies.iter().take_while(move |tally| tally.name.first < line);
        old.flat_map(Tally::parts).chain(folded)
    }

    /// Replaces the totals from before `line` with one sum. It covers only their latest lifetime, because a renewal of an earlier
    /// one would have arrived by now.
    pub(super) fn fold(&mut self, line: Timestamp) {
        let end: Option<WallTime> = self.parts_before(line).map(|(end, _)| end).max();
        let latest = self.parts_before(line).filter(|(expiry, _)| Some(*expiry) == end);
        self.folded = latest.map(|(_, amount)| amount).reduce(i128::wrapping_add);
        self.folded_expiry = end.filter(|end| *end < WallTime::MAX);
        self.tallies.retain(|tally| tally.name.first >= line);
    }

    /// Stores a request's addition under its ID, so that a merge counts all attempts once.
    pub(crate) fn add_request(&mut self, request: StoredRequest, amount: i128) {
        let StoredRequest { id, kept_until, fingerprint } = request;
        let tally = self.tally(TallyName { first: kept_until, writer: Writer::Request(id) });
        tally.added = Progress { count: 1, total: amount };
        (tally.source, tally.is_own) = (fingerprint, fingerprint > 0);
    }

    /// Applies the cell's own write. Its amount goes to the running total that its writer began at or after `era`, or to a new
    /// one with the name `new` and this `source`.
    pub(super) fn apply_own(&mut self, new: TallyName, source: u64, era: Timestamp) {
        // Only the writer knows that a cancelled total is final.
        self.tallies.retain(|tally| {
            let is_final =
                tally.name.writer == new.writer || seeded_bug(Mutant::ForeignTallyRetired);
            !(is_final && tally.spent_by().is_some())
        });
        for tally in self.tallies.iter_mut().filter(|tally| tally.is_own) {
            (tally.name.first, tally.is_own) = (tally.name.first.max(new.first), false);
        }
        self.tallies.sort_by_key(|tally| tally.name);
        self.tallies.dedup_by_key(|tally| tally.name);
        let Some(amount) = self.own.take() else { return };
        let open = self.tallies.iter().rfind(|Tally { name, expired, .. }| {
            name.writer == new.writer
                && expired.is_none()
                && (name.first >= era || seeded_bug(Mutant::ClosedTallyExtended))
        });
        let tally: &mut Tally = self.tally(open.map_or(new, |tally| tally.name));
        if tally.added.count == 0 {
            tally.source = source;
        }
        tally.added.count = tally.added.count.saturating_add(1);
        tally.added.total = tally.added.total.wrapping_add(amount);
    }

    /// The running total of the writer or request in `name`, which is created if necessary.
    pub(super) fn tally(&mut self, name: TallyName) -> &mut Tally {
        let position = self.search(name).unwrap_or_else(|position| {
            let zero = Progress::default();
            self.tallies.insert(
                position,
                Tally {
                    name,
                    added: zero,
                    cancelled: zero,
                    expired: None,
                    source: 0,
                    is_own: false,
                },
            );
            position
        });
        self.tallies.get_mut(position).expect("it was found or inserted")
    }

    pub(super) fn search(&self, name: TallyName) -> Result<usize, usize> {
        self.tallies.binary_search_by_key(&name, |tally| tally.name)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tallies.is_empty() && self.folded.is_none() && self.own.is_none()
    }
}

impl Tally {
    /// The amount that this running total adds to its field; `None` if all its additions were cancelled or have expired.
    pub(super) fn amount(&self) -> Option<i128> {
        self.added.since(self.uncounted())
    }

    pub(super) fn expire(&mut self, at: WallTime) {
        if self.amount().is_some() {
            (self.cancelled, self.expired) = (self.uncounted(), Some((self.added, at)));
        }
    }

    /// The writer whose next write drops this total, because all of it is cancelled.
    pub(super) fn spent_by(&self) -> Option<Incarnation> {
        let Writer::Actor(actor) = self.name.writer else { return None };
        (self.source > 0 && self.cancelled.count >= self.added.count).then_some(actor)
    }

    pub(super) fn request(&self) -> Option<StoredRequest> {
        let Writer::Request(id) = self.name.writer else { return None };
        Some(StoredRequest { id, kept_until: self.name.first, fingerprint: self.source })
    }

    fn uncounted(&self) -> Progress {
        self.expired.map_or(self.cancelled, |(progress, _)| progress.max(self.cancelled))
    }

    fn parts(&self) -> impl Iterator<Item = (WallTime, i128)> {
        let expired = self.expired.and_then(|(until, at)| Some((at, until.since(self.cancelled)?)));
        expired.into_iter().chain(self.amount().map(|amount| (WallTime::MAX, amount)))
    }
}

impl Progress {
    fn since(self, earlier: Self) -> Option<i128> {
        (self.count > earlier.count).then(|| self.total.wrapping_sub(earlier.total))
    }
}
