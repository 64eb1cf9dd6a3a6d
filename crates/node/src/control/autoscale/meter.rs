//! Measures this node's load for autoscaling.
//!
//! 1. Each measurement covers the time since the previous one, which is at least a second.
//! 2. Load is the CPU utilization of the process. Copying data inflates it, so during a copy the load is estimated from the
//!    request rate and the earlier CPU time per request.
//!
//! Time spent in fsync does not count as load: a log that syncs continuously just commits more records per sync. Saturated
//! disks are recognized by the conditions of their nodes instead (`protocol::scale::Overloads`).

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::scale::Signals;
use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;

use super::cap::RequestCap;
use crate::control::overload::bottleneck_in;
use crate::deps::Deps;
use crate::runtime::disk::disk_space;
use crate::telemetry::counters::Counter;
use crate::telemetry::request_latency::{RequestDurations, RequestTotals, Scope};

/// Shortest time between two measurements.
const WINDOW_MIN: Duration = Duration::from_secs(1);

/// The age at which a measurement is stale.
const RECENT: Duration = Duration::from_secs(10);

/// The copy rate, in bytes per second, at which copying starts to distort the load.
const COPYING: u64 = 1 << 20;

/// The minimum bytes for a meaningful copy rate. Smaller copies mostly wait for round trips, and their low rate would keep the
/// datacenter at its maximum size.
const COPIED_MIN: u64 = 16 << 20;

/// The minimum requests per second for a meaningful estimate of their CPU time and latency.
const REQUESTS_MIN: u64 = 20;

/// Measures the load of this node for autoscaling.
pub(super) struct LoadMeter {
    deps: Deps,
    durations: Arc<RequestDurations>,
    cap: Option<Arc<RequestCap>>,
    data_dir: Option<PathBuf>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    before: Totals,
    /// CPU time per request, in nanoseconds, measured while no data was being copied.
    cpu_per_request: Option<u64>,
    last_signals: Signals,
}

/// A snapshot of the cumulative counters.
#[derive(Clone, Debug, Default)]
struct Totals {
    at: MonoTime,
    processors: Duration,
    requests: RequestTotals,
    copied: u64,
    shed_by_clients: u64,
}

impl LoadMeter {
    pub(super) fn new(
        deps: Deps,
        durations: Arc<RequestDurations>,
        cap: Option<Arc<RequestCap>>,
        data_dir: Option<PathBuf>,
    ) -> Self {
        Self { deps, durations, cap, data_dir, state: Mutex::default() }
    }

    /// This node's load signals.
    pub(super) async fn signals(&self) -> Signals {
        let replica = self.deps.replica.clone();
        let stored = self.deps.env.blocking(move || replica.statistics()).await;
        let data = stored.table_bytes + stored.value_file_bytes;
        let free = self.data_dir.as_deref().and_then(disk_space).map(|room| room.free);
        let disk = free.and_then(|free| (data * 1_000).checked_div(data + free));
        let signals = self.measure();
        // The copy rate is measured in uncompressed bytes. Convert it to stored bytes, the unit of `data`.
        let stored_per_mille = (data * 1_000).checked_div(data + stored.values.saved_bytes());
        let copy_rate = signals.copy_rate * stored_per_mille.unwrap_or(1_000).max(1) / 1_000;
        Signals { data, disk: disk.unwrap_or(0), copy_rate, ..signals }
    }

    /// The recent CPU utilization of requests, in thousandths. Called periodically to keep the measurement window short.
    pub(super) fn load_lately(&self) -> u64 {
        let (measured, last_signals) = {
            let state = self.state.lock();
            (state.before.at, state.last_signals)
        };
        let is_recent = self.deps.env.mono().since(measured) < RECENT;
        if is_recent { last_signals.processors } else { self.measure().processors }
    }

    fn measure(&self) -> Signals {
        let Deps { env, counters, cluster, .. } = &self.deps;
        let mut state = self.state.lock();
        let at = env.mono();
        if at.since(state.before.at) < WINDOW_MIN {
            return state.last_signals;
        }
        let is_alone = cluster.view().topology.dcs().len() == 1;
        let scope = if is_alone { Scope::Everywhere } else { Scope::OwnDatacenter };
        let now = Totals {
            at,
            processors: env.processor_time(),
            requests: self.durations.totals(scope),
            copied: counters.get(Counter::RepairBytes),
            shed_by_clients: counters.get(Counter::ShedByClients),
        };
        // If this node is not overloaded, ignore the requests that clients shed, because the cause is their own machine or link.
        if bottleneck_in(&self.deps.conditions.list()).is_none() {
            state.before.shed_by_clients = now.shed_by_clients;
        }
        let mut signals = state.measure(now, env.processors());
        if let Some(cap) = &self.cap {
            signals.processors = signals.served * 1_000 / u64::from(cap.per_second());
        }
        signals.copy_rate =
            copy_rate(counters.get(Counter::MoveBytesBusy), counters.get(Counter::MoveTimeBusy));
        state.last_signals = signals;
        signals
    }
}

impl State {
    /// Computes the rates since the last measurement, for a machine with `processors` CPUs.
    fn measure(&mut self, now: Totals, processors: usize) -> Signals {
        let before = std::mem::replace(&mut self.before, now);
        let now = &self.before;
        let span = now.at.since(before.at).as_nanos().max(1);
        let per_second = |count: u64| {
            u64::try_from(u128::from(count) * 1_000_000_000 / span).unwrap_or(u64::MAX)
        };
        let requests = now.requests.since(&before.requests);
        let shed = now.shed_by_clients.saturating_sub(before.shed_by_clients);
        let (served, refused) =
            (per_second(requests.served()), per_second(requests.refused + shed));
        let used = now.processors.saturating_sub(before.processors).as_nanos();
        let mut taken = u64::try_from(used * 1_000_000_000 / span).unwrap_or(u64::MAX);
        if per_second(now.copied.saturating_sub(before.copied)) >= COPYING {
            taken = self
                .cpu_per_request
                .map_or(taken, |cpu_per_request| taken.min(cpu_per_request.saturating_mul(served)));
        } else if served >= REQUESTS_MIN {
            self.cpu_per_request = taken.checked_div(served);
        }
        let share = taken / 1_000_000 / u64::try_from(processors).unwrap_or(1).max(1);
        let is_known = served >= REQUESTS_MIN;
        let p99 = if is_known { requests.p99() } else { Duration::ZERO };
        Signals { processors: share, served, refused, p99, ..Signals::default() }
    }
}

/// The copy rate in bytes per second; 0 if too little was copied to measure it.
fn copy_rate(bytes: u64, millis: u64) -> u64 {
    (bytes * 1_000).checked_div(millis).filter(|_| bytes >= COPIED_MIN).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn totals(second: u64, busy_millis: u64, requests: u64, copied: u64) -> Totals {
        Totals {
            at: MonoTime::ZERO.after(Duration::from_secs(second)),
            processors: Duration::from_millis(busy_millis),
            requests: RequestTotals::fast(requests),
            copied,
            shed_by_clients: 0,
        }
    }

    #[test]
    fn copying_is_no_load_of_requests() {
        let mut state = State::default();
        let mut load = |totals| {
            let signals = state.measure(totals, 2);
            (signals.processors, signals.served)
        };
        // In one second on two CPUs, 100 requests take 400 ms of CPU time.
        assert_eq!(load(totals(1, 400, 100, 0)), (200, 100));
        assert_eq!(load(totals(2, 1_800, 200, 50 << 20)), (200, 100), "the rest was for copies");
        assert_eq!(load(totals(3, 2_000, 250, 100 << 20)), (100, 50));
        assert_eq!(load(totals(5, 4_000, 450, 100 << 20)), (500, 100), "requests have become dear");
    }

    #[test]
    fn small_copies_give_no_rate() {
        assert_eq!(copy_rate(200_000, 10_000), 0);
        assert_eq!(copy_rate(200_000_000, 10_000), 20_000_000);
    }
}
