//! Isolates the keys that a peer cannot read. One such key fails a whole fetch, so a failed batch is split in half.
//!
//! Invariant: a key counts as fetched only if a request that contained it has succeeded.

use std::time::Duration;

use atoll_protocol::wire::RECORDS_MAX;
use bytes::Bytes;

/// The search ends after this many failed requests. Isolating one key takes about ten.
const FAILURES_MAX: u32 = 256;

/// The search for unreadable keys ends once its failed requests have taken this long in total, as happens with a silent peer.
const FAILED_TIME_MAX: Duration = Duration::from_secs(10);

/// The state of fetching a list of keys from one peer.
pub(super) struct Bisection<'a> {
    waiting: Vec<&'a [Bytes]>,
    failed: Vec<&'a [Bytes]>,
    failures: u32,
    failed_time: Duration,
}

impl<'a> Bisection<'a> {
    pub(super) fn new(keys: &'a [Bytes]) -> Self {
        let waiting: Vec<&[Bytes]> = keys.chunks(RECORDS_MAX).rev().collect();
        Self { waiting, failed: Vec::new(), failures: 0, failed_time: Duration::ZERO }
    }

    /// The next keys to request. The caller must report a failure with [`Self::on_failure`].
    pub(super) fn next_batch(&mut self) -> Option<&'a [Bytes]> {
        if self.failures >= FAILURES_MAX || self.failed_time >= FAILED_TIME_MAX {
            return None;
        }
        self.waiting.pop()
    }

    /// Splits a failed batch. `random` varies the order, so that searches that end early do not always omit the same keys.
    pub(super) fn on_failure(&mut self, batch: &'a [Bytes], elapsed: Duration, random: u64) {
        self.failures += 1;
        self.failed_time += elapsed;
        match batch.split_at(batch.len() / 2) {
            ([], key) => self.failed.push(key),
            (low, high) if random.is_multiple_of(2) => self.waiting.extend([low, high]),
            (low, high) => self.waiting.extend([high, low]),
        }
        if self.failures == 1 {
            let shift = (random / 2).checked_rem(self.waiting.len() as u64).unwrap_or(0);
            self.waiting.rotate_left(usize::try_from(shift).unwrap_or(0));
        }
    }

    /// The keys that failed or were not requested.
    pub(super) fn into_unfetched(self) -> Vec<Bytes> {
        self.waiting.into_iter().chain(self.failed).flatten().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fetches 7,000 keys. Returns the numbers of unfetched keys and of failed requests.
    fn search(is_unreadable: fn(&Bytes) -> bool, elapsed: Duration) -> (usize, u32) {
        let keys: Vec<Bytes> = (0..7_000).map(|number| format!("{number:04}").into()).collect();
        let mut bisection = Bisection::new(&keys);
        let mut seen: Vec<Bytes> = Vec::new();
        while let Some(batch) = bisection.next_batch() {
            if batch.iter().any(is_unreadable) {
                bisection.on_failure(batch, elapsed, seen.len() as u64);
            } else {
                seen.extend_from_slice(batch);
            }
        }
        let failures = bisection.failures;
        let unfetched: Vec<Bytes> = bisection.into_unfetched();
        seen.extend_from_slice(&unfetched);
        seen.sort();
        assert_eq!(seen, keys, "each key is either fetched or reported");
        (unfetched.len(), failures)
    }

    #[test]
    fn unreadable_keys_hold_back_no_others() {
        assert_eq!(search(|_| false, Duration::ZERO), (0, 0));
        assert_eq!(search(|key| key.ends_with(b"123"), Duration::ZERO).0, 7);
    }

    #[test]
    fn a_peer_that_always_fails_gets_few_requests() {
        assert_eq!(search(|_| true, Duration::ZERO), (7_000, FAILURES_MAX));
        assert_eq!(search(|_| true, FAILED_TIME_MAX), (7_000, 1));
    }
}
