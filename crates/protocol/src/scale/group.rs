//! The autoscaler's view of a datacenter.

use std::collections::BTreeMap;

use super::SERVER;
use super::rules::Rules;
use crate::ids::Name;
use crate::mutants::{Mutant, seeded_bug};

/// The percentage of the lead time available for copying data. New servers need the rest to start.
const COPYING_PERCENT: u32 = 70;

/// A scale-in may proceed if at most one in this many servers fails to report its load. A large datacenter usually has one.
const SERVERS_PER_SILENT: usize = 40;

/// The servers of a datacenter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// The servers of each rack, by rack name.
    pub racks: BTreeMap<Name, Vec<Server>>,
    /// The load of the servers that are being drained. If it were left out, demand would seem to rise as the others take it over.
    pub load_of_leaving: u64,
    /// The highest replication factor of any keyspace in this datacenter.
    pub replicas: usize,
    /// The condition that blocks scale-in, if any, such as a data move or a suspected node.
    pub unrest: Option<String>,
    /// The total size of the data on the datacenter's servers in bytes, counting every replica.
    pub data: u64,
    /// The copy rate of a new server, in bytes per second.
    pub copy_rate: u64,
}

/// One server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// Its node.
    pub name: Name,
    /// Whether it is fixed, autoscaled or still starting.
    pub kind: Kind,
    /// Its load and disk usage in thousandths; `None` if it has not reported.
    pub told: Option<(u64, u64)>,
}

/// A server's role in autoscaling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// An operator has added it.
    Fixed,
    /// Added by the autoscaler, which may also remove it.
    Elastic,
    /// Requested by the autoscaler, but not serving yet.
    Coming,
}

impl Group {
    /// Its servers.
    pub fn servers(&self) -> impl Iterator<Item = &Server> {
        self.racks.values().flatten()
    }

    /// The servers that already serve requests.
    pub fn serving(&self) -> impl Iterator<Item = &Server> {
        self.servers().filter(|server| server.kind != Kind::Coming)
    }

    /// The rack whose servers fail to report their load, if the other racks can still shrink. That requires such servers to be
    /// few and in one rack, and each rack to hold one replica, so that data moves only within racks.
    pub fn degraded_rack(&self) -> Option<&Name> {
        let silent = |rack: &[Server]| rack.iter().filter(|server| server.told.is_none()).count();
        let mut racks = self.racks.iter().filter(|(_, servers)| silent(servers) > 0);
        let (name, servers) = racks.next()?;
        let are_few = silent(servers) <= self.servers().count() / SERVERS_PER_SILENT;
        let have_quorum = self.replicas >= 3 && self.racks.len() == self.replicas;
        (racks.next().is_none() && are_few && have_quorum).then_some(name)
    }

    /// Adds one spare to `servers` if there are several replicas, because the others then take over a failed server's requests.
    pub(super) fn with_spare(&self, servers: u64) -> usize {
        usize::try_from(servers + u64::from(self.replicas > 1)).unwrap_or(usize::MAX)
    }

    /// The minimum number of servers at which each can copy half of its data to a new one within the lead time. With fewer, a
    /// scale-out would finish too late.
    pub fn floor(&self, rules: &Rules) -> usize {
        let copying = rules.hastened(rules.lead) / 100 * COPYING_PERCENT;
        let in_time = u128::from(self.copy_rate) * copying.as_millis() / 1_000;
        let servers = u128::from(self.data / 2).div_ceil(in_time.max(1));
        usize::try_from(servers).unwrap_or(usize::MAX)
    }

    /// The total capacity, including servers that are still starting.
    pub fn capacity(&self) -> u64 {
        self.servers().count() as u64 * SERVER
    }

    /// The current demand; `None` if no server has reported. A serving node without a report is assumed to be as busy as the
    /// busiest.
    pub fn demand(&self) -> Option<u64> {
        let loads = || self.servers().filter_map(|server| server.told).map(|(load, _)| load);
        let busiest = loads().max()?;
        let silent = self.serving().filter(|server| server.told.is_none()).count() as u64;
        let silent = if seeded_bug(Mutant::SilentNodeCountsIdle) { 0 } else { silent };
        let demand = loads().sum::<u64>() + silent * busiest + self.load_of_leaving;
        assert!(demand >= busiest, "a datacenter needs what its busiest server does");
        Some(demand)
    }
}
