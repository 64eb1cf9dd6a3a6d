//! The real CPU time of one simulated process, by task. It is only reported: nothing in a run depends on it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// The name for all work outside of polls.
pub(super) const EVENTS: &str = "timers and blocking jobs";

/// The number of tasks that are named in a report.
const SHOWN: usize = 4;

#[derive(Clone, Debug, Default)]
pub(crate) struct Profile {
    by_task: BTreeMap<&'static str, Duration>,
    longest_poll: (Duration, &'static str),
}

impl Profile {
    pub(super) fn add(&mut self, task: &'static str, took: Duration) {
        *self.by_task.entry(task).or_default() += took;
        if task != EVENTS {
            self.longest_poll = self.longest_poll.max((took, task));
        }
    }
}

impl Display for Profile {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut tasks: Vec<_> = self.by_task.iter().collect();
        tasks.sort_by_key(|(_, took)| Reverse(**took));
        let shown = tasks.iter().take(SHOWN).map(|(task, took)| format!("{task} {took:.1?}"));
        let shown = shown.collect::<Vec<_>>().join(", ");
        let total: Duration = self.by_task.values().sum();
        let (longest, task) = self.longest_poll;
        write!(f, "{total:.1?} ({shown}); longest poll {longest:.1?} ({task})")
    }
}

/// The CPU time of this thread.
pub(crate) fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}
