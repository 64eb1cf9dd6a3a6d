//! Traffic detection from the request counter. Gets served from memory are not timed for
//! [`BackgroundThrottle`](super::BackgroundThrottle), but a long scan page still delays them.

use std::time::Duration;

use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;

/// Shortest time between two readings of the counter.
const WINDOW: Duration = Duration::from_millis(100);

/// Requests a second from which on a node has traffic.
const RATE_MIN: f64 = 50.0;

/// The last reading of a counter of requests, and whether it had grown fast.
#[derive(Debug, Default)]
pub struct Traffic(Mutex<(MonoTime, u64, bool)>);

impl Traffic {
    /// Whether there is traffic, given that there were `requests` by `now`.
    pub fn is_present(&self, now: MonoTime, requests: u64) -> bool {
        let (at, before, is_present) = &mut *self.0.lock();
        let span = now.since(*at);
        if span >= WINDOW {
            *is_present = requests.saturating_sub(*before) as f64 >= RATE_MIN * span.as_secs_f64();
            (*at, *before) = (now, requests);
        }
        *is_present
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traffic_is_noticed_and_ends() {
        let traffic = Traffic::default();
        let readings = [(1_000, 10), (1_050, 30), (1_100, 30), (1_150, 30), (1_200, 32)];
        let at = |millis| MonoTime::ZERO.after(Duration::from_millis(millis));
        let seen = readings.map(|(millis, requests)| traffic.is_present(at(millis), requests));
        assert_eq!(seen, [false, false, true, true, false]);
    }
}
