//! The topology that `atoll init` is given, as a file or as options.

use std::path::{Path, PathBuf};

use atoll_admin::plan::syntax::parse_addition;
use atoll_node::server::node::StartError;
use atoll_protocol::ids::Name;
use atoll_protocol::topology::{Topology, TopologyFile};
use clap::Args;
use toml::Table;

use crate::cli::exit::Error;
use crate::cli::layout::TOPOLOGY;
use crate::cli::members::{DEFAULT_CAPACITY, Member, Members, topology_file};

#[derive(Debug, Args)]
pub(super) struct TopologyArgs {
    /// Topology file with the cluster's name, datacenters and nodes
    #[arg(long, value_name = "FILE", required_unless_present_any = ["node", "adopt", "rebuild"], conflicts_with_all = ["node", "cluster", "partitions"])]
    pub(super) topology: Option<PathBuf>,
    /// Name of a new cluster, with --node
    #[arg(long, value_name = "NAME")]
    pub(super) cluster: Option<Name>,
    /// A node, such as eu/a/eu-1=10.0.0.1; repeat for each. The port defaults to 7400
    #[arg(long, value_name = "DC/RACK/NAME=HOST[:PORT]", value_parser = parse_node)]
    pub(super) node: Vec<Member>,
    /// Number of partitions, a power of two that cannot be changed later [default: 1024]
    #[arg(long, value_name = "N")]
    partitions: Option<u32>,
}

/// A valid topology and its text.
#[derive(Clone)]
pub(super) struct Source {
    pub(super) text: String,
    pub(super) topology: Topology,
    pub(super) members: Vec<Member>,
}

impl TopologyArgs {
    /// Reads the file, or combines the `--node` options with the settings of the `first` run.
    pub(super) fn read(&self, first: Option<&Source>) -> Result<Source, Error> {
        if let Some(path) = &self.topology {
            return Source::load(path);
        }
        if first.is_none() && self.cluster.is_none() {
            return Err(Error::usage(
                "a new cluster needs a name",
                "add --cluster NAME; to recover the directory of a running cluster, use --adopt",
            ));
        }
        Source::parse(topology_file(self.settings(first), &self.node), Path::new("from --node"))
    }

    /// The topology of a rebuilt cluster: the given one, or else that of the `saved` members.
    pub(super) fn read_for_rebuild(
        &self,
        first: &Source,
        saved: &Members,
    ) -> Result<Source, Error> {
        if let Some(path) = &self.topology {
            return Source::load(path)?.closed_by_default();
        }
        // `--node` cannot express a weight or a local address.
        let complete = |node: &Member| match saved.get(&node.name) {
            Some(old) => Member {
                capacity: old.capacity,
                local_address: old.local_address.clone().filter(|_| old.address == node.address),
                ..node.clone()
            },
            None => node.clone(),
        };
        let (nodes, origin) = match self.node.as_slice() {
            [] => (saved.nodes.clone(), "of the saved members (--node names others)"),
            named => (named.iter().map(complete).collect(), "from --node"),
        };
        let settings = self.settings(Some(first));
        if first.has_exactly(&nodes) && settings == first.table() {
            return Ok(first.clone());
        }
        Source::parse(topology_file(settings, &nodes), Path::new(origin))
    }

    fn settings(&self, first: Option<&Source>) -> Table {
        let mut file: Table = first.map(Source::table).unwrap_or_default();
        file.extend(self.cluster.iter().map(|name| ("cluster".to_owned(), name.as_str().into())));
        file.extend(self.partitions.map(|count| ("partitions".to_owned(), count.into())));
        file
    }
}

impl Source {
    pub(super) fn load(path: &Path) -> Result<Self, Error> {
        let text =
            atoll_quic::read_config_file(path).map_err(|error| StartError::TopologyUnreadable {
                path: path.display().to_string(),
                detail: error.to_string(),
            })?;
        Self::parse(text, path)
    }

    /// Adds `default_access = "closed"`, unless the topology has that setting.
    pub(super) fn closed_by_default(self) -> Result<Self, Error> {
        if self.text.parse::<Table>().is_ok_and(|file| file.contains_key("default_access")) {
            return Ok(self);
        }
        let text = self.text.trim_start_matches('\u{feff}');
        Self::parse(format!("default_access = \"closed\"\n{text}"), Path::new(TOPOLOGY))
    }

    pub(super) fn parse(text: String, origin: &Path) -> Result<Self, Error> {
        let topology: Topology = TopologyFile::read(&text).map_err(|problems| {
            StartError::Topology { path: origin.display().to_string(), problems }
        })?;
        Ok(Self { text, members: Member::all(&topology), topology })
    }

    /// The same settings with other nodes.
    pub(super) fn with_nodes(&self, nodes: &[Member]) -> Result<Self, Error> {
        Self::parse(topology_file(self.table(), nodes), Path::new("with the new nodes"))
    }

    /// Whether it has `nodes` and no others, in any order.
    pub(super) fn has_exactly(&self, nodes: &[Member]) -> bool {
        nodes.len() == self.members.len() && self.members.iter().all(|node| nodes.contains(node))
    }

    fn table(&self) -> Table {
        self.text.parse().expect("a topology is valid TOML")
    }
}

fn parse_node(text: &str) -> Result<Member, String> {
    parse_addition(text).map(|(place, address)| Member {
        name: place.node,
        dc: place.dc,
        rack: place.rack,
        address,
        local_address: None,
        capacity: DEFAULT_CAPACITY,
    })
}
