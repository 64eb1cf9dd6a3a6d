//! Decides when a cycle of the scrub ends, and when the next one begins.
//!
//! Invariant: a cycle ends even if files are written faster than they are checked. Otherwise old files would never be checked again.

use std::time::Duration;

use atoll_protocol::time::MonoTime;
use atoll_storage::ScrubPosition;

/// The scrub's position in the current cycle.
pub(super) struct Cycle {
    pub(super) position: ScrubPosition,
    /// The position after the files that were live at its first step; `None` before that step.
    pub(super) end: Option<ScrubPosition>,
    pub(super) next_step: MonoTime,
    /// Whether the cycle began at the first file.
    is_whole: bool,
    began: MonoTime,
    /// When it went on from `end` to newer files.
    passed_end: Option<MonoTime>,
}

impl Cycle {
    /// A cycle that takes its first step at `position`, at the time `began`.
    pub(super) fn new(position: ScrubPosition, began: MonoTime) -> Self {
        let is_whole = position == ScrubPosition::default();
        Self { position, end: None, next_step: began, is_whole, began, passed_end: None }
    }

    /// Moves to `next`, or begins a new cycle once no file is left or newer files have had `cycle_min`. Returns whether a whole
    /// cycle has ended.
    pub(super) fn advance(
        &mut self,
        next: Option<ScrubPosition>,
        now: MonoTime,
        cycle_min: Duration,
    ) -> bool {
        if let Some(next) = next
            && (self.end.is_some_and(|end| next < end)
                || now.since(*self.passed_end.get_or_insert(now)) < cycle_min)
        {
            self.position = next;
            return false;
        }
        let began = self.next_step.max(self.began.after(cycle_min));
        std::mem::replace(self, Self::new(ScrubPosition::default(), began)).is_whole
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CYCLE_MIN: Duration = Duration::from_secs(600);

    fn at(seconds: u64) -> MonoTime {
        MonoTime::default().after(Duration::from_secs(seconds))
    }

    #[test]
    fn a_cycle_ends_although_new_files_keep_coming() {
        let mut cycle = Cycle::new(ScrubPosition::default(), at(0));
        cycle.end = Some(ScrubPosition(1_000));
        let last =
            (1..10_000).find(|id| cycle.advance(Some(ScrubPosition(*id)), at(*id), CYCLE_MIN));
        assert_eq!(last, Some(1_600), "all old files, and ten minutes of new ones");
        assert_eq!((cycle.position, cycle.end), (ScrubPosition::default(), None));
    }

    #[test]
    fn a_short_cycle_waits_and_a_resumed_one_is_not_counted() {
        let mut cycle = Cycle::new(ScrubPosition(7), at(0));
        assert!(!cycle.advance(None, at(1), CYCLE_MIN));
        assert_eq!(cycle.next_step, at(600));
        assert!(cycle.advance(None, at(601), CYCLE_MIN));
    }
}
