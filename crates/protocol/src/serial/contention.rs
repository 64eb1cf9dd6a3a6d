//! Marks the keys that several datacenters write. All of them send such a key's changes to one proposer.
//!
//! 1. A proposer that is outvoted marks the key.
//! 2. The common proposer renews its own mark whenever a change comes from another datacenter than the one before.
//! 3. Its replies give the remaining time of that mark to the forwarders.
//!
//! Invariant: no forwarder's mark extends the common proposer's, so all marks end when only one datacenter writes.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::ids::DcIndex;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::MonoTime;
use crate::token::Token;

/// How long a mark lasts without a renewal: dozens of round trips between datacenters.
const MARKED_FOR: Duration = Duration::from_secs(5);

/// The maximum number of marks in one table. Each takes 40 bytes.
const MARKS_MAX: usize = 4_096;

/// The contended keys that one node knows of.
#[derive(Debug, Default)]
pub struct Contention(BTreeMap<Token, Mark>);

#[derive(Clone, Copy, Debug)]
struct Mark {
    until: MonoTime,
    /// The datacenter of the last change, and until when one from elsewhere renews the mark.
    writer: Option<(DcIndex, MonoTime)>,
}

impl Contention {
    /// Marks a key for which this node has met another proposer.
    pub fn on_rival(&mut self, key: Token, now: MonoTime) {
        self.extend(key, MARKED_FOR, now);
    }

    /// Marks a key for at least the time `left` that its common proposer has reported.
    pub fn extend(&mut self, key: Token, left: Duration, now: MonoTime) {
        let mark = self.entry(key, now);
        mark.until = mark.until.max(now.after(left.min(MARKED_FOR)));
    }

    /// Begins to track the writers of a key that a peer has marked. This node may never have been outvoted.
    pub fn track(&mut self, key: Token, now: MonoTime) {
        self.entry(key, now);
    }

    /// Notes a change from the datacenter `dc`, if the key is tracked.
    pub fn on_change(&mut self, key: Token, dc: DcIndex, now: MonoTime) {
        let Some(mark) = self.0.get_mut(&key) else { return };
        let until = now.after(MARKED_FOR);
        let is_shared = mark.writer.is_some_and(|(last, recent)| last != dc && now < recent);
        if is_shared && !seeded_bug(Mutant::ContentionNotRenewed) {
            mark.until = mark.until.max(until);
        }
        mark.writer = Some((dc, until));
    }

    /// How much longer the key is marked; zero if it is not.
    pub fn left(&self, key: Token, now: MonoTime) -> Duration {
        self.0
            .get(&key)
            .filter(|mark| now < mark.until)
            .map_or(Duration::ZERO, |mark| mark.until.since(now))
    }

    fn entry(&mut self, key: Token, now: MonoTime) -> &mut Mark {
        if self.0.len() >= MARKS_MAX && !self.0.contains_key(&key) {
            self.0.retain(|_, mark| now < mark.until);
            // Free at least a quarter, so that few insertions pay for this pass.
            while self.0.len() > MARKS_MAX * 3 / 4 {
                self.0.pop_last();
            }
        }
        self.0.entry(key).or_insert(Mark { until: now, writer: None })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Token = Token(7);

    fn second(number: u64) -> MonoTime {
        MonoTime::from_nanos(number * 1_000_000_000)
    }

    #[test]
    fn marks_last_while_two_datacenters_write_and_end_when_one_does() {
        let (mut common, mut forwarder) = (Contention::default(), Contention::default());
        forwarder.on_rival(KEY, second(0));
        for number in 0..40 {
            let now = second(number);
            if number < 20 {
                common.on_change(KEY, DcIndex(0), now);
            }
            let is_marked = !forwarder.left(KEY, now).is_zero();
            assert_eq!(is_marked, number < 24, "at second {number}");
            if is_marked {
                common.track(KEY, now);
                common.on_change(KEY, DcIndex(1), now);
                forwarder.extend(KEY, common.left(KEY, now), now);
            }
        }
        assert!(common.left(KEY, second(24)).is_zero());
    }

    #[test]
    fn a_full_table_drops_expired_marks_first_and_stays_bounded() {
        let mut marks = Contention::default();
        (1..MARKS_MAX as u64).for_each(|key| marks.on_rival(Token(key), second(0)));
        marks.on_rival(Token(u64::MAX), second(9));
        marks.on_rival(Token(0), second(10));
        assert_eq!(marks.0.keys().collect::<Vec<_>>(), [&Token(0), &Token(u64::MAX)]);
        (0..2 * MARKS_MAX as u64).for_each(|key| marks.on_rival(Token(key), second(10)));
        assert!(marks.0.len() <= MARKS_MAX);
    }
}
