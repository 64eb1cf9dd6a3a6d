//! A datacenter as scaling sees it.

use std::collections::BTreeMap;

use super::SERVER;
use super::rules::Rules;
use crate::ids::Name;
use crate::mutants::{Mutant, seeded_bug};

/// The part of the lead that is left for copying, in hundredths: new servers have to start first.
const COPYING_PERCENT: u32 = 70;

/// The servers of a datacenter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// By rack.
    pub racks: BTreeMap<Name, Vec<Server>>,
    /// The load of servers that hand their data over. Without it, traffic would seem to rise while the others take it on.
    pub load_of_leaving: u64,
    /// Most replicas that a keyspace has here.
    pub replicas: usize,
    /// Why no server may be removed now, if that is so: data moves, or a node is suspected.
    pub unrest: Option<String>,
    /// Bytes of all replicas.
    pub data: u64,
    /// Bytes a second that a new server copies.
    pub copy_rate: u64,
}

/// One server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// Its node.
    pub name: Name,
    /// Its place in the cluster.
    pub kind: Kind,
    /// How busy it is, and how much of its disk is used; `None` if it does not say.
    pub told: Option<(u64, u64)>,
}

/// What may be done with a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// An operator has added it.
    Fixed,
    /// Scaling has added it, and may remove it.
    Elastic,
    /// Scaling has asked for it, and it does not serve yet.
    Coming,
}

impl Group {
    /// Its servers.
    pub fn servers(&self) -> impl Iterator<Item = &Server> {
        self.racks.values().flatten()
    }

    /// Those that serve.
    pub fn serving(&self) -> impl Iterator<Item = &Server> {
        self.servers().filter(|server| server.kind != Kind::Coming)
    }

    /// One more than `servers`, if other replicas get the requests of a server that fails.
    pub(super) fn with_spare(&self, servers: u64) -> usize {
        usize::try_from(servers + u64::from(self.replicas > 1)).unwrap_or(usize::MAX)
    }

    /// Fewest servers among which half of each one's data can move to a new one within the lead: with fewer, help would come late.
    pub fn floor(&self, rules: &Rules) -> usize {
        let copying = rules.hastened(rules.lead) / 100 * COPYING_PERCENT;
        let in_time = u128::from(self.copy_rate) * copying.as_millis() / 1_000;
        let servers = u128::from(self.data / 2).div_ceil(in_time.max(1));
        usize::try_from(servers).unwrap_or(usize::MAX)
    }

    /// What it can do, with servers that are on their way.
    pub fn capacity(&self) -> u64 {
        self.servers().count() as u64 * SERVER
    }

    /// What is needed now; `None` if no server says. Who serves and is silent counts as the busiest.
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
