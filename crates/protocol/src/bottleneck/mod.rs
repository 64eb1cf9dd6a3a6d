//! Names the resource that limits a node while requests are being shed.
//!
//! 1. Each second with shed requests is attributed to the resource at which requests wait. Utilization alone would mislead: group
//!    commit keeps a disk busy far below its capacity, and processes that share a core each use only a part of it.
//! 2. A node is overloaded if it shed requests in three of the last five seconds. The most frequent attribution counts.
//!
//! Invariant: without shed requests there is no bottleneck, however busy or slow a resource is.

#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::mutants::{Mutant, seeded_bug};
use crate::time::MonoTime;

/// The length of a sampling window. All shedding within one window is attributed to a single resource.
const WINDOW: Duration = Duration::from_secs(1);

/// A node counts as overloaded if it shed requests in at least `OVERLOADED_WINDOWS` of the last `WINDOWS` sampling windows.
const WINDOWS: usize = 5;
const OVERLOADED_WINDOWS: usize = 3;

/// The CPUs count as the bottleneck once their combined utilization reaches this percentage.
const CPU_FULL_PERCENT: u32 = 85;

/// A process that uses less than this percentage of one CPU does not count as CPU-bound, even if its timers fire late.
const CPU_IDLE_PERCENT: u32 = 10;

/// If timers fire this late on average, the process is assumed to be waiting for a CPU. This is one scheduler time slice, and
/// above the timers' resolution of 1 ms.
const STARVED_DELAY: Duration = Duration::from_millis(3);

/// A disk operation needs several thread wake-ups. If it takes at most this many times the timer delay, its latency is attributed
/// to waiting for a CPU rather than to the disk.
const DELAYS_PER_DISK_OPERATION: u32 = 8;

/// The storage latency that indicates a queue. Group commit alone costs two syncs: 20 ms on a hard disk.
pub const STORAGE_QUEUED: Duration = Duration::from_millis(50);

/// The delay beyond the round trip that indicates a queue at a link.
const LINK_QUEUED: Duration = Duration::from_millis(100);

/// What limits an overloaded node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Resource {
    /// Its CPUs.
    Cpu,
    /// Its disk.
    Disk,
    /// Its link to another datacenter.
    Link,
    /// No local resource is the limit. The node is waiting for other nodes.
    Replicas,
}

/// A node's counters since its start.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Usage {
    /// The number of requests that the node shed, including those in `shed_remote` and `shed_at_disk`.
    pub shed: u64,
    /// Shed requests that needed another datacenter.
    pub shed_remote: u64,
    /// Requests shed at the queue for the disk.
    pub shed_at_disk: u64,
    /// Requests for this node that SDKs shed, and connections that callers closed before a gateway had CPU time for them.
    pub shed_by_clients: u64,
    /// The CPU time of the process.
    pub cpu_time: Duration,
    /// Completed disk operations.
    pub disk_operations: u64,
    /// The number of writes and disk reads made on behalf of requests.
    pub storage_requests: u64,
    /// The total latency of the `storage_requests`, including their time in queues.
    pub storage_time: Duration,
}

/// One measurement of a node's resource usage. Several are taken per second.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Sample {
    /// The counters.
    pub usage: Usage,
    /// How late the sampler's timer fired.
    pub timer_delay: Duration,
    /// Disk operations in flight.
    pub disk_in_flight: u64,
    /// The age of the oldest request that another datacenter has not received, less the round trip.
    pub link_delay: Duration,
}

/// Derives a node's bottleneck from its samples.
#[derive(Clone, Debug)]
pub struct BottleneckDetector {
    cpus: u32,
    window: Window,
    /// The resource that caused shedding in each recent sampling window, oldest first; `None` if none was identified.
    recent: [Option<Resource>; WINDOWS],
}

/// Sums of the samples since `began`.
#[derive(Clone, Copy, Debug, Default)]
struct Window {
    began: MonoTime,
    before: Usage,
    samples: u32,
    timer_delay: Duration,
    disk_in_flight: u64,
    link_delay: Duration,
}

impl BottleneckDetector {
    /// A detector for a process that may use `cpus` CPUs.
    pub fn new(now: MonoTime, cpus: usize) -> Self {
        let window = Window { began: now, ..Window::default() };
        Self { cpus: u32::try_from(cpus).unwrap_or(1), window, recent: [None; WINDOWS] }
    }

    /// Whether requests were shed recently. If none were, the caller can skip the costly measurement of `Sample::link_delay`.
    pub fn is_shedding(&self, usage: &Usage) -> bool {
        self.window.has_shed(usage) || self.recent.iter().any(Option::is_some)
    }

    /// Takes the next sample, and returns the bottleneck if the node is overloaded.
    pub fn sample(&mut self, now: MonoTime, sample: &Sample) -> Option<Resource> {
        let window: &mut Window = &mut self.window;
        window.samples += 1;
        window.timer_delay += sample.timer_delay;
        window.disk_in_flight += sample.disk_in_flight;
        window.link_delay += sample.link_delay;
        if now.since(window.began) >= WINDOW {
            self.recent[0] = window.attribute(now, &sample.usage, self.cpus);
            self.recent.rotate_left(1);
            *window = Window { began: now, before: sample.usage, ..Window::default() };
        }
        let recent = || self.recent.iter().flatten().copied();
        recent()
            .max_by_key(|resource| recent().filter(|other| other == resource).count())
            .filter(|_| recent().count() >= OVERLOADED_WINDOWS)
    }
}

impl Window {
    fn has_shed(&self, usage: &Usage) -> bool {
        usage.shed > self.before.shed || usage.shed_by_clients > self.before.shed_by_clients
    }

    /// Returns the resource that caused this window's shedding, if any. The CPU is checked first, because a lack of CPU time also
    /// builds queues for the disk and the links.
    fn attribute(&self, now: MonoTime, usage: &Usage, cpus: u32) -> Option<Resource> {
        let added = |count: fn(&Usage) -> u64| count(usage).saturating_sub(count(&self.before));
        let shed = added(|totals| totals.shed);
        let storage_time: Duration = usage.storage_time.saturating_sub(self.before.storage_time);
        if !self.has_shed(usage) {
            None
        } else if self.lacks_cpu(now.since(self.began), usage, cpus) {
            Some(Resource::Cpu)
        } else if self.link_delay / self.samples >= LINK_QUEUED
            && added(|totals| totals.shed_remote) * 2 >= shed
            && !seeded_bug(Mutant::FullLinkUnnoticed)
        {
            Some(Resource::Link)
        } else if mean(storage_time, added(|totals| totals.storage_requests)) >= STORAGE_QUEUED
            || added(|totals| totals.shed_at_disk) * 2 > shed
        {
            Some(Resource::Disk)
        } else {
            // Report no bottleneck if only clients shed requests, because the limit may be their own machine or link.
            (shed > 0).then_some(Resource::Replicas)
        }
    }

    fn lacks_cpu(&self, span: Duration, usage: &Usage, cpus: u32) -> bool {
        let used: Duration = usage.cpu_time.saturating_sub(self.before.cpu_time);
        let delay: Duration = self.timer_delay / self.samples;
        // By Little's law, the mean latency of a disk operation is the mean number in flight divided by the completion rate.
        let disk_operation: Duration = mean(
            (span / self.samples).mul_f64(self.disk_in_flight as f64),
            usage.disk_operations.saturating_sub(self.before.disk_operations),
        );
        // Very late timers indicate a small CPU quota, under which a process can be starved at a lower utilization.
        let idle_percent =
            if delay >= STARVED_DELAY * 2 { CPU_IDLE_PERCENT / 3 } else { CPU_IDLE_PERCENT };
        let is_starved = used * 100 >= span * idle_percent
            && delay >= STARVED_DELAY
            && self.link_delay / self.samples <= LINK_QUEUED + delay * DELAYS_PER_DISK_OPERATION
            && disk_operation <= delay * DELAYS_PER_DISK_OPERATION;
        is_starved || used * 100 >= span * cpus * CPU_FULL_PERCENT
    }
}

fn mean(sum: Duration, count: u64) -> Duration {
    sum.div_f64(count.max(1) as f64)
}
