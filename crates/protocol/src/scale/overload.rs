//! Corrects the signals of overloaded nodes, so that servers are added only if they would help.
//!
//! - Refusals for lack of CPU time are demand. Those caused by a link, by other nodes or by a few disks are not.
//! - If disks limit most nodes, those nodes count as fully used, whatever their CPU utilization.
//! - The load of a disk cannot be measured below saturation. The request rate at saturation therefore limits later scale-ins,
//!   unless the saturation was too short to add servers, or the disks have since served much more.

use std::collections::BTreeMap;
use std::time::Duration;

use super::SERVER;
use super::decide::SUSTAINED_WINDOW;
use super::signals::{LOAD_OF_IDLE, Signals};
use crate::bottleneck::Resource;
use crate::ids::NodeIndex;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::MonoTime;

/// How long the request rate that saturated the disks is remembered. It expires because it depends on the mix of requests.
const REMEMBERED: Duration = Duration::from_hours(7 * 24);

/// Scale-in is blocked while the request rate exceeds a third of the rate at which the disks were saturated, because one step may
/// remove half of the servers.
const SCALE_IN_DIVISOR: u64 = 3;

/// The rate that saturated the disks is forgotten once the servers handle this multiple of it, which shows that the disks were
/// only temporarily slow.
const RECOVERY_FACTOR: u64 = 2;

/// What a datacenter's overloads have shown about its capacity.
#[derive(Clone, Copy, Debug, Default)]
pub struct Overloads {
    /// When the disks were last saturated, and the requests per second that each of those nodes served.
    saturation: Option<(MonoTime, u64)>,
    /// When the current saturation began.
    saturated_since: Option<MonoTime>,
    /// Whether any node had a bottleneck in the last reports.
    is_overloaded: bool,
}

impl Overloads {
    /// Corrects the `signals` of a datacenter in which `servers` nodes serve requests. Returns whether its disks are saturated.
    pub fn correct(
        &mut self,
        now: MonoTime,
        servers: usize,
        bottlenecks: &BTreeMap<NodeIndex, Resource>,
        signals: &mut BTreeMap<NodeIndex, Signals>,
    ) -> bool {
        self.is_overloaded = !bottlenecks.is_empty();
        let at_disk =
            signals.iter().filter(|(node, _)| bottlenecks.get(*node) == Some(&Resource::Disk));
        // Ignore nodes that serve no requests: their disks have failed, and say nothing about saturation.
        let rates: Vec<u64> =
            at_disk.map(|(_, signals)| signals.served).filter(|rate| *rate > 0).collect();
        let is_saturated = rates.len() > (servers / 2).max(1)
            || !rates.is_empty() && seeded_bug(Mutant::OneDiskScalesOut);
        self.saturated_since = is_saturated.then_some(self.saturated_since.unwrap_or(now));
        if self.saturated_since.is_some_and(|since| now.since(since) >= SUSTAINED_WINDOW) {
            self.saturation = Some((now, rates.iter().sum::<u64>() / rates.len() as u64));
        } else if !self.is_overloaded {
            let served = total_served(signals);
            self.saturation.take_if(|(_, rate)| served > *rate * RECOVERY_FACTOR * servers as u64);
        }
        for (node, of) in signals {
            match bottlenecks.get(node) {
                Some(Resource::Cpu) => {}
                Some(Resource::Disk) if is_saturated => (of.processors, of.refused) = (SERVER, 0),
                Some(_) => (of.refused, of.p99) = (0, Duration::ZERO),
                // Refusals by a mostly idle node without a reported bottleneck do not count as demand. They come from a short
                // overload or a full queue.
                None if of.processors < LOAD_OF_IDLE => of.refused = 0,
                None => {}
            }
        }
        is_saturated
    }

    /// Why the datacenter must keep its `servers` because of an overload, if it must.
    pub fn scale_in_obstacle(
        &self,
        now: MonoTime,
        servers: usize,
        signals: &BTreeMap<NodeIndex, Signals>,
    ) -> Option<String> {
        if self.is_overloaded {
            return Some("a node is overloaded".to_owned());
        }
        let (_, rate) = self.saturation.filter(|(at, _)| now.since(*at) < REMEMBERED)?;
        (total_served(signals) * SCALE_IN_DIVISOR > rate * servers as u64)
            .then(|| format!("the disks were saturated at {rate} requests per second and server"))
    }
}

/// The requests per second that all nodes serve together.
fn total_served(signals: &BTreeMap<NodeIndex, Signals>) -> u64 {
    signals.values().map(|signals| signals.served).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DISK: Option<Resource> = Some(Resource::Disk);

    /// The loads of nodes that each refuse 100 requests per second.
    fn loads(processors: u64, served: u64, limits: &[Option<Resource>]) -> Vec<u64> {
        let nodes = || (0..).map(NodeIndex).zip(limits);
        let p99 = Duration::from_millis(600);
        let each = Signals { processors, served, refused: 100, p99, ..Signals::default() };
        let mut signals = nodes().map(|(node, _)| (node, each)).collect();
        let bottlenecks = nodes().filter_map(|(node, limit)| Some((node, (*limit)?))).collect();
        Overloads::default().correct(MonoTime::ZERO, limits.len(), &bottlenecks, &mut signals);
        signals.values().map(|signals| signals.load(Duration::from_millis(25))).collect()
    }

    /// Whether scale-in is blocked after `phases`, each given as (seconds, request rate, bottleneck) for all three nodes.
    fn is_blocked_after(phases: &[(u64, u64, Option<Resource>)]) -> bool {
        let (mut overloads, mut signals) = (Overloads::default(), BTreeMap::new());
        let (mut now, nodes) = (MonoTime::ZERO, [0, 1, 2].map(NodeIndex));
        for &(seconds, served, limit) in phases {
            let bottlenecks = nodes.iter().filter_map(|node| Some((*node, limit?))).collect();
            signals.extend(nodes.map(|node| (node, Signals { served, ..Signals::default() })));
            for _ in 0..seconds {
                now = now.after(Duration::from_secs(1));
                overloads.correct(now, nodes.len(), &bottlenecks, &mut signals);
            }
        }
        overloads.scale_in_obstacle(now, nodes.len(), &signals).is_some()
    }

    #[test]
    fn only_a_lasting_limit_of_the_disks_blocks_scale_in() {
        let (long, short, calm) = ((60, 1_000, DISK), (20, 1_000, DISK), (5, 500, None));
        assert!(is_blocked_after(&[long, calm]));
        assert!(!is_blocked_after(&[short, calm, short, calm]));
        assert!(!is_blocked_after(&[(600, 5, DISK), calm]), "the disks have recovered");
        assert!(is_blocked_after(&[long, calm, (20, 5, DISK), calm]), "a stall erases nothing");
    }

    #[test]
    fn no_server_is_removed_during_an_overload() {
        let (mut overloads, mut signals) = (Overloads::default(), BTreeMap::new());
        for bottlenecks in [BTreeMap::from([(NodeIndex(0), Resource::Disk)]), BTreeMap::new()] {
            overloads.correct(MonoTime::ZERO, 6, &bottlenecks, &mut signals);
            let obstacle = overloads.scale_in_obstacle(MonoTime::ZERO, 6, &signals);
            assert_eq!(obstacle.is_none(), bottlenecks.is_empty());
        }
    }

    #[test]
    fn an_overload_is_demand_only_if_servers_would_help() {
        assert_eq!(loads(100, 100, &[DISK, DISK, None]), [1_000, 1_000, 100]);
        assert_eq!(loads(100, 100, &[DISK, None, None]), [100; 3], "one sick disk");
        assert_eq!(loads(100, 100, &[DISK]), [100]);
        assert_eq!(loads(100, 100, &[DISK, DISK, DISK, None, None, None]), [100; 6], "a hot key");
        assert_eq!(loads(100, 0, &[DISK; 3]), [100; 3], "a storage outage");
        assert_eq!(loads(400, 100, &[Some(Resource::Link), Some(Resource::Replicas)]), [400; 2]);
        assert_eq!(loads(320, 100, &[Some(Resource::Cpu), None]), [640, 320]);
        assert_eq!(loads(900, 100, &[None]), [1_800]);
    }
}
