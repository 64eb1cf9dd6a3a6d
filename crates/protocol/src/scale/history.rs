//! A day of a datacenter's demand: every sample of the last five minutes, and the peak of each minute.
//!
//! Invariant: samples are in time order. Out-of-order samples are ignored.

use std::collections::VecDeque;
use std::time::Duration;

use super::rules::Rules;
use crate::time::MonoTime;

/// How long individual samples are kept.
const RECENT: Duration = Duration::from_mins(5);

/// The interval over which samples are reduced to their peak.
const SLOT: Duration = Duration::from_mins(1);

/// How long peaks are kept: a day, plus a margin.
const KEPT: Duration = Duration::from_hours(26);

/// The highest speed-up of the windows over individual samples. Samples are at least a second apart, and one must not decide.
const SAMPLE_HASTE_MAX: u32 = 15;

/// A datacenter's demand over time, in thousandths of a server.
#[derive(Clone, Debug)]
pub struct History {
    /// The speed-up factor by which all durations are divided.
    haste: u32,
    recent: VecDeque<(MonoTime, u64)>,
    /// The start time and peak demand of each slot.
    slots: VecDeque<(MonoTime, u64)>,
}

impl History {
    /// Creates an empty history.
    pub fn new(rules: &Rules) -> Self {
        Self { haste: rules.haste.max(1), recent: VecDeque::new(), slots: VecDeque::new() }
    }

    /// Records a demand sample.
    pub fn note(&mut self, now: MonoTime, demand: u64) {
        if self.recent.back().is_some_and(|(last, _)| *last >= now) {
            return;
        }
        self.recent.push_back((now, demand));
        match self.slots.back_mut() {
            Some((began, most)) if now.since(*began) < SLOT / self.haste => {
                *most = demand.max(*most)
            }
            _ => self.slots.push_back((now, demand)),
        }
        let (recent, kept) = (self.sampled(RECENT), KEPT / self.haste);
        while self.recent.front().is_some_and(|(at, _)| now.since(*at) > recent) {
            self.recent.pop_front();
        }
        while self.slots.front().is_some_and(|(began, _)| now.since(*began) > kept) {
            self.slots.pop_front();
        }
        assert!(!self.recent.is_empty(), "the last moment is kept");
        assert!(self.slots.back().is_some_and(|(_, most)| *most >= demand), "a slot has its most");
    }

    /// The real length of a window over individual samples.
    fn sampled(&self, span: Duration) -> Duration {
        span / self.haste.min(SAMPLE_HASTE_MAX)
    }

    fn within(&self, now: MonoTime, span: Duration) -> impl Iterator<Item = u64> {
        let span = self.sampled(span);
        let recent = self.recent.iter().filter(move |(at, _)| now.since(*at) <= span);
        recent.map(|(_, demand)| *demand)
    }

    /// The mean of the last `span`, which is five minutes at most; 0 if nothing is known.
    pub fn mean(&self, now: MonoTime, span: Duration) -> u64 {
        let (sum, count) =
            self.within(now, span).fold((0, 0), |(sum, count), demand| (sum + demand, count + 1));
        sum.checked_div(count).unwrap_or(0)
    }

    /// The minimum demand in the last `span`, which is at most five minutes; 0 if the history is shorter than `span`.
    pub fn least(&self, now: MonoTime, span: Duration) -> u64 {
        if self.covers(now, span) { self.within(now, span).min().unwrap_or(0) } else { 0 }
    }

    /// Extrapolates the last five minutes of demand by `ahead`. Never less than the mean of the last minute.
    pub fn trend(&self, now: MonoTime, ahead: Duration) -> u64 {
        let present = self.mean(now, SLOT);
        let half = self.sampled(RECENT) / 2;
        let (mut earlier, mut later) = ((0, 0), (0, 0));
        for (at, demand) in &self.recent {
            let (sum, count) = if now.since(*at) > half { &mut earlier } else { &mut later };
            (*sum, *count) = (*sum + demand, *count + 1);
        }
        let means = earlier.0.checked_div(earlier.1).zip(later.0.checked_div(later.1));
        let Some((earlier, later)) = means else { return present };
        let rise = u128::from(later.saturating_sub(earlier));
        let more = rise * ahead.as_millis() / half.as_millis().max(1);
        let soon = present.saturating_add(u64::try_from(more).unwrap_or(u64::MAX));
        assert!(soon >= present, "a fall does not go on");
        soon
    }

    /// The peak demand in the last `span`.
    pub fn most(&self, now: MonoTime, span: Duration) -> u64 {
        let span = span / self.haste;
        let slots = self
            .slots
            .iter()
            .rev()
            .take_while(|(began, _)| now.since(*began) <= span + SLOT / self.haste);
        slots.map(|(_, most)| *most).max().unwrap_or(0)
    }

    /// The peak demand in the window of length `ahead` that began 24 hours ago; 0 if unknown.
    pub fn yesterday(&self, now: MonoTime, ahead: Duration) -> u64 {
        let day = Duration::from_hours(24) / self.haste;
        let slots = self.slots.iter().take_while(|(began, _)| now.since(*began) + ahead >= day);
        let slots = slots.filter(|(began, _)| now.since(*began) <= day + SLOT / self.haste);
        slots.map(|(_, most)| *most).max().unwrap_or(0)
    }

    /// Whether all of the last `span` is known.
    pub fn covers(&self, now: MonoTime, span: Duration) -> bool {
        self.slots.front().is_some_and(|(first, _)| now.since(*first) >= span / self.haste)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_secs(5);

    /// Samples `demand(second)` every five seconds for `span`. Returns the history and the time of the next sample.
    fn history(span: Duration, demand: impl Fn(u64) -> u64) -> (History, MonoTime) {
        let mut history = History::new(&Rules::default());
        let mut now = MonoTime::ZERO;
        while now.since(MonoTime::ZERO) <= span {
            history.note(now, demand(now.since(MonoTime::ZERO).as_secs()));
            now = now.after(STEP);
        }
        (history, now)
    }

    #[test]
    fn a_rise_goes_on() {
        let (history, now) = history(Duration::from_mins(20), |second| 1_000 + second);
        let present = history.mean(now, Duration::from_mins(1));
        assert!((2_160..2_180).contains(&present), "{present}");
        let soon = history.trend(now, Duration::from_mins(10));
        assert!((2_740..2_800).contains(&soon), "600 more in ten minutes: {soon}");
        assert_eq!(history.least(now, Duration::from_secs(30)), 2_175);
        assert_eq!(history.most(now, Duration::from_hours(2)), 2_200);
    }

    #[test]
    fn a_fall_does_not_go_on() {
        let (history, now) = history(Duration::from_mins(20), |second| 9_000 - second);
        let present = history.mean(now, Duration::from_mins(1));
        assert_eq!(history.trend(now, Duration::from_mins(10)), present);
        assert_eq!(history.most(now, Duration::from_hours(2)), 9_000);
    }

    #[test]
    fn the_day_before_is_known() {
        let noon =
            |second: u64| if (43_200..46_800).contains(&(second % 86_400)) { 7_000 } else { 100 };
        let (history, now) = history(Duration::from_secs(86_400 + 42_900), noon);
        assert_eq!(history.yesterday(now, Duration::from_mins(10)), 7_000, "it is five to twelve");
        assert_eq!(history.yesterday(now, Duration::from_mins(1)), 100);
        assert!(history.covers(now, Duration::from_hours(24)));
        assert!(!history.covers(now, Duration::from_hours(30)), "no more is kept");
        assert_eq!(history.most(now, Duration::from_hours(2)), 100);
    }

    #[test]
    fn one_sample_does_not_decide_under_haste() {
        let rules = Rules { haste: 200, ..Rules::default() };
        let (mut history, mut now) = (History::new(&rules), MonoTime::ZERO);
        for demand in [100; 60].into_iter().chain([1_000]) {
            now = now.after(Duration::from_secs(1));
            history.note(now, demand);
        }
        assert_eq!(history.least(now, Duration::from_secs(30)), 100);
        assert!(history.trend(now, rules.hastened(rules.lead) * 2) < 400);
    }

    #[test]
    fn nothing_is_known_at_first() {
        let mut history = History::new(&Rules::default());
        let now = MonoTime::ZERO.after(STEP);
        assert_eq!((history.mean(now, STEP), history.yesterday(now, STEP)), (0, 0));
        history.note(now, 500);
        history.note(now, 900);
        assert_eq!(history.mean(now, STEP), 500, "one moment has one demand");
        assert_eq!(history.least(now, STEP), 0, "it was not like that for so long");
    }
}
