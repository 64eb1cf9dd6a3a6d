//! Rate-limits log lines per call site.
//!
//! Unauthenticated callers, clients and full disks can trigger a line on every attempt. Each call site may therefore log a burst
//! of [`BURST`] lines, and then one per [`PAUSE`]. The number of suppressed lines is logged before the next admitted one.
//!
//! Debug and trace lines are not limited, since they are enabled deliberately. Events with a [`SKIPPED`] field have their own
//! limit.

use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// The burst size: one line per node when a large datacenter is lost.
pub(super) const BURST: u32 = 50;

/// The interval between lines after a burst, which limits a flood to about 17,000 lines a day.
pub(super) const PAUSE: Duration = Duration::from_secs(5);

/// The field in which an event with its own rate limit reports its suppressed lines.
const SKIPPED: &str = "skipped";

/// Decides which events are logged.
pub struct Repeats<C> {
    clock: C,
    /// Keyed by event name, which includes the file and line.
    kinds: Mutex<VecMap<&'static str, Kind>>,
}

/// The leaky bucket of one call site.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Kind {
    /// When the bucket will be empty.
    spent_until: MonoTime,
    /// Lines suppressed since the last one written.
    left_out: u64,
}

impl<C: Fn() -> MonoTime> Repeats<C> {
    /// Creates a limiter that reads the time from `clock`.
    pub fn new(clock: C) -> Self {
        Self { clock, kinds: Mutex::default() }
    }
}

impl Kind {
    /// If a line may be written `now`, returns the number of lines suppressed before it.
    pub(super) fn admit(&mut self, now: MonoTime) -> Option<u64> {
        if self.spent_until.since(now) > PAUSE * (BURST - 1) {
            self.left_out += 1;
            return None;
        }
        self.spent_until = self.spent_until.max(now).after(PAUSE);
        Some(std::mem::take(&mut self.left_out))
    }
}

impl<S, C> Layer<S> for Repeats<C>
where
    S: Subscriber,
    C: Fn() -> MonoTime + 'static,
{
    fn event_enabled(&self, event: &Event<'_>, _context: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        if *metadata.level() > Level::INFO || metadata.fields().field(SKIPPED).is_some() {
            return true;
        }
        let now = (self.clock)();
        let admitted = self.kinds.lock().entry(metadata.name()).or_default().admit(now);
        if let Some(left_out @ 1..) = admitted {
            tracing::warn!(left_out, "lines like the next one were left out");
        }
        admitted.is_some()
    }
}
