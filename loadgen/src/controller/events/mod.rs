//! Runs shell commands (`sh -c`) at given times in the measured phase, mainly to inject faults.
//!
//! Invariants
//! - The report lists every event with its exit code, or the reason why it has none. A command that outlasts the run is killed
//!   after a grace period.

use std::process::Stdio;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::process::Command;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::clock;
use crate::endpoint::Endpoint;
use crate::report::Event;
use crate::units;

#[cfg(test)]
mod tests;

/// An event's output is truncated to this many bytes.
const OUTPUT_BYTES_MAX: usize = 2_000;

/// How long to wait for events after the run ends.
const GRACE: Duration = Duration::from_secs(5);

/// A scheduled command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ScheduledEvent {
    /// The offset from the start of the measured phase.
    pub(crate) at: Duration,
    /// The command line, passed to `sh -c`.
    pub(crate) command: String,
}

/// The tasks of the scheduled events, and their results.
pub(super) struct Events {
    done: Arc<Mutex<Vec<Event>>>,
    tasks: TaskTracker,
    give_up: CancellationToken,
}

/// Starts a task for each event. Offsets are relative to `zero`.
pub(super) fn start(orders: Vec<ScheduledEvent>, zero: Instant) -> Events {
    let (done, tasks) = (Arc::default(), TaskTracker::new());
    let give_up = CancellationToken::new();
    for order in orders {
        let (done, give_up) = (Arc::clone(&done), give_up.clone());
        tasks.spawn(async move {
            let event = execute(order, zero, give_up).await;
            let done: &Mutex<Vec<Event>> = &done;
            done.lock().push(event);
        });
    }
    tasks.close();
    Events { done, tasks, give_up }
}

impl Events {
    /// Waits for all events, and returns them sorted by scheduled time, without the passwords of `endpoints`.
    pub(super) async fn finish(self, endpoints: &[Endpoint]) -> Vec<Event> {
        if tokio::time::timeout(GRACE, self.tasks.wait()).await.is_err() {
            self.give_up.cancel();
            self.tasks.wait().await;
        }
        let mut events = std::mem::take(&mut *self.done.lock());
        for Event { command, output, .. } in &mut events {
            for endpoint in endpoints {
                (*command, *output) = (endpoint.redact(command), endpoint.redact(output));
            }
            output.truncate(output.floor_char_boundary(OUTPUT_BYTES_MAX));
        }
        events.sort_by(|a, b| a.due.total_cmp(&b.due));
        events
    }
}

async fn execute(order: ScheduledEvent, zero: Instant, give_up: CancellationToken) -> Event {
    let since = |at: Instant| {
        let ahead = at.saturating_duration_since(zero).as_secs_f64();
        ahead - zero.saturating_duration_since(at).as_secs_f64()
    };
    let is_due = give_up
        .run_until_cancelled(tokio::time::sleep_until((zero + order.at).into()))
        .await
        .is_some();
    let began = since(clock::now());
    let mut command = Command::new("sh");
    command.arg("-c").arg(&order.command).stdin(Stdio::null()).kill_on_drop(true);
    let ended = if is_due {
        give_up.run_until_cancelled(command.output()).await
    } else {
        Some(Err(std::io::Error::other("the run ended before it was due")))
    };
    let (exit_code, output) = match ended {
        Some(Ok(output)) => {
            let mut text = String::from_utf8_lossy(&output.stdout).into_owned();
            text.push_str(&String::from_utf8_lossy(&output.stderr));
            (output.status.code(), text)
        }
        Some(Err(error)) => (None, format!("not started: {error}")),
        None => (None, Event::KILLED.to_owned()),
    };
    let (due, ended) = (order.at.as_secs_f64(), since(clock::now()));
    Event { command: order.command, due, began, ended, exit_code, output }
}

impl FromStr for ScheduledEvent {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let form =
            || format!("`{text}` is not TIME:COMMAND, such as 30s:'atoll fault partition us eu'");
        let (at, command) = text.split_once(':').ok_or_else(form)?;
        if command.trim().is_empty() {
            return Err(form());
        }
        Ok(Self { at: units::span(at.trim())?, command: command.trim().to_owned() })
    }
}
