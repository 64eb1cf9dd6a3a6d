//! The members of a cluster, as its cluster directory saves them, and the seeds that profiles get from them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use atoll_admin::text::listed;
use atoll_client::{Client, Error as ClientError};
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::topology::Topology;
use atoll_protocol::wire::methods::{GetNetwork, GetUpgrade, NetworkSettings};
use serde::{Deserialize, Serialize};
use toml::{Spanned, Table, Value};

use super::exit::Error;
use super::files::{self, PUBLIC};
use super::output::Console;

/// The capacity of an ordinary node, in hundredths.
pub(super) const DEFAULT_CAPACITY: u32 = 100;

/// One for each of the usual three racks.
const SEEDS_PER_DC: usize = 3;

/// What a change has returned. The node that is asked next may not have it yet.
#[derive(Clone, Copy, Default)]
pub(super) struct Changed<'a> {
    pub(super) topology: Option<&'a Topology>,
    pub(super) network: Option<&'a NetworkSettings>,
}

/// A node of a topology.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Member {
    pub(super) name: Name,
    pub(super) dc: Name,
    pub(super) rack: Name,
    pub(super) address: String,
    pub(super) local_address: Option<String>,
    /// In hundredths.
    pub(super) capacity: u32,
}

/// The membership of a cluster at one epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Members {
    /// `None` until the cluster is finalized.
    pub(super) cluster_id: Option<String>,
    /// `None` if the cluster has never been reached, and 0 if it has not been reached since a rebuild.
    pub(super) epoch: Option<u64>,
    pub(super) dcs: Vec<Name>,
    /// Nodes that have left, and that `atoll init` has not prepared to return. Their folders are obsolete.
    pub(super) removed: BTreeSet<Name>,
    /// Addresses that members no longer have.
    pub(super) former_addresses: BTreeSet<String>,
    pub(super) nodes: Vec<Member>,
}

/// Locates a profile's settings, so that they can be replaced without losing comments.
#[derive(Deserialize)]
struct Located {
    seeds: Spanned<Vec<String>>,
    dc: Option<Spanned<String>>,
}

impl Located {
    /// The text of the profile at `path`, and its settings.
    fn read(path: &Path) -> Result<(String, Self), Error> {
        let text = files::read(path)?;
        let located = toml::from_str(&text).map_err(|error| {
            Error::usage(format!("{}: {error}", path.display()), "correct the profile")
        })?;
        Ok((text, located))
    }
}

impl<'a> Changed<'a> {
    pub(super) fn to(topology: &'a Topology) -> Self {
        Self { topology: Some(topology), network: None }
    }

    fn newest(self, fetched: &'a Topology) -> &'a Topology {
        self.topology.filter(|known| known.epoch() > fetched.epoch()).unwrap_or(fetched)
    }
}

impl Member {
    pub(super) fn all(topology: &Topology) -> Vec<Self> {
        topology.node_indices().filter_map(|index| Self::of(topology, index)).collect()
    }

    pub(super) fn of(topology: &Topology, index: NodeIndex) -> Option<Self> {
        let node = topology.node(index)?;
        Some(Self {
            name: node.name.clone(),
            dc: topology.dc(node.dc)?.name.clone(),
            rack: node.rack.clone(),
            address: node.address.clone()?,
            local_address: topology.local_address(index).map(str::to_owned),
            capacity: node.capacity,
        })
    }

    pub(super) fn host(&self) -> &str {
        host_of(&self.address)
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = &String> {
        [&self.address].into_iter().chain(&self.local_address)
    }

    /// The host within its datacenter.
    pub(super) fn local_host(&self) -> &str {
        host_of(self.local_address.as_ref().unwrap_or(&self.address))
    }
}

impl Members {
    /// The nodes of a cluster that has not been reached.
    pub(super) fn planned(nodes: Vec<Member>) -> Self {
        let dcs = BTreeSet::from_iter(nodes.iter().map(|node| node.dc.clone()));
        Self { dcs: dcs.into_iter().collect(), nodes, ..Self::default() }
    }

    /// Asks the cluster. `saved` contributes the history that the cluster does not keep; pass the default if there is none.
    pub(super) async fn fetch(client: &Client, saved: &Self) -> Result<Self, ClientError> {
        Self::fetch_after(client, saved, Changed::default()).await
    }

    /// Like [`fetch`](Self::fetch), but the result is at least as new as `changed`.
    pub(super) async fn fetch_after(
        client: &Client,
        saved: &Self,
        changed: Changed<'_>,
    ) -> Result<Self, ClientError> {
        let topology = client.topology().await?;
        let upgrade = client.call(&GetUpgrade::default()).await?;
        let network = client.call(&GetNetwork::default()).await?;
        let network = changed.network.unwrap_or(&network);
        let mut members = saved.updated(changed.newest(&topology), upgrade.cluster_id);
        for node in &mut members.nodes {
            node.local_address = network.local_addresses.get(&node.name).cloned();
        }
        Ok(members)
    }

    pub(super) fn get(&self, name: &Name) -> Option<&Member> {
        self.nodes.iter().find(|node| node.name == *name)
    }

    /// The datacenters that a client can use. The topology also lists removed ones.
    pub(super) fn dcs_with_nodes(&self) -> BTreeSet<&Name> {
        self.nodes.iter().map(|node| &node.dc).collect()
    }

    /// The seeds of a new profile.
    pub(super) fn seeds(&self) -> Vec<String> {
        self.merge_seeds(&[])
    }

    /// The address of `node` to add to `seeds`. A client uses local addresses only while its seeds have no main address in its
    /// datacenter, and that must not change. `None` if an alias makes it unclear where the client is.
    pub(super) fn seed_for(&self, node: &Member, seeds: &[String]) -> Option<String> {
        let mut peers = self.nodes.iter().filter(|peer| peer.dc == node.dc);
        if node.local_address.is_none() || peers.clone().any(|peer| seeds.contains(&peer.address)) {
            return Some(node.address.clone());
        }
        if peers.any(|peer| peer.local_address.as_ref().is_some_and(|at| seeds.contains(at))) {
            return node.local_address.clone();
        }
        let is_known = |seed: &String| {
            let has = |at: &Member| at.address == *seed || at.local_address.as_ref() == Some(seed);
            self.former_addresses.contains(seed) || self.nodes.iter().any(has)
        };
        seeds.iter().all(is_known).then(|| node.address.clone())
    }

    /// Up to [`SEEDS_PER_DC`] nodes in each datacenter. Prefers nodes with data, then different racks, then older nodes.
    fn seed_nodes(&self) -> Vec<&Member> {
        let in_dc = |dc: &Name| {
            let mut racks: BTreeMap<(bool, &Name), usize> = BTreeMap::new();
            let mut ranked = Vec::new();
            for node in self.nodes.iter().filter(|node| node.dc == *dc) {
                let is_empty = node.capacity == 0;
                let in_rack = racks.entry((is_empty, &node.rack)).or_default();
                *in_rack += 1;
                ranked.push(((is_empty, *in_rack), node));
            }
            ranked.sort_by_key(|(rank, _)| *rank);
            ranked.into_iter().take(SEEDS_PER_DC).map(|(_, node)| node)
        };
        self.dcs.iter().flat_map(in_dc).collect()
    }

    /// `seeds` without former addresses, and with the [current seeds](Self::seeds). Others, such as DNS aliases, are kept.
    pub(super) fn merge_seeds(&self, seeds: &[String]) -> Vec<String> {
        let mut seen = self.former_addresses.clone();
        let added = self.seed_nodes().into_iter().filter_map(|node| self.seed_for(node, seeds));
        seeds.iter().cloned().chain(added).filter(|seed| seen.insert(seed.clone())).collect()
    }

    /// Applies [`Self::merge_seeds`] to a profile, and keeps the rest of its text. Returns whether it changed.
    pub(super) fn update_profile(&self, path: &Path) -> Result<bool, Error> {
        let (mut text, Located { seeds, .. }) = Located::read(path)?;
        let merged = self.merge_seeds(seeds.get_ref());
        if merged == *seeds.get_ref() {
            return Ok(false);
        }
        text.replace_range(seeds.span(), &Value::from(merged).to_string());
        files::write(path, text, PUBLIC).map(|()| true)
    }

    /// Warns if the profile at `path` names a datacenter without nodes.
    pub(super) fn warn_of_missing_dc(&self, path: &Path, console: &mut Console) {
        if let Ok((_, Located { dc: Some(dc), .. })) = Located::read(path)
            && self.nodes.iter().all(|node| node.dc.as_str() != dc.get_ref().as_str())
        {
            console.talk(format!(
                "warning: {} names datacenter `{}`, which has no nodes; set its `dc` to one of: {}",
                path.display(),
                dc.get_ref(),
                listed(self.dcs_with_nodes())
            ));
        }
    }

    /// The members of a new cluster of `nodes` that takes the place of this one.
    pub(super) fn rebuilt(&self, nodes: Vec<Member>) -> Self {
        let (mut removed, mut former_addresses) =
            (self.removed.clone(), self.former_addresses.clone());
        removed.extend(self.nodes.iter().map(|node| node.name.clone()));
        former_addresses.extend(self.nodes.iter().flat_map(Member::addresses).cloned());
        for node in &nodes {
            removed.remove(&node.name);
            for address in node.addresses() {
                former_addresses.remove(address);
            }
        }
        Self { epoch: Some(0), removed, former_addresses, ..Self::planned(nodes) }
    }

    fn updated(&self, topology: &Topology, cluster_id: Option<String>) -> Self {
        let epoch = Some(topology.epoch().0);
        let continues = match self.cluster_id {
            Some(_) => self.cluster_id == cluster_id,
            None => self.epoch.is_some() && self.epoch <= epoch,
        };
        let mut next = if continues { self.clone() } else { Self::default() };
        // The topology eventually forgets removed nodes.
        next.removed.extend(next.nodes.iter().map(|node| node.name.clone()));
        // The seeds of another cluster are kept: it may only be unreachable.
        next.former_addresses.extend(next.nodes.iter().map(|node| node.address.clone()));
        for node in topology.nodes() {
            if topology.was_removed(&node.name).map(|removal| removal.0) > next.epoch {
                next.removed.insert(node.name.clone());
            }
            next.former_addresses.extend(node.address.clone());
        }
        next.nodes = Member::all(topology);
        for node in &next.nodes {
            next.removed.remove(&node.name);
            for address in node.addresses() {
                next.former_addresses.remove(address);
            }
        }
        let dcs = topology.dcs().iter().map(|dc| dc.name.clone()).collect();
        Self { cluster_id, epoch, dcs, ..next }
    }
}

/// Sets the datacenter of a profile, and keeps the rest of its text. Returns whether it changed.
pub(super) fn set_profile_dc(path: &Path, dc: &Name) -> Result<bool, Error> {
    let (mut text, located) = Located::read(path)?;
    let value = Value::from(dc.as_str()).to_string();
    match located.dc {
        Some(old) if old.get_ref().as_str() == dc.as_str() => return Ok(false),
        Some(old) => text.replace_range(old.span(), &value),
        None => text = format!("{}\ndc = {value}\n", text.trim_end()),
    }
    files::write(path, text, PUBLIC).map(|()| true)
}

/// A topology file with `nodes`, and the other settings of the topology file `base`.
pub(super) fn topology_file(mut base: Table, nodes: &[Member]) -> String {
    let entry = |key: &str, value: &str| (key.to_owned(), Value::from(value));
    let node = |node: &Member| {
        let mut table = Table::from_iter([
            entry("id", node.name.as_str()),
            entry("dc", node.dc.as_str()),
            entry("rack", node.rack.as_str()),
            entry("address", &node.address),
        ]);
        table.extend(node.local_address.iter().map(|local| entry("local_address", local)));
        // A file cannot have a capacity of 0.
        if ![0, DEFAULT_CAPACITY].contains(&node.capacity) {
            let share = f64::from(node.capacity) / f64::from(DEFAULT_CAPACITY);
            table.insert("capacity".to_owned(), share.into());
        }
        table
    };
    let dc = |name: &Name| {
        let size = nodes.iter().filter(|node| node.dc == *name).count();
        let fits = |dc: &&Value| {
            let factor = dc.get("replication_factor").and_then(Value::as_integer);
            dc.get("name").and_then(Value::as_str) == Some(name.as_str())
                && factor <= i64::try_from(size).ok()
        };
        let kept = base.get("dc").and_then(Value::as_array).and_then(|dcs| dcs.iter().find(fits));
        kept.cloned().unwrap_or_else(|| Table::from_iter([entry("name", name.as_str())]).into())
    };
    let names = BTreeSet::from_iter(nodes.iter().map(|node| &node.dc));
    let dcs: Vec<_> = names.into_iter().map(dc).collect();
    // Emulated links may name datacenters that are gone.
    base.remove("link");
    base.insert("dc".to_owned(), dcs.into());
    base.insert("node".to_owned(), nodes.iter().map(node).collect::<Vec<_>>().into());
    base.to_string()
}

fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']', '.'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_with_another_id_removes_no_seed() {
        let topology = |address: &str| {
            let node = format!("{{ id = 'a', dc = 'eu', rack = 'a', address = '{address}' }}");
            let file = format!("cluster = 'c'\ndc = [{{ name = 'eu' }}]\nnode = [{node}]");
            atoll_protocol::topology::TopologyFile::read(&file).unwrap()
        };
        let saved = Members::default().updated(&topology("old:1"), Some("1".to_owned()));
        let seeds = |id: &str| {
            saved.updated(&topology("new:1"), Some(id.to_owned())).merge_seeds(&saved.seeds())
        };
        assert_eq!(seeds("1"), ["new:1"]);
        assert_eq!(seeds("2"), ["old:1", "new:1"]);
    }

    #[test]
    fn seeds_cover_datacenters_and_racks_and_keep_aliases() {
        let places = [("eu", "a"), ("eu", "a"), ("eu", "b"), ("eu", "c"), ("us", "a")];
        let node = |(number, (dc, rack))| Member {
            name: Name::new(&format!("n{number}")).unwrap(),
            dc: Name::new(dc).unwrap(),
            rack: Name::new(rack).unwrap(),
            address: format!("n{number}:1"),
            local_address: None,
            capacity: DEFAULT_CAPACITY,
        };
        let mut members = Members::planned(places.into_iter().enumerate().map(node).collect());
        members.former_addresses.insert("gone:1".to_owned());
        let seeds = members.merge_seeds(&["gone:1", "alias:1", "n0:1"].map(str::to_owned));
        assert_eq!(seeds, ["alias:1", "n0:1", "n2:1", "n3:1", "n4:1"]);

        for node in &mut members.nodes {
            node.local_address = Some(format!("lan-{}", node.address));
        }
        let seeds = members.merge_seeds(&["lan-n0:1".to_owned()]);
        assert_eq!(seeds, ["lan-n0:1", "lan-n2:1", "lan-n3:1", "n4:1"]);
    }
}
