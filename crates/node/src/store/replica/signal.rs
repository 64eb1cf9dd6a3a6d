//! Wakes background work after many writes, so that it need not poll often.
//!
//! Writers report the bytes written, and one waiter is woken per [`WAKE_BYTES`]. If none is waiting, the next wait returns
//! immediately.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

/// The bytes written between two wake-ups of the flush task: an eighth of a 32 MiB memtable. At 300 MB/s, a full memtable then
/// waits at most 14 ms, and the task looks for work 75 times per second, which takes 0.5 ms each time with 10,000 files.
const WAKE_BYTES: u64 = 4 * 1_024 * 1_024;

/// Signals from writers to the tasks that flush.
#[derive(Debug, Default)]
pub struct WriteSignal {
    bytes: AtomicU64,
    notify: Notify,
}

impl WriteSignal {
    /// Records that `bytes` were written.
    pub fn add(&self, bytes: u64) {
        let before = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if before / WAKE_BYTES != before.wrapping_add(bytes) / WAKE_BYTES {
            self.wake();
        }
    }

    /// Wakes one waiter unconditionally.
    pub fn wake(&self) {
        self.notify.notify_one();
    }

    /// Waits for the next signal.
    pub async fn wait(&self) {
        self.notify.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::{WAKE_BYTES, WriteSignal};

    #[test]
    fn one_waiter_wakes_for_every_full_portion() {
        let signal = WriteSignal::default();
        let is_due = || signal.wait().now_or_never().is_some();
        assert!(!is_due());
        signal.add(WAKE_BYTES - 1);
        assert!(!is_due());
        signal.add(1);
        assert!(is_due());
        assert!(!is_due(), "it is told once");
        signal.add(3 * WAKE_BYTES);
        assert!(is_due());
        assert!(!is_due(), "however much it was");
        signal.wake();
        assert!(is_due());
    }
}
