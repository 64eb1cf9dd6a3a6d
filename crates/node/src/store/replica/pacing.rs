//! Access to the node's [`Pacer`], which the replica owns because it times the requests.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::time::MonoTime;

use super::Replica;
use crate::runtime::pacer::{Pacer, WorkClass};

/// Further requests are expected for this long after the last one.
const REQUESTS_EXPECTED: Duration = Duration::from_secs(30);

impl Replica {
    /// Whether requests wait for slow syncs. Background writes must then share those syncs, and add none.
    pub(crate) fn has_slow_syncs(&self) -> bool {
        self.inner.write_time.is_slow() && self.expects_requests()
    }

    /// The time of a write batch, if requests wait long for one. Unlike a sync, it includes waits for the CPU.
    pub(crate) fn slow_batch_time(&self) -> Option<Duration> {
        let slow = self.inner.batch_times.iter().filter(|time| time.is_slow());
        slow.map(|time| time.get()).max().filter(|_| self.expects_requests())
    }

    fn expects_requests(&self) -> bool {
        self.pacer().has_timed_within(self.inner.env.mono(), REQUESTS_EXPECTED)
    }

    #[cfg(test)]
    pub(crate) fn note_slow_syncs(&self) {
        for time in self.inner.batch_times.iter().chain([&self.inner.write_time]) {
            (0..2).for_each(|_| time.record(Duration::from_secs(1)));
        }
        self.pacer().note_latency(self.inner.env.mono(), Duration::from_secs(1));
    }

    /// How long a bulk command should wait after it has written `bytes`, so that compaction keeps up.
    pub(crate) fn bulk_pause(&self, bytes: usize) -> Duration {
        self.inner.engine.bulk_pause(bytes as u64)
    }

    /// The node's pacer.
    pub fn pacer(&self) -> &Arc<Pacer> {
        &self.inner.pacer
    }

    /// Throttles background work of `class`: sleeps as long as the pacer requires after a step that started at `began`.
    pub(crate) async fn pace(&self, class: WorkClass, began: MonoTime) {
        self.pacer().pace(&self.inner.env, class, began).await;
    }

    /// Like [`pace`](Self::pace), after a step that has `worked` for this long.
    pub(crate) async fn pace_work(&self, class: WorkClass, worked: Duration) {
        let pause = self.pacer().pause(class, self.inner.env.mono(), worked);
        if !pause.is_zero() {
            self.inner.env.sleep(pause).await;
        }
    }

    /// How long background work of `class` must pause after a step that started at `began`.
    pub(crate) fn pause(&self, class: WorkClass, began: MonoTime) -> Duration {
        let now = self.inner.env.mono();
        self.pacer().pause(class, now, now.since(began))
    }
}
