//! Decides which nodes get a folder, and whether they found the cluster or join it.

use std::path::Path;

use atoll_node::server::config::ConfigFile;
use atoll_protocol::ids::Name;

use super::Record;
use super::node::NewNode;
use super::options::{NodeOptions, Ports};
use super::topology::Source;
use crate::cli::exit::Error;
use crate::cli::layout::{self, CONFIG, RECORD};
use crate::cli::members::{Member, Members};
use crate::cli::output::Console;

pub(super) struct Plan {
    /// The topology of the first run, as long as the cluster has exactly those nodes.
    founding: Option<Source>,
    /// The members and all nodes that are about to join.
    joining: Source,
    /// The folders of earlier runs, except those of removed nodes.
    existing: Vec<ConfigFile>,
    new: Vec<Member>,
}

impl Plan {
    /// Plans the missing folders of `wanted`. A removed node returns only if it is also `named` by `--node`.
    pub(super) fn new(
        out: &Path,
        record: &Record,
        cluster: &Members,
        wanted: &Source,
        named: &[Member],
        console: &mut Console,
    ) -> Result<Self, Error> {
        let first = Source::parse(record.topology.clone(), &out.join(RECORD))?;
        let members = if cluster.epoch.is_some() { &cluster.nodes } else { &first.members };
        let existing = read_folders(out, cluster)?;
        let mut known = with_pending(members, &existing)?;
        let mut new = Vec::new();
        for node in &wanted.members {
            let name = &node.name;
            let is_named = named.contains(node);
            if let Some(old) = known.iter().find(|old| old.name == *name) {
                if is_named {
                    check_same_place(old, node)?;
                } else if old != node {
                    console.talk(format!(
                        "warning: {name} differs from the existing node, which is kept; change a running cluster with `atoll topology`"
                    ));
                }
                if existing.iter().all(|config| config.node.node != *name) {
                    new.push(old.clone());
                }
            } else if cluster.removed.contains(name) && !is_named {
                console.talk(format!(
                    "skipped {name}: it was removed from the cluster; to bring it back, name it with --node"
                ));
            } else {
                check_address(&known, node)?;
                known.push(node.clone());
                new.push(node.clone());
            }
        }
        // A sole node has no other node to join.
        let may_found = first.has_exactly(members) && (!record.adopted || members.len() == 1);
        let joining = first.with_nodes(&known)?;
        Ok(Self { founding: may_found.then_some(first), joining, existing, new })
    }

    /// Whether the folders of `wanted` start a cluster by themselves.
    pub(super) fn founds(&self, wanted: &Source) -> bool {
        let is_wanted = |name: &Name| wanted.members.iter().any(|node| node.name == *name);
        self.founding.as_ref().is_some_and(|first| {
            first.members.len() == wanted.members.len()
                && first.members.iter().all(|node| is_wanted(&node.name))
        }) && !self.existing.iter().any(|config| config.node.join && is_wanted(&config.node.node))
    }

    /// Assigns ports to the new nodes, and checks that their folders can be written.
    pub(super) fn nodes(
        &self,
        out: &Path,
        options: &NodeOptions,
    ) -> Result<Vec<NewNode<'_>>, Error> {
        let mut ports = Ports::default();
        for config in &self.existing {
            for node in self.joining.members.iter().filter(|node| node.name == config.node.node) {
                ports.reserve(node.local_host(), config);
            }
        }
        let mut nodes = Vec::new();
        for member in &self.new {
            let founding = self.founding.as_ref().filter(|first| first.members.contains(member));
            let node = NewNode {
                member,
                source: founding.unwrap_or(&self.joining),
                joins: founding.is_none(),
                ports: ports.assign(member.local_host(), options)?,
            };
            node.check_folder(out)?;
            nodes.push(node);
        }
        Ok(nodes)
    }
}

fn read_folders(out: &Path, cluster: &Members) -> Result<Vec<ConfigFile>, Error> {
    let mut configs = Vec::new();
    for folder in layout::node_dirs(out)? {
        configs.push(ConfigFile::load(&folder.join(CONFIG)).map_err(Error::Config)?);
    }
    configs.retain(|config| !cluster.removed.contains(&config.node.node));
    Ok(configs)
}

/// `members`, and the nodes that have a folder and could still be added.
fn with_pending(members: &[Member], folders: &[ConfigFile]) -> Result<Vec<Member>, Error> {
    let mut known = members.to_vec();
    for ConfigFile { node: config, .. } in folders {
        if known.iter().all(|node| node.name != config.node) {
            let mut own = Source::load(&config.topology)?.members;
            own.retain(|node| node.name == config.node && check_address(&known, node).is_ok());
            known.extend(own);
        }
    }
    Ok(known)
}

fn check_same_place(old: &Member, new: &Member) -> Result<(), Error> {
    let Member { name, dc, rack, address, .. } = old;
    if (dc, rack, address) == (&new.dc, &new.rack, &new.address) {
        return Ok(());
    }
    Err(Error::usage(
        format!("node {name} already exists as {dc}/{rack}/{name}={address}"),
        "change a running cluster with `atoll topology`; if it is lost or has never started, add --rebuild",
    ))
}

fn check_address(known: &[Member], new: &Member) -> Result<(), Error> {
    let Some(other) = known.iter().find(|other| other.address == new.address) else {
        return Ok(());
    };
    Err(Error::usage(
        format!("{} is the address of node {}", new.address, other.name),
        "remove that node from the cluster first, or delete its folder if it was never added; if the cluster is lost, add --rebuild",
    ))
}
