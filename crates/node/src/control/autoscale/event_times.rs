//! Maps scaling events to this node's monotonic clock, because the node that recorded them may have had a wrong wall clock.
//!
//! 1. An event that appears while this node is watching is dated to the time it appeared.
//! 2. An earlier event keeps its recorded time. A time in the future means that a clock was wrong, and is clamped to now.
//!
//! A clock that was once days ahead therefore cannot block scaling for days.

use std::time::Duration;

use atoll_protocol::scale::{ScaleChange, ScaleEvent};
use atoll_protocol::time::{MonoTime, WallTime};

/// The scaling events of a datacenter, with their monotonic times.
#[derive(Default)]
pub(super) struct EventTimes {
    known: Option<Vec<(ScaleEvent, MonoTime)>>,
}

impl EventTimes {
    /// Records `events`. `now` and `wall` are the current monotonic and wall-clock times.
    pub(super) fn note(&mut self, events: &[ScaleEvent], now: MonoTime, wall: WallTime) {
        let is_watching = self.known.is_some();
        let known = self.known.take().unwrap_or_default();
        let moment = |event: &ScaleEvent| {
            if let Some((_, moment)) = known.iter().find(|(known, _)| known == event) {
                return *moment;
            }
            let ago = wall.as_micros().saturating_sub(event.at.as_micros());
            let ago = if is_watching { Duration::ZERO } else { Duration::from_micros(ago) };
            MonoTime::ZERO.after(now.since(MonoTime::ZERO).saturating_sub(ago))
        };
        self.known = Some(events.iter().map(|event| (event.clone(), moment(event))).collect());
    }

    /// The times of the events that match the predicate.
    pub(super) fn of(&self, is_it: fn(ScaleChange) -> bool) -> Vec<MonoTime> {
        let known = self.known.iter().flatten();
        known.filter(|(event, _)| is_it(event.change)).map(|(_, moment)| *moment).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn out(second: u64) -> ScaleEvent {
        let at = WallTime::from_micros(second * 1_000_000);
        ScaleEvent { at, change: ScaleChange::Out(1), why: "busy".to_owned() }
    }

    #[test]
    fn a_wrong_clock_holds_nothing_up_for_longer_than_a_right_one() {
        let mut moments = EventTimes::default();
        let second = |second| MonoTime::ZERO.after(Duration::from_secs(second));
        let wall = |second: u64| WallTime::from_micros(second * 1_000_000);
        let mut noted = |events: &[ScaleEvent], now, at| {
            moments.note(events, second(now), wall(at));
            moments.of(|change| matches!(change, ScaleChange::Out(_)))
        };
        // One event is a minute old; the other was recorded by a clock that was days ahead.
        let events = [out(40), out(900_000)];
        assert_eq!(noted(&events, 500, 100), [second(440), second(500)]);
        assert_eq!(noted(&events, 600, 200), [second(440), second(500)], "it does not stay new");
        let events = [out(900_000), out(1)];
        assert_eq!(noted(&events, 700, 300), [second(500), second(700)], "that clock was slow");
    }
}
