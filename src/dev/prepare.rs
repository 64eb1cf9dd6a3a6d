//! Makes the folder of a local cluster: topology with addresses, certificates, one configuration per node.
//!
//! 1. Take the lock, so that one supervisor at a time works here.
//! 2. Choose the topology: the folder's own, the file that was asked for, or the built-in one; fill in addresses.
//! 3. Make what is missing: the CA, a certificate per node, one of a client, one of an admin, the configurations.
//!
//! Everything is made once and then kept: a second `atoll dev` continues with the data of the first, and what the user changed
//! in a configuration stays.
//!
//! Invariants
//! - No key and no configuration is ever overwritten.
//! - The topology file is written before the first certificate, so that addresses are chosen once.

use std::fs::{File, TryLockError};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use atoll_node::control::pki::issue::{self, Validity};
use atoll_node::server::config::{
    RawConfig, RawHandoff, RawListen, RawNode, RawRepair, RawScale, RawStorage, RawTelemetry,
    RawTls,
};
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::{Addresses, DefaultAccess, Node, Topology, TopologyFile};

use super::layout::{
    ADMIN, CLIENT, Layout, RESERVED_NAMES, make_private_directory, write_atomically,
};
use super::{DevError, addresses};

/// The topology unless the user names one.
const TOPOLOGY_DEFAULT: &str = include_str!("../../topology/three-dcs.toml");

/// What [`TOPOLOGY_DEFAULT`] is called in messages.
const TOPOLOGY_DEFAULT_NAME: &str = "(built-in three-dcs.toml)";

/// Memtables of a node beside eight others on one machine, in bytes: nine times five of 8 MiB are 360 MiB at most.
const MEMTABLE_BYTES_MAX: u64 = 8 * 1_024 * 1_024;

/// Cache of a node beside eight others on one machine, in bytes: nine of 32 MiB are 288 MiB.
const CACHE_BYTES: u64 = 32 * 1_024 * 1_024;

/// A folder that is ready to run nodes from.
#[derive(Debug)]
pub(super) struct Prepared {
    pub(super) layout: Layout,
    pub(super) topology: Topology,
    /// In the order of the topology.
    pub(super) nodes: Vec<PlannedNode>,
    /// Held as long as the supervisor lives.
    pub(super) lock: File,
}

/// A node as the supervisor runs it.
#[derive(Clone, Debug)]
pub(super) struct PlannedNode {
    pub(super) name: Name,
    pub(super) dc: Name,
    pub(super) rack: Name,
    pub(super) address: SocketAddr,
    pub(super) config: PathBuf,
    pub(super) data_dir: PathBuf,
    pub(super) log: PathBuf,
}

/// Makes or completes the folder `dir` for a cluster of `topology`.
///
/// Blocks on disk; `now` is the beginning of new certificates, `chance` chooses ports.
///
/// # Errors
/// [`DevError`]; what was made until then stays and is used the next time.
pub(super) fn prepare(
    dir: &Path,
    topology: Option<&Path>,
    now: WallTime,
    chance: u64,
) -> Result<Prepared, DevError> {
    let layout = Layout::create(dir)?;
    let lock = lock(&layout)?;
    let topology = settle_topology(&layout, topology, chance)?;
    let nodes = complete(&layout, &topology, now, FirstStart::Found)?;
    Ok(Prepared { layout, topology, nodes, lock })
}

/// What a node that has no configuration yet does at its first start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FirstStart {
    /// It founds the cluster with the others.
    Found,
    /// It joins the cluster that runs.
    Join,
}

/// Makes the certificates and configurations that are missing; the nodes in the order of the topology.
///
/// # Errors
/// [`DevError`].
pub(super) fn complete(
    layout: &Layout,
    topology: &Topology,
    now: WallTime,
    first: FirstStart,
) -> Result<Vec<PlannedNode>, DevError> {
    make_certificates(layout, topology, now)?;
    let nodes = planned(layout, topology);
    assert_eq!(nodes.len(), topology.nodes().len(), "every node has an address by now");
    for node in &nodes {
        make_private_directory(&layout.node(&node.name))?;
        make_config(node, first, nodes.len())?;
    }
    Ok(nodes)
}

/// The nodes of `topology` that have an address, in its order.
pub(super) fn planned(layout: &Layout, topology: &Topology) -> Vec<PlannedNode> {
    let plan = |node: &Node| {
        let folder = layout.node(&node.name);
        Some(PlannedNode {
            name: node.name.clone(),
            dc: topology.dc(node.dc)?.name.clone(),
            rack: node.rack.clone(),
            address: node.address.as_deref()?.parse().ok()?,
            config: folder.join("atoll.toml"),
            data_dir: folder.join("data"),
            log: layout.node_log(&node.name),
        })
    };
    topology.nodes().iter().filter_map(plan).collect()
}

/// The topology of a folder that was prepared before; `None` if it was not.
///
/// # Errors
/// [`DevError::Io`], [`DevError::Topology`].
pub(super) fn remembered_topology(layout: &Layout) -> Result<Option<Topology>, DevError> {
    let path = layout.topology();
    let Some(file) = remembered(&path)? else {
        return Ok(None);
    };
    let checked = file.check(Addresses::Required);
    checked.map(Some).map_err(|problems| DevError::Topology { path, problems })
}

/// Takes the folder for this process; the file holds it.
///
/// # Errors
/// [`DevError::AlreadyRunning`], [`DevError::Io`].
pub(super) fn lock(layout: &Layout) -> Result<File, DevError> {
    let path = layout.lock();
    let file = File::create(&path).map_err(DevError::io("create", &path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            Err(DevError::AlreadyRunning { dir: layout.root().to_path_buf() })
        }
        Err(TryLockError::Error(error)) => Err(DevError::io("lock", &path)(error)),
    }
}

/// Chooses the topology and writes it down with an address for every node.
fn settle_topology(
    layout: &Layout,
    asked: Option<&Path>,
    chance: u64,
) -> Result<Topology, DevError> {
    let own = layout.topology();
    let (remembered, first) = (remembered(&own)?, remembered(&layout.first_topology())?);
    let is_known = |asked: &TopologyFile| {
        remembered.iter().chain(&first).any(|remembered| is_same(remembered, asked))
    };
    let asked = match asked {
        Some(path) => {
            let text = atoll_quic::read_config_file(path).map_err(DevError::io("read", path))?;
            Some((path.to_path_buf(), parse(path, &text)?))
        }
        None => None,
    };
    let (path, mut file) = match (&remembered, asked) {
        (Some(remembered), None) => (own.clone(), remembered.clone()),
        (Some(remembered), Some((_, asked))) if is_known(&asked) => {
            (own.clone(), remembered.clone())
        }
        (Some(_), Some((file, _))) => {
            let dir = layout.root().to_path_buf();
            return Err(DevError::OtherTopology { dir, file });
        }
        (None, Some(asked)) => asked,
        (None, None) => {
            let name = PathBuf::from(TOPOLOGY_DEFAULT_NAME);
            let file = parse(&name, TOPOLOGY_DEFAULT)?;
            (name, file)
        }
    };
    let problems = |problems| DevError::Topology { path: path.clone(), problems };
    file.check(Addresses::Optional).map_err(problems)?;
    if let Some(node) = file.node.iter().find(|node| RESERVED_NAMES.contains(&node.id.as_str())) {
        return Err(DevError::ReservedName { node: node.id.clone() });
    }
    addresses::assign(&mut file, chance)?;
    let topology = file.check(Addresses::Required).map_err(problems)?;
    write_topology(&own, &file)?;
    Ok(topology)
}

pub(super) fn remembered(path: &Path) -> Result<Option<TopologyFile>, DevError> {
    match atoll_quic::read_config_file(path) {
        Ok(text) => parse(path, &text).map(Some),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(DevError::io("read", path)(error)),
    }
}

fn parse(path: &Path, text: &str) -> Result<TopologyFile, DevError> {
    let file = TopologyFile::parse(text)
        .map_err(|problems| DevError::Topology { path: path.to_path_buf(), problems })?;
    let unsupported = |key| Err(DevError::UnsupportedKey { path: path.to_path_buf(), key });
    if file.default_access == Some(DefaultAccess::Closed) {
        return unsupported("default_access");
    }
    if file.node.iter().any(|node| node.local_address.is_some()) {
        return unsupported("local_address");
    }
    Ok(file)
}

/// True if `remembered` is `asked` with addresses filled in.
pub(super) fn is_same(remembered: &TopologyFile, asked: &TopologyFile) -> bool {
    let mut stripped = remembered.clone();
    for (ours, theirs) in stripped.node.iter_mut().zip(&asked.node) {
        if theirs.address.is_none() {
            ours.address = None;
        }
    }
    stripped == *asked
}

pub(super) fn write_topology(path: &Path, file: &TopologyFile) -> Result<(), DevError> {
    let text = file.to_toml().map_err(|error| {
        let detail = std::io::Error::other(error.to_string());
        DevError::io("write", path)(detail)
    })?;
    write_atomically(path, text.as_bytes())
}

/// Makes the CA and the certificates that are missing.
fn make_certificates(layout: &Layout, topology: &Topology, now: WallTime) -> Result<(), DevError> {
    let dir = layout.certificates();
    let cluster = topology.cluster();
    if !layout.ca().exists() {
        issue::create_ca(&dir, cluster, Validity::of_ca(now))?;
    }
    let mut roles = Vec::new();
    for node in topology.nodes() {
        let Some(dc) = topology.dc(node.dc) else {
            continue;
        };
        let (dc, rack) = (dc.name.clone(), node.rack.clone());
        let role = Role::Node { dc, rack, node: node.name.clone() };
        roles.push((node.name.to_string(), role));
    }
    for name in [CLIENT, ADMIN].map(Name::new).into_iter().flatten() {
        let role = match name.as_str() {
            ADMIN => Role::Admin { name: name.clone() },
            _ => Role::Client { name: name.clone() },
        };
        roles.push((name.to_string(), role));
    }
    for (name, role) in roles {
        let (certificate, _) = layout.credentials(&name);
        if !certificate.exists() {
            let cluster = cluster.clone();
            issue::issue(&dir, &dir, &Identity { cluster, role }, Validity::of_leaf(now))?;
        }
    }
    Ok(())
}

/// Writes a node's configuration unless it is there. Its paths are relative, so that the folder can be moved.
fn make_config(node: &PlannedNode, first: FirstStart, nodes: usize) -> Result<(), DevError> {
    if node.config.exists() {
        return Ok(());
    }
    let certificates = Path::new("../../certs");
    let raw = RawConfig {
        node: RawNode {
            id: node.name.to_string(),
            dc: node.dc.to_string(),
            rack: node.rack.to_string(),
            data_dir: PathBuf::from("data"),
            topology: PathBuf::from("../../topology.toml"),
            join: first == FirstStart::Join,
        },
        listen: RawListen { quic: node.address.to_string(), admin: None },
        tls: RawTls {
            ca: certificates.join("ca.crt"),
            certificate: certificates.join(format!("{}.crt", node.name)),
            key: certificates.join(format!("{}.key", node.name)),
        },
        storage: RawStorage {
            // A single node has the machine to itself.
            memtable_bytes_max: (nodes > 1).then_some(MEMTABLE_BYTES_MAX),
            cache_bytes: (nodes > 1).then_some(CACHE_BYTES),
            ..RawStorage::default()
        },
        handoff: RawHandoff::default(),
        repair: RawRepair::default(),
        telemetry: RawTelemetry::default(),
        scale: RawScale::default(),
        gateway: None,
        network: None,
    };
    let text = toml::to_string(&raw).map_err(|error| {
        let detail = std::io::Error::other(error.to_string());
        DevError::io("write", &node.config)(detail)
    })?;
    write_atomically(&node.config, text.as_bytes())
}
