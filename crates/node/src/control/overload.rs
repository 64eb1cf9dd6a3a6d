//! Samples this node's resources, and raises a condition that names the bottleneck of an overload (`protocol::bottleneck`).

use std::time::Duration;

use atoll_protocol::bottleneck::{BottleneckDetector, Resource, Sample};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wan::Class;
use atoll_protocol::wire::Condition;

use crate::deps::Deps;
use crate::runtime::env::IoKind;
use crate::telemetry::counters::Counter;

/// A gauge reported with the counters: 1 while most writes and disk reads wait in a queue, otherwise 0.
pub(crate) const HAS_DISK_QUEUE: &str = "has_disk_queue";

/// How each bottleneck is reported.
pub(crate) const BOTTLENECKS: [Bottleneck; 4] = [
    Bottleneck {
        resource: Resource::Cpu,
        condition: ConditionKind::OverloadedCpu,
        label: "cpu",
        detail: "requests are refused because the CPU is saturated; limit the busiest clients (`atoll top`), or add CPUs or nodes",
    },
    Bottleneck {
        resource: Resource::Disk,
        condition: ConditionKind::OverloadedDisk,
        label: "disk",
        detail: "requests are refused because the disk is saturated; check the volume and its I/O limits, limit the busiest clients (`atoll top`), or add nodes",
    },
    Bottleneck {
        resource: Resource::Link,
        condition: ConditionKind::OverloadedLink,
        label: "link",
        detail: "requests are refused because a link to another datacenter is full; raise its bandwidth, or limit the busiest clients (`atoll top`)",
    },
    Bottleneck {
        resource: Resource::Replicas,
        condition: ConditionKind::OverloadedReplicas,
        label: "replicas",
        detail: "requests are refused because other replicas answer too slowly; check their CPUs, disks and links, or limit the busiest clients (`atoll top`)",
    },
];

/// The names of a limiting resource in status and metrics.
pub(crate) struct Bottleneck {
    resource: Resource,
    pub(crate) condition: ConditionKind,
    pub(crate) label: &'static str,
    detail: &'static str,
}

/// Takes the sample that was `due`, and updates the conditions.
pub(super) fn sample_overload(deps: &Deps, detector: &mut BottleneckDetector, due: MonoTime) {
    let now = deps.env.mono();
    let mut sample: Sample = read_counters(deps);
    sample.timer_delay = now.since(due);
    if detector.is_shedding(&sample.usage) {
        sample.link_delay = link_delay(deps, now);
    }
    // Report no overload while the disk hangs, because that is a fault with its own condition.
    let found: Option<Resource> =
        detector.sample(now, &sample).filter(|_| !deps.conditions.has(ConditionKind::DiskStalled));
    for Bottleneck { resource, condition, detail, .. } in BOTTLENECKS {
        if found == Some(resource) {
            deps.conditions.raise(condition, "", detail)
        } else {
            deps.conditions.clear(condition, "")
        }
    }
}

/// The bottleneck that a node's `conditions` name. A hung disk counts as `Replicas`, because the node then relies on the others.
pub(super) fn bottleneck_in(conditions: &[Condition]) -> Option<Resource> {
    let is_raised =
        |kind: ConditionKind| conditions.iter().any(|condition| condition.code == kind.code());
    let named = BOTTLENECKS
        .iter()
        .find(|bottleneck| is_raised(bottleneck.condition))
        .map(|bottleneck| bottleneck.resource);
    named.or(is_raised(ConditionKind::DiskStalled).then_some(Resource::Replicas))
}

fn read_counters(Deps { env, replica, .. }: &Deps) -> Sample {
    let count = |counter| replica.counters().get(counter);
    let mut sample = Sample::default();
    let usage = &mut sample.usage;
    usage.shed_remote = count(Counter::RemoteRequestsShed);
    usage.shed_at_disk = count(Counter::DiskRequestsShed);
    usage.shed = count(Counter::ReadsShed)
        + count(Counter::WritesShed)
        + usage.shed_remote
        + usage.shed_at_disk;
    usage.shed_by_clients = count(Counter::ShedByClients);
    usage.cpu_time = env.processor_time();
    (usage.storage_requests, usage.storage_time) = replica.pacer().latency_totals();
    for io in [IoKind::Read, IoKind::Write].map(|kind| env.io_count(kind)) {
        usage.disk_operations += io.completed;
        sample.disk_in_flight += io.started.saturating_sub(io.completed);
    }
    sample
}

fn link_delay(deps: &Deps, now: MonoTime) -> Duration {
    let delay = |node| {
        let since = deps.peers.progress(node, Class::Request).undelivered_since?;
        Some(now.since(since).saturating_sub(deps.peers.rtt(node)?))
    };
    let view = deps.cluster.view();
    let living = view.topology.holders().filter(|node| deps.lives(*node));
    living.filter_map(delay).max().unwrap_or_default()
}
