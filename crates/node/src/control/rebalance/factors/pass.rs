//! Catch-up passes: decides when the copy of a keyspace is recent enough to enter the joint stage.

use std::time::Duration;

use atoll_protocol::time::MonoTime;

/// A copy pass that takes less than this is the last one, because few writes can have arrived during it.
const PASS_SHORT: Duration = Duration::from_secs(5);

/// How long a finished copy counts as recent. If the keyspace is not joint by then, perhaps because a node is down, another pass
/// starts.
const FRESH_FOR: Duration = Duration::from_secs(30);

/// One pass over all partitions that this node copies for a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Pass {
    began: MonoTime,
    /// The duration of the previous pass.
    before: Option<Duration>,
    /// When this pass ended, if it was the final one.
    pub(super) ended: Option<MonoTime>,
}

impl Pass {
    pub(super) fn first(now: MonoTime) -> Self {
        Self { began: now, before: None, ended: None }
    }

    /// The state after a completed pass. Another pass starts, unless this one was short or not much shorter than the previous
    /// one.
    pub(super) fn after(self, now: MonoTime) -> Self {
        if let Some(ended) = self.ended {
            return if now.since(ended) > FRESH_FOR { Self::first(now) } else { self };
        }
        let took = now.since(self.began);
        let is_last = took <= PASS_SHORT || self.before.is_some_and(|before| took * 4 > before * 3);
        match is_last {
            true => Self { ended: Some(now), ..self },
            false => Self { began: now, before: Some(took), ended: None },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes_follow_until_one_is_short_or_no_shorter() {
        let at = |seconds| MonoTime::ZERO.after(Duration::from_secs(seconds));
        let first = Pass::first(at(0));
        assert_eq!(first.after(at(3)).ended, Some(at(3)), "it was short");
        let second = first.after(at(1_000));
        assert_eq!(
            second,
            Pass { began: at(1_000), before: Some(at(1_000).since(at(0))), ended: None }
        );
        let third = second.after(at(1_100));
        assert_eq!((third.began, third.ended), (at(1_100), None));
        let last = third.after(at(1_190));
        assert_eq!(last.ended, Some(at(1_190)), "as much is written as is copied");
        assert_eq!(last.after(at(1_200)), last);
        assert_eq!(last.after(at(1_300)), Pass::first(at(1_300)), "that was long ago");
    }
}
