//! The heartbeat timers of one path, ordered by due time.
//!
//! On an idle connection, one side sends a heartbeat first. The other sends its own in the packet with QUIC's acknowledgement.
//!
//! Sending a frame postpones the heartbeat, but does not touch its timer. A timer is recomputed when it is first in the queue.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wan::Path;

/// An idle connection gets a heartbeat after this time, instead of unchanged gossip. It is shorter than QUIC's keep-alive interval.
const INTERVAL: Duration = Duration::from_millis(980);

/// The heartbeat interval after this node has answered the peer's heartbeat. It is longer than `INTERVAL`, so that the peer sends
/// first again and the two heartbeats do not cross.
const INTERVAL_AFTER_ANSWER: Duration = Duration::from_millis(1_030);

/// A packet from the peer is answered with a heartbeat if nothing was sent to the peer for this long.
const ANSWER_AFTER: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Heartbeats {
    timers: VecMap<u64, Timer>,
    queue: BTreeSet<(MonoTime, u64)>,
}

#[derive(Default)]
struct Timer {
    due: MonoTime,
    heard: MonoTime,
    answered: Option<MonoTime>,
}

impl Heartbeats {
    /// Starts the heartbeat timer of a connection, unless it is already running.
    pub(super) fn start(&mut self, id: u64) {
        self.queue.insert((self.timers.entry(id).or_default().due, id));
    }

    pub(super) fn stop(&mut self, id: u64) {
        if let Some(timer) = self.timers.remove(&id) {
            self.queue.remove(&(timer.due, id));
        }
    }

    /// Records a packet from the peer, and returns whether a heartbeat is due.
    pub(super) fn on_heard(&mut self, path: &Path, id: u64, now: MonoTime) -> bool {
        self.timers.entry(id).and_modify(|timer| timer.heard = now);
        self.update(path, id).is_some_and(|due| due <= now)
    }

    /// Records that the heartbeat which was due is being sent.
    pub(super) fn on_sent(&mut self, id: u64, now: MonoTime) {
        if let Some(timer) = self.timers.get_mut(&id) {
            timer.answered = (timer.heard >= timer.due).then_some(now);
        }
    }

    /// When the next heartbeat is due, and its connection.
    pub(super) fn next(&mut self, path: &Path) -> Option<(MonoTime, u64)> {
        loop {
            let (due, id) = *self.queue.first()?;
            if self.update(path, id) == Some(due) {
                return Some((due, id));
            }
        }
    }

    fn update(&mut self, path: &Path, id: u64) -> Option<MonoTime> {
        let timer = self.timers.get_mut(&id)?;
        self.queue.remove(&(timer.due, id));
        let sent = path.last_sent(id)?;
        timer.due = if timer.heard >= sent.after(ANSWER_AFTER) {
            timer.heard
        } else {
            sent.after(if timer.answered == Some(sent) { INTERVAL_AFTER_ANSWER } else { INTERVAL })
        };
        self.queue.insert((timer.due, id));
        Some(timer.due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sending_postpones_a_heartbeat_and_hearing_advances_it() {
        let at = |millis| MonoTime::ZERO.after(Duration::from_millis(millis));
        let (mut path, mut heartbeats) = (Path::default(), Heartbeats::default());
        for id in 1..=2 {
            path.set_window(id, 0);
            heartbeats.start(id);
        }
        assert_eq!(heartbeats.next(&path), Some((at(980), 1)));
        path.charge(at(100), 1, 1);
        assert!(!heartbeats.on_heard(&path, 2, at(400)));
        assert_eq!(heartbeats.next(&path), Some((at(980), 2)));
        assert!(heartbeats.on_heard(&path, 1, at(700)));
        assert_eq!(heartbeats.next(&path), Some((at(700), 1)));
        heartbeats.on_sent(1, at(700));
        path.charge(at(700), 1, 1);
        heartbeats.stop(2);
        assert_eq!(heartbeats.next(&path), Some((at(1_730), 1)));
    }
}
