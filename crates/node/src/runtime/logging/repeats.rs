//! A limit on log lines of one kind.
//!
//! Strangers, clients and full disks can cause a line with every attempt. So each place in the code that logs may do so
//! [`BURST`] times at once, and once in [`PAUSE`] from then on. The next line that it may write is preceded by the number of
//! those that were left out.
//!
//! Lines below `INFO` are not limited: who asks for them wants them all. Events with a field [`SKIPPED`] have a limit of their own.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// Lines of one kind that may come at once: one for each node of a large datacenter that is lost.
pub(super) const BURST: u32 = 50;

/// Time after which a kind may have another line: a flood makes 17 000 lines a day.
pub(super) const PAUSE: Duration = Duration::from_secs(5);

/// The field with the lines that another limit has left out.
const SKIPPED: &str = "skipped";

/// Decides which events are logged.
pub struct Repeats<C> {
    clock: C,
    /// By the name of the event, which has file and line.
    kinds: Mutex<BTreeMap<&'static str, Kind>>,
}

/// Events of one place in the code.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Kind {
    /// When the lines written so far stop to count, one after the other.
    spent_until: MonoTime,
    /// Lines that were left out since the last that was written.
    left_out: u64,
}

impl<C: Fn() -> MonoTime> Repeats<C> {
    /// Nothing was logged yet.
    pub fn new(clock: C) -> Self {
        Self { clock, kinds: Mutex::default() }
    }
}

impl Kind {
    /// Whether a line may be written `now`; if so, how many were left out before it.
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
