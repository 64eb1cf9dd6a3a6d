//! Rate limit for background I/O, in bytes per second.

use std::time::Duration;

/// Bytes per second that background work may read or write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimit {
    /// The maximum rate in bytes per second; 0 means unlimited.
    pub bytes_per_second_max: u64,
}

impl RateLimit {
    /// The pause after transferring `bytes` in `took`: the time needed at the rate limit, minus `took`.
    pub fn pause(self, bytes: u64, took: Duration) -> Duration {
        let nanos = u128::from(bytes) * 1_000_000_000;
        let nanos = nanos.checked_div(u128::from(self.bytes_per_second_max)).unwrap_or(0);
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)).saturating_sub(took)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_keep_the_rate() {
        let pause = |rate, bytes, took| {
            let limit = RateLimit { bytes_per_second_max: rate };
            limit.pause(bytes, Duration::from_millis(took)).as_millis()
        };
        assert_eq!(pause(1_000, 500, 0), 500);
        assert_eq!(pause(1_000, 500, 200), 300);
        assert_eq!(pause(1_000, 500, 900), 0, "it was slower than the limit");
        assert_eq!(pause(8 << 20, 64 << 20, 0), 8_000);
        assert_eq!(pause(0, 500, 0), 0, "no limit");
        assert_eq!(pause(1_000, 0, 0), 0);
    }
}
