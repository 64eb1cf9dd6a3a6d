//! Catch-up passes: decides when the copy of a keyspace is recent enough to enter the joint stage.

use std::time::Duration;

use atoll_protocol::time::MonoTime;

/// A copy pass that takes less than this is the last one, because few writes can have arrived during it.
const PASS_SHORT: Duration = Duration::from_secs(5);

/// How long after its last pass a node refreshes its copy, if the keyspace is still waiting for another node.
const REFRESH_AFTER: Duration = Duration::from_secs(30);

/// One pass over all partitions that this node copies for a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Pass {
    began: MonoTime,
    /// The duration of the previous pass.
    before: Option<Duration>,
    /// When this pass ended, if it was the final one.
    pub(super) ended: Option<MonoTime>,
    /// Until when the copy counts as recent during a refresh: twice the time in which the refresh is expected to end.
    recent_until: Option<MonoTime>,
}

impl Pass {
    pub(super) fn first(now: MonoTime) -> Self {
        Self { began: now, before: None, ended: None, recent_until: None }
    }

    /// Whether the joint stage may start. A refresh changes that only if it is overdue, because all nodes must be ready at the
    /// same time, and slow nodes would rarely all be between two passes.
    pub(super) fn is_recent(self, now: MonoTime) -> bool {
        self.ended.is_some() || self.recent_until.is_some_and(|until| now <= until)
    }

    /// The state after a completed pass. Another pass starts, unless this one was short, a timely refresh, or not much shorter
    /// than the previous one.
    pub(super) fn after(self, now: MonoTime) -> Self {
        if let Some(ended) = self.ended {
            let refresh = Self { recent_until: self.recent_until, ..Self::first(now) };
            return if now.since(ended) > REFRESH_AFTER { refresh } else { self };
        }
        let took = now.since(self.began);
        let is_last = took <= PASS_SHORT
            || self.is_recent(now)
            || self.before.is_some_and(|before| took * 4 > before * 3);
        let recent_until: Option<MonoTime> = Some(now.after((REFRESH_AFTER + took) * 2));
        if is_last {
            Self { ended: Some(now), recent_until, ..self }
        } else {
            Self { before: Some(took), ..Self::first(now) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> MonoTime {
        MonoTime::ZERO.after(Duration::from_secs(seconds))
    }

    #[test]
    fn a_slow_node_stays_ready_until_a_refresh_is_overdue() {
        let mut pass = Pass::first(at(0));
        for second in 0..1_000 {
            if pass.ended.is_some() || at(second).since(pass.began) >= Duration::from_secs(90) {
                pass = pass.after(at(second));
            }
            assert_eq!(pass.is_recent(at(second)), second >= 180, "at {second} s");
        }
        assert_eq!((pass.began, pass.ended), (at(937), None));
        assert!(!pass.is_recent(at(1_200)), "the source is down");
        assert!(!pass.after(at(5_000)).is_recent(at(5_000)), "another pass must catch up");
    }

    #[test]
    fn passes_follow_until_one_is_short_or_no_shorter() {
        let first = Pass::first(at(0));
        assert_eq!(first.after(at(3)).ended, Some(at(3)), "it was short");
        let second = first.after(at(1_000));
        assert_eq!(second, Pass { before: Some(at(1_000).since(at(0))), ..Pass::first(at(1_000)) });
        let third = second.after(at(1_100));
        assert_eq!((third.began, third.ended), (at(1_100), None));
        let last = third.after(at(1_190));
        assert_eq!(last.ended, Some(at(1_190)), "as much is written as is copied");
        assert_eq!(last.after(at(1_200)), last);
        let refresh = Pass { recent_until: Some(at(1_430)), ..Pass::first(at(1_300)) };
        assert_eq!(last.after(at(1_300)), refresh, "that was long ago");
    }
}
