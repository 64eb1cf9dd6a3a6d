//! Nodes that join the local cluster that runs, and leave it: their places in its folder.
//!
//! 1. [`add`] chooses a place, gives the node an address, a certificate and a configuration, and has the supervisor start it.
//! 2. Its caller has the cluster take it in ([`NewNode::addition`]).
//! 3. [`forget`] removes all of that, once the cluster has let the node go.
//!
//! Invariant: a node stands in the folder's topology before it is started, so that the next `atoll dev` starts it, too.

use std::fs::{self, File};
use std::path::Path;

use atoll_client::admin::TopologyEdit;
use atoll_node::runtime::env::RealEnv;
use atoll_protocol::ids::Name;
use atoll_protocol::topology::{Addresses, DcEntry, NodeEntry, Topology, TopologyFile};

use super::layout::{Layout, write_atomically};
use super::life::Verb;
use super::prepare::{FirstStart, complete, remembered, remembered_topology, write_topology};
use super::{DevError, addresses, control};

/// Where a new node stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewNode {
    /// Its name.
    pub name: Name,
    /// Its datacenter.
    pub dc: Name,
    /// Its rack.
    pub rack: Name,
    /// Where it listens.
    pub address: String,
}

impl NewNode {
    /// Has the cluster take it in as an ordinary node.
    pub fn addition(self) -> TopologyEdit {
        let Self { name: node, dc, rack, address } = self;
        TopologyEdit::Add { node, dc, rack, address, capacity: 100 }
    }
}

/// As [`add_to`], but chooses the place by the folder alone.
///
/// # Errors
/// As [`add_to`].
pub async fn add(dir: &Path, wanted: Option<&Name>) -> Result<NewNode, DevError> {
    let topology = remembered_topology(&Layout::at(dir))?;
    add_to(dir, wanted, &topology.ok_or_else(|| DevError::NotRunning { dir: dir.to_path_buf() })?)
        .await
}

/// Starts a node that joins the cluster that runs in `dir` with `topology`: `wanted`, or the next name of the smallest datacenter. A
/// node that has a place keeps it. Returns as soon as it has a process.
///
/// # Errors
/// [`DevError::NotRunning`] if no cluster runs in `dir`; [`DevError`] if the node's files cannot be made.
pub async fn add_to(
    dir: &Path,
    wanted: Option<&Name>,
    topology: &Topology,
) -> Result<NewNode, DevError> {
    let (layout, env) = (Layout::at(dir), RealEnv::create());
    let file = remembered(&layout.topology())?;
    let file = file.ok_or_else(|| DevError::NotRunning { dir: dir.to_path_buf() })?;
    let is_wanted = |node: &&NodeEntry| wanted.is_some_and(|name| name.as_str() == node.id);
    let present = file.node.iter().find(is_wanted).cloned();
    let node = make(dir, present.unwrap_or_else(|| place(topology, &file, wanted)))?;
    control::steer(&env, &layout, Verb::Start, node.name.as_str()).await?;
    Ok(node)
}

/// Makes what `wanted` needs in the folder `dir`, unless it has a place there.
///
/// # Errors
/// As [`add_to`].
pub(super) fn make(dir: &Path, wanted: NodeEntry) -> Result<NewNode, DevError> {
    let (layout, env) = (Layout::at(dir), RealEnv::create());
    let _alone = lock_changes(&layout)?;
    let path = layout.topology();
    let not_running = || DevError::NotRunning { dir: dir.to_path_buf() };
    let mut file = remembered(&path)?.ok_or_else(not_running)?;
    let name = wanted.id.clone();
    if file.node.iter().all(|node| node.id != name) {
        let address = Some(addresses::free(env.random_u64())?);
        if file.dc.iter().all(|dc| dc.name != wanted.dc) {
            file.dc.push(DcEntry { name: wanted.dc.clone(), replication_factor: None });
        }
        file.node.push(NodeEntry { address, ..wanted });
    }
    let problems = |problems| DevError::Topology { path: path.clone(), problems };
    let topology = file.check(Addresses::Required).map_err(problems)?;
    change_topology(&layout, &file)?;
    let nodes = complete(&layout, &topology, env.wall(), FirstStart::Join)?;
    let node = nodes.into_iter().find(|node| node.name.as_str() == name);
    let node = node.ok_or_else(not_running)?;
    let address = node.address.to_string();
    Ok(NewNode { name: node.name, dc: node.dc, rack: node.rack, address })
}

/// Removes what the folder of `dir` has of a node that has left.
///
/// # Errors
/// [`DevError::Io`].
pub fn forget(dir: &Path, node: &Name) -> Result<(), DevError> {
    let layout = Layout::at(dir);
    let _alone = lock_changes(&layout)?;
    if let Some(mut file) = remembered(&layout.topology())? {
        file.node.retain(|entry| entry.id != node.as_str());
        fit_datacenters(&mut file);
        change_topology(&layout, &file)?;
    }
    let folder = layout.node(node);
    fs::remove_dir_all(&folder).map_err(DevError::io("remove", &folder))
}

/// Keeps `file` valid after a node has left it: no datacenter is empty, or has more replicas than nodes.
fn fit_datacenters(file: &mut TopologyFile) {
    let TopologyFile { dc: dcs, node: nodes, link: links, .. } = file;
    dcs.retain_mut(|dc| {
        let count = i64::try_from(nodes.iter().filter(|node| node.dc == dc.name).count())
            .unwrap_or(i64::MAX);
        dc.replication_factor = dc.replication_factor.map(|factor| factor.min(count));
        count > 0
    });
    links.retain(|link| link.between.iter().all(|name| dcs.iter().any(|dc| dc.name == *name)));
}

/// Waits until no other process changes the nodes of the folder. The file holds the lock.
fn lock_changes(layout: &Layout) -> Result<File, DevError> {
    let path = layout.changes_lock();
    let file = File::create(&path).map_err(DevError::io("create", &path))?;
    file.lock().map_err(DevError::io("lock", &path))?;
    Ok(file)
}

/// Writes the changed topology down, and keeps the one that the cluster began with: `--topology` may go on naming it.
fn change_topology(layout: &Layout, file: &TopologyFile) -> Result<(), DevError> {
    let (path, first) = (layout.topology(), layout.first_topology());
    if !first.exists() {
        let before = fs::read(&path).map_err(DevError::io("read", &path))?;
        write_atomically(&first, &before)?;
    }
    write_topology(&path, file)
}

/// The place of a new node: in the datacenter that its name begins with, else in the smallest that has nodes; and there in the smallest
/// rack. `file` has nodes that were started and not added yet.
fn place(topology: &Topology, file: &TopologyFile, wanted: Option<&Name>) -> NodeEntry {
    let is_removed = |id: &str| {
        Name::new(id).is_ok_and(|name| {
            topology.node_by_name(&name).is_none() && topology.was_removed(&name).is_some()
        })
    };
    let racks_of = |dc: &str| -> Vec<&str> {
        let nodes = file.node.iter().filter(|node| node.dc == dc && !is_removed(&node.id));
        nodes.map(|node| node.rack.as_str()).collect()
    };
    let names = topology.dcs().iter().map(|dc| dc.name.as_str());
    let named = names
        .clone()
        .filter(|dc| wanted.is_some_and(|name| name.as_str().starts_with(dc)))
        .max_by_key(|dc| dc.len());
    let smallest =
        || names.filter(|dc| !racks_of(dc).is_empty()).min_by_key(|dc| racks_of(dc).len());
    let dc = named.or_else(smallest).unwrap_or_default();
    let racks = racks_of(dc);
    let rack = racks
        .iter()
        .min_by_key(|rack| racks.iter().filter(|other| other == rack).count())
        .unwrap_or(&"a");
    let is_free = |id: &String| file.node.iter().all(|node| node.id != *id) && !is_removed(id);
    let next = || (1..).map(|number| format!("{dc}-{number}")).find(is_free).unwrap_or_default();
    let id = wanted.map_or_else(next, Name::to_string);
    NodeEntry {
        id,
        dc: dc.to_owned(),
        rack: (*rack).to_owned(),
        address: None,
        local_address: None,
        capacity: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_node_evens_datacenters_and_racks_out() {
        let text = include_str!("../../topology/two-dcs.toml");
        let mut file = TopologyFile::parse(text).unwrap();
        let founded = file.check(Addresses::Optional).unwrap();
        let topology = founded
            .after_proposal(&[TopologyEdit::AddDc { dc: Name::new("ap").unwrap() }])
            .unwrap();
        let mut places = Vec::new();
        for wanted in [None, None, Some("us-9"), None, Some("extra"), Some("ap-1")] {
            let wanted = wanted.map(|name| Name::new(name).unwrap());
            let node = place(&topology, &file, wanted.as_ref());
            places.push(format!("{}/{}/{}", node.dc, node.rack, node.id));
            file.node.push(node);
        }
        assert_eq!(
            places,
            ["eu/a/eu-4", "us/a/us-4", "us/b/us-9", "eu/b/eu-5", "eu/c/extra", "ap/a/ap-1"]
        );
    }

    #[test]
    fn the_file_stays_valid_while_nodes_leave_it() {
        let mut file = TopologyFile::parse(include_str!("../../topology/three-dcs.toml")).unwrap();
        while file.node.len() > 1 {
            file.node.pop();
            fit_datacenters(&mut file);
            assert_eq!(file.check(Addresses::Optional).unwrap().nodes().len(), file.node.len());
        }
    }
}
