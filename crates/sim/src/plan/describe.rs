//! Human-readable plans: one line for the cluster shape, and one for each fault.

use std::fmt::{self, Display, Formatter};

use super::{DirectoryPart, DiskCalls, Fault, FaultKind, OldNode, Plan, Release, Shape, Tier};

impl Plan {
    /// The features, and one line for each old node, load and fault.
    pub fn schedule(&self) -> Vec<String> {
        let old_nodes = self.knobs.old_nodes.iter().map(ToString::to_string);
        let overload = self.knobs.overload.iter().map(ToString::to_string);
        let flood = self.knobs.flood.iter().map(|flood| {
            let (start, end) = (flood.during_ms.start, flood.during_ms.end);
            format!(
                "{:>9} for {:>9}  {}",
                seconds(start),
                seconds(end.saturating_sub(start)),
                flood.overload()
            )
        });
        let data = self.workload.data;
        let index_changes = (data.document_clients > 0 && data.index_changes > 0).then(|| {
            format!("  creates indexes during the faults, in {} rounds", data.index_changes)
        });
        let features = format!("  features: {}", self.features().join(" "));
        std::iter::once(features)
            .chain(
                self.knobs
                    .cluster_version
                    .map(|version| format!("  starts at cluster version {version}")),
            )
            .chain(index_changes)
            .chain(old_nodes)
            .chain(overload)
            .chain(flood)
            .chain(
                self.knobs
                    .steady_puts
                    .map(|rate| format!("  {rate} puts per second until recovered")),
            )
            .chain(self.faults.iter().map(ToString::to_string))
            .collect()
    }

    /// Cluster, workload and knobs that matter, in one line.
    pub fn summary(&self) -> String {
        let workload = &self.workload;
        let mut levels = workload.levels.clone();
        levels.sort();
        levels.dedup();
        let durability = match self.knobs.periodic_ms {
            Some(interval_ms) => format!(", periodic {interval_ms} ms"),
            None => String::new(),
        };
        let cores = self.knobs.cores.map(|cores| format!(", {cores} cores")).unwrap_or_default();
        format!(
            "{}{}{cores}, {} clients{}, {} operations on {} keys at {}{durability}, {} of faults",
            self.shape,
            match self.tier {
                Tier::Messages => "",
                Tier::Quic => " over QUIC",
            },
            workload.clients,
            match workload.sessions {
                0 => String::new(),
                sessions => format!(" ({sessions} in sessions)"),
            },
            workload.operations,
            workload.keys.saturating_add(workload.lww_keys),
            levels.join(" "),
            seconds(self.safety_ms),
        )
    }
}

impl Display for Shape {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let dcs: Vec<String> = self
            .dcs
            .iter()
            .map(|dc| {
                let nodes = if dc.nodes == 1 { "node" } else { "nodes" };
                format!("{} {nodes} RF {}", dc.nodes, dc.replication_factor)
            })
            .collect();
        write!(f, "{}", dcs.join(" + "))?;
        if self.dcs.len() > 1 {
            write!(f, " ({} ms apart)", self.rtt_ms)?;
        }
        write!(f, ", {} partitions", self.partitions)
    }
}

impl Display for OldNode {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "  n{} runs {}", self.node, Release::Previous)?;
        self.upgrade_ms
            .map_or(Ok(()), |at_ms| write!(f, " until its first start after {}", seconds(at_ms)))?;
        self.rollback_ms
            .map_or(Ok(()), |at_ms| write!(f, ", and is rolled back after {}", seconds(at_ms)))
    }
}

impl Display for Fault {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{:>9} for {:>9}  {}", seconds(self.at_ms), seconds(self.for_ms), self.kind)
    }
}

impl Display for FaultKind {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill { node, power: false } => write!(f, "kill n{node}"),
            Self::Kill { node, power: true } => write!(f, "power loss at n{node}"),
            Self::KillAtDiskCall { node, calls } => {
                write!(f, "power loss at n{node} after {calls} more calls to its disk")
            }
            Self::Stop { node } => write!(f, "stop n{node}"),
            Self::Wipe { node } => write!(f, "wipe the disk of n{node}"),
            Self::LosePart { node, part: DirectoryPart::Store } => {
                write!(f, "n{node} loses its store, and keeps its metadata")
            }
            Self::LosePart { node, part: DirectoryPart::Metadata } => {
                write!(f, "n{node} loses its metadata, and keeps its store")
            }
            Self::Restore { node, stopped } => {
                let how = if *stopped { "stopped" } else { "running" };
                write!(f, "restore n{node} from a copy that was taken of it {how}")
            }
            Self::Clone { node } => write!(f, "run a copy of n{node} beside it"),
            Self::Pause { node } => write!(f, "pause n{node}"),
            Self::Suspend { node, frozen: false } => write!(f, "suspend n{node}"),
            Self::Suspend { node, frozen: true } => write!(f, "freeze n{node} with its clocks"),
            Self::Slow { node, factor } => write!(f, "n{node} {factor} times slower"),
            Self::Cut { from, to } => write!(f, "cut {} -> {}", names(from), names(to)),
            Self::Degrade {
                from,
                to,
                loss_per_mille,
                duplicate_per_mille,
                jitter_ms,
                bytes_per_second,
            } => {
                write!(f, "degrade {} -> {}:", names(from), names(to))?;
                write!(f, " {loss_per_mille}/1000 lost, {duplicate_per_mille}/1000 twice")?;
                write!(f, ", jitter {jitter_ms} ms")?;
                match bytes_per_second {
                    0 => Ok(()),
                    rate => write!(f, ", {rate} B/s"),
                }
            }
            Self::DiskErrors { node, calls, per_mille } => {
                write!(f, "{per_mille}/1000 {} of n{node} fail", call_names(*calls))
            }
            Self::DiskFull { node } => write!(f, "disk of n{node} full"),
            Self::DiskStall { node, stall_ms } => {
                write!(f, "disk of n{node} stalls up to {stall_ms} ms")
            }
            Self::Churn { node, count } => write!(f, "add and remove {count} nodes at n{node}"),
            Self::DiskHang { node } => write!(f, "disk of n{node} hangs"),
            Self::BitRot { node, bits } => write!(f, "{bits} bits rot at n{node}"),
            Self::TableDamage { node } => write!(f, "a bit flips in a table of n{node}"),
            Self::BadSector { node } => {
                write!(f, "a sector of a table of n{node} becomes unreadable")
            }
            Self::Misdirect { node } => write!(f, "misdirected write at n{node}"),
            Self::ClockJump { node, by_ms } => {
                write!(f, "wall clock of n{node} jumps by {by_ms} ms")
            }
        }
    }
}

fn call_names(calls: DiskCalls) -> &'static str {
    match calls {
        DiskCalls::Read => "reads",
        DiskCalls::Write => "writes",
        DiskCalls::Sync => "syncs",
        DiskCalls::SyncDir => "syncs of directories",
    }
}

fn names(nodes: &[u16]) -> String {
    nodes.iter().map(|node| format!("n{node}")).collect::<Vec<_>>().join(",")
}

fn seconds(ms: u64) -> String {
    format!("{}.{:03} s", ms / 1_000, ms % 1_000)
}

#[cfg(test)]
mod tests {
    use crate::plan::{Fault, FaultKind};

    #[test]
    fn a_fault_is_one_line() {
        let kind = FaultKind::Cut { from: vec![0, 1], to: vec![2] };
        let fault = Fault { at_ms: 1_250, for_ms: 300, kind };
        assert_eq!(fault.to_string(), "  1.250 s for   0.300 s  cut n0,n1 -> n2");
    }
}
