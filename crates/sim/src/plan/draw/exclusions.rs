//! The pairs of features that no random plan has, each with its reason. All other pairs are drawn.

use super::features::{
    ALTERATIONS, BACKUPS, BAD_LINKS, CLOCK_STEPS, CLONE, CORRUPTION, DISK_ERRORS, DISK_FULL,
    DISK_STALL, ELASTIC, EMPTIED_FOUNDER, EMPTY_DISKS, FACTORS, HINTS_ALONE, LARGE_CLUSTER,
    LARGE_DC, LOCAL_READS, LOSSY_READS, LOST_DC, LOST_MACHINES, LOST_NODE, MAJORITY_LOSS,
    MANY_CORES, MANY_PARTITIONS, MIXED, MOVES, NEW_KEYSPACES, OVERLOAD, PARTITIONS, PERIODIC,
    POWER_CUTS, PUBSUB, PURGES, QUOTAS, REDIS, REGROUPING, RESIDENCY, RESTARTS, RESTORE,
    RETIRED_NODES, SECOND_FAULTS, SERIAL, SICK, SKEWED_CLOCKS, STALLS, STEADY_TRAFFIC,
    TABLE_DAMAGE, THREE_REGIONS, TINY_DISKS, TOUCHES, WAN,
};

/// Why two features are not combined: they or their workloads contradict each other, or Atoll promises nothing for the pair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Conflict(pub(super) &'static str);

type Names = &'static [&'static str];

const INCIDENTS: Names = &[LOST_NODE, LOST_DC, EMPTIED_FOUNDER];
const LOST_NODES: Names = &[LOST_NODE, LOST_DC, LOST_MACHINES];
const LOST_DATA: Names = &[EMPTY_DISKS, RESTORE, CORRUPTION, TABLE_DAMAGE];
const CRASHES: Names = &[RESTARTS, POWER_CUTS, DISK_ERRORS];
const DELAYS: Names =
    &[STALLS, PARTITIONS, BAD_LINKS, LOSSY_READS, DISK_STALL, OVERLOAD, REGROUPING];

/// Each feature on the left excludes all others on the right.
#[rustfmt::skip]
const EXCLUSIONS: &[(Names, &[Names], Conflict)] = &[
    (&[LARGE_DC], &[&[THREE_REGIONS, WAN, LOST_DC, RESIDENCY]],
        Conflict("the cluster has one datacenter")),
    (&[EMPTIED_FOUNDER], &[LOST_DATA, &[THREE_REGIONS, LARGE_DC, WAN, SICK, CLONE, PARTITIONS, BAD_LINKS, LOSSY_READS, LARGE_CLUSTER, PURGES]],
        Conflict("the cluster has one founder, and the other feature needs several")),
    (&[EMPTIED_FOUNDER], &[&[SERIAL, REDIS, QUOTAS]],
        Conflict("their keyspaces have their only replica on the disk that is emptied")),
    (INCIDENTS, &[INCIDENTS, &[MOVES, ELASTIC, LOST_MACHINES]],
        Conflict("the incident's operator owns the membership: the other administrator would add the missing spare")),
    (INCIDENTS, &[&[NEW_KEYSPACES, ALTERATIONS, BACKUPS, RESIDENCY]],
        Conflict("they create keyspaces with the founding replication factors, which the incident makes impossible")),
    (&[ELASTIC], &[&[LOST_MACHINES]],
        Conflict("the administrator drains nodes that have not started, which would include the autoscaler's servers")),
    (&[SICK], &[CRASHES, DELAYS, LOST_DATA, LOST_NODES, &[CLONE, DISK_FULL, TINY_DISKS, CLOCK_STEPS, SKEWED_CLOCKS, SECOND_FAULTS, WAN]],
        Conflict("requests are promised to succeed beside one fault at a time, and this would be a second")),
    (&[SICK], &[&[FACTORS]],
        Conflict("with two replicas, one faulty node leaves no quorum")),
    (&[HINTS_ALONE], &[CRASHES, LOST_DATA, LOST_NODES, &[EMPTIED_FOUNDER, SICK, DISK_FULL, DISK_STALL, TINY_DISKS]],
        Conflict("a failing process or disk may lose hints, and only anti-entropy replaces them")),
    (&[HINTS_ALONE], &[&[TOUCHES]],
        Conflict("a failed touch leaves no hint")),
    (&[CLONE], &[CRASHES, DELAYS, LOST_DATA, LOST_NODES],
        Conflict("if the original is down or slow, peers meet the clone first, and either may be the legitimate node")),
    (&[SERIAL], &[&[RESTORE, CLONE]],
        Conflict("a copy of a data directory can vote until it is detected (decision 0018)")),
    (&[MAJORITY_LOSS], &[LOST_NODES, &[REDIS, PUBSUB, QUOTAS, BACKUPS, MOVES, ELASTIC, ALTERATIONS, RESIDENCY]],
        Conflict("nothing is promised for them once a majority has lost its data")),
    (&[PERIODIC], &[&[POWER_CUTS, DISK_ERRORS]],
        Conflict("periodic durability may lose any recent write then")),
    (&[TINY_DISKS], &[&[BACKUPS, WAN, OVERLOAD, STEADY_TRAFFIC, MANY_PARTITIONS, RETIRED_NODES]],
        Conflict("their data alone exceeds the disk")),
    (&[WAN], &[&[MANY_PARTITIONS, RETIRED_NODES]],
        Conflict("their metadata alone fills a link of 100 kB/s")),
    (&[REGROUPING], &[&[MANY_PARTITIONS]],
        Conflict("purged and live keys must share partitions")),
    (&[OVERLOAD], &[&[MANY_CORES]],
        Conflict("the load is calibrated for the capacity of one stripe")),
    (&[LOCAL_READS], &[&[MIXED]],
        Conflict("local reads need cluster version 8")),
    (&[LOCAL_READS], &[&[SICK]],
        Conflict("a faulty holder stalls writes, and a frozen one may serve stale values (decision 0115)")),
];

/// The excluded pairs among the features that `has` selects.
pub(super) fn among<'a>(
    has: impl Fn(&str) -> bool + Copy,
) -> impl Iterator<Item = (&'a str, &'a str, Conflict)> {
    EXCLUSIONS.iter().flat_map(move |(left, right, reason)| {
        left.iter().filter(move |one| has(one)).flat_map(move |one| {
            let others =
                right.iter().copied().flatten().filter(move |other| *other != one && has(other));
            others.map(move |other| (*one, *other, *reason))
        })
    })
}
