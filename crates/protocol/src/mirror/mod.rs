//! The decisions of a mirror: a client's in-memory copy of some keys, kept current by a change feed.
//!
//! The driver requests the page at [`Mirror::start`], and passes it to [`Mirror::on_page`]. After a cursor error it calls
//! [`Mirror::reload`], and a second copy is loaded while the first one is still served.
//!
//! Invariants (I46)
//! - A copy's age counts from *sending* the first request of its last complete pass. The pass cannot have begun earlier.
//! - A copy is served only after a complete pass, and never exceeds its size limit.
//! - Expiry follows the cluster's clock, advanced by the client's monotonic one.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use crate::feed::{FeedPage, FeedStart, FeedState, WAIT_MAX};
use crate::mutants::{Mutant, seeded_bug};
use crate::time::{MonoTime, WallTime};
use crate::wire::CellMeta;

#[cfg(test)]
mod tests;

/// The approximate memory overhead of each key and each value, in addition to its own bytes.
const OVERHEAD_BYTES: usize = 128;

/// The shortest long poll. It limits an idle mirror to 20 requests per second, whatever its staleness bound.
const WAIT_MIN: Duration = Duration::from_millis(50);

/// The time to replace a dead coordinator: up to 5 s until its request fails, and 3 s for a pass without it.
const FAILOVER_TIME: Duration = Duration::from_secs(8);

/// Reserving `FAILOVER_TIME` never shortens a long poll below this duration.
const FAILOVER_WAIT_MIN: Duration = Duration::from_secs(1);

/// How often expired keys are freed while there is enough space.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// The state of a mirror.
#[derive(Debug)]
pub struct Mirror {
    bytes_max: usize,
    served: Contents,
    /// A new copy that is being loaded. It replaces `served` once the feed has delivered all keys.
    loading: Option<Contents>,
    start: FeedStart,
    /// When the first request of the current pass was sent.
    pass_sent: Option<MonoTime>,
    /// When the first request of the last complete pass was sent.
    complete_as_of: Option<MonoTime>,
    /// The cluster's time in the last page, and when that page arrived.
    clock: (WallTime, MonoTime),
    swept: MonoTime,
}

/// The keys of a mirror that is within its staleness bound.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    contents: &'a Contents,
    now: WallTime,
}

/// The keys do not fit in the mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TooLarge;

#[derive(Debug, Default)]
struct Contents {
    states: BTreeMap<Bytes, FeedState>,
    bytes: usize,
}

impl Mirror {
    /// A mirror that has not loaded anything.
    pub fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            served: Contents::default(),
            loading: Some(Contents::default()),
            start: FeedStart::Beginning,
            pass_sent: None,
            complete_as_of: None,
            clock: Default::default(),
            swept: MonoTime::ZERO,
        }
    }

    /// Where the next page starts.
    pub fn start(&self) -> &FeedStart {
        &self.start
    }

    /// How long the next long poll may wait for a change. The copy can become as old as two polls, so each gets at most a third
    /// of `max_staleness`. The rest is left for delays and, if possible, for a failover.
    pub fn wait(&self, now: MonoTime, max_staleness: Duration) -> Duration {
        if self.loading.is_some() || self.pass_sent.is_some() {
            return Duration::ZERO;
        }
        debug_assert!(self.complete_as_of.is_some(), "loading ends with a complete pass");
        let third = (max_staleness / 3).clamp(WAIT_MIN, WAIT_MAX);
        let spare = (max_staleness.saturating_sub(FAILOVER_TIME) / 2).max(FAILOVER_WAIT_MIN);
        third.min(spare).min((third * 2).saturating_sub(self.age(now)))
    }

    /// Applies the reply to a request that was `sent` for [`start`](Self::start).
    ///
    /// # Errors
    /// [`TooLarge`]. The served copy then ages until a reload fits.
    pub fn on_page(
        &mut self,
        page: FeedPage,
        sent: MonoTime,
        now: MonoTime,
    ) -> Result<(), TooLarge> {
        assert!(sent <= now, "a reply follows its request");
        self.clock = (page.now, now);
        let contents = self.loading.as_mut().unwrap_or(&mut self.served);
        if now.since(self.swept) >= SWEEP_INTERVAL {
            contents.sweep(page.now);
            self.swept = now;
        }
        contents.apply(page.states, page.now, self.bytes_max).inspect_err(|_| self.reload())?;
        self.start = FeedStart::Cursor(page.cursor);
        self.pass_sent.get_or_insert(if seeded_bug(Mutant::AgeFromReply) { now } else { sent });
        if page.mark.is_some() {
            debug_assert!(self.complete_as_of <= self.pass_sent, "passes do not overlap");
            self.complete_as_of = self.pass_sent.take();
            if let Some(loaded) = self.loading.take() {
                self.served = loaded;
            }
        }
        Ok(())
    }

    /// Abandons the cursor, and starts to load a new copy.
    pub fn reload(&mut self) {
        self.loading = Some(Contents::default());
        self.start = FeedStart::Beginning;
        self.pass_sent = None;
    }

    /// Whether the feed has delivered all keys at least once, so that the mirror has a complete copy.
    pub fn is_ready(&self) -> bool {
        self.complete_as_of.is_some()
    }

    /// An upper bound for the staleness of the served copy.
    pub fn age(&self, now: MonoTime) -> Duration {
        self.complete_as_of.map_or(Duration::MAX, |sent| now.since(sent))
    }

    /// The keys, unless they may be older than `max_staleness`.
    pub fn view(&self, now: MonoTime, max_staleness: Duration) -> Option<View<'_>> {
        let (wall, arrived) = self.clock;
        let view = View { contents: &self.served, now: wall.after(now.since(arrived)) };
        (self.is_ready() && self.age(now) <= max_staleness).then_some(view)
    }
}

impl View<'_> {
    /// The unexpired values of `key`, if it has any.
    pub fn get(self, key: &[u8]) -> Option<FeedState> {
        self.live(self.contents.states.get(key)?)
    }

    /// All keys with unexpired values, in order.
    pub fn states(self) -> impl Iterator<Item = FeedState> {
        self.contents.states.values().filter_map(move |state| self.live(state))
    }

    fn live(self, state: &FeedState) -> Option<FeedState> {
        Some(without_expired(state.clone(), self.now)).filter(|state| !state.values.is_empty())
    }
}

impl Contents {
    /// Applies all `states` or none.
    fn apply(
        &mut self,
        states: Vec<FeedState>,
        now: WallTime,
        bytes_max: usize,
    ) -> Result<(), TooLarge> {
        if states.iter().any(|state| state.is_truncated) {
            return Err(TooLarge);
        }
        let changes: BTreeMap<Bytes, FeedState> = states
            .into_iter()
            .map(|state| (state.key.clone(), without_expired(state, now)))
            .collect();
        if self.bytes_with(&changes) > bytes_max {
            self.sweep(now);
        }
        self.bytes =
            Some(self.bytes_with(&changes)).filter(|bytes| *bytes <= bytes_max).ok_or(TooLarge)?;
        for (key, state) in changes {
            // Remove the entry first, because `insert` would keep the old key and its allocation.
            self.states.remove(&key);
            if !state.values.is_empty() {
                self.states.insert(key, state);
            }
        }
        debug_assert_eq!(self.bytes == 0, self.states.is_empty());
        Ok(())
    }

    fn bytes_with(&self, changes: &BTreeMap<Bytes, FeedState>) -> usize {
        let replaced: usize = changes.keys().filter_map(|key| self.states.get(key)).map(size).sum();
        self.bytes - replaced + changes.values().map(size).sum::<usize>()
    }

    fn sweep(&mut self, now: WallTime) {
        self.states.retain(|_, state| state.values.iter().any(|(cell, _)| is_live(cell, now)));
        self.bytes = self.states.values().map(size).sum();
    }
}

/// Removes the values that have expired by `now`.
pub fn without_expired(mut state: FeedState, now: WallTime) -> FeedState {
    state.values.retain(|(cell, _)| is_live(cell, now));
    state
}

fn is_live(cell: &CellMeta, now: WallTime) -> bool {
    cell.expires_at.is_none_or(|at| at > now)
}

fn size(state: &FeedState) -> usize {
    match state.values.iter().map(|(_, value)| OVERHEAD_BYTES + value.len()).sum() {
        0_usize => 0,
        values => OVERHEAD_BYTES + state.key.len() + state.context.len() + values,
    }
}
