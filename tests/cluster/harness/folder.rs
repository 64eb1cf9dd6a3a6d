//! The files of a cluster: made with the library, as `atoll cert` and an operator would.
//!
//! ```text
//! topology.toml                node addresses on the loopback interface
//! certs/ca.*, certs/ID.*       one per node; client, admin
//! ID.toml, ID/, ID.log         configuration, data directory and log of each node
//! client.toml                  the profile
//! ```

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use atoll_client::{AdminFiles, ProfileFile};
use atoll_node::control::pki::issue::{self, IssuedPaths, Validity};
use atoll_node::server::config::{
    RawConfig, RawHandoff, RawListen, RawNode, RawRepair, RawScale, RawStorage, RawTelemetry,
    RawTls,
};
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::Name;
use tempfile::TempDir;

use super::{Cli, Outcome, free_address, name, now};

/// Name of every cluster that a test founds.
pub(crate) const CLUSTER: &str = "reef";

/// Time that a request may take: a second is much, but this machine may be busy with something else.
pub(super) const DEADLINE: Duration = Duration::from_secs(10);

/// The line of the topology file by which the tests' clients need no grants.
const OPEN: &str = "default_access = \"open\"\n";

/// A node as it is planned.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) id: String,
    pub(crate) dc: String,
    pub(crate) rack: String,
    pub(crate) address: SocketAddr,
}

/// The files of one cluster, in a folder of their own.
#[derive(Debug)]
pub(crate) struct Folder {
    root: TempDir,
    pub(crate) name: Name,
    pub(crate) members: Vec<Member>,
}

impl Folder {
    /// Makes everything for `count` nodes in each datacenter; nodes are called `DC-0`, `DC-1` and so on.
    pub(crate) fn create(dcs: &[(&str, usize)]) -> Self {
        Self::create_varied(dcs, |_| {})
    }

    /// The same with a variation of every node's configuration.
    pub(crate) fn create_varied(dcs: &[(&str, usize)], change: impl Fn(&mut RawConfig)) -> Self {
        let mut members = Vec::new();
        for (dc, count) in dcs {
            members.extend((0..*count).map(|index| Member {
                id: format!("{dc}-{index}"),
                dc: (*dc).to_owned(),
                rack: format!("r{index}"),
                address: free_address(),
            }));
        }
        Self::create_in(TempDir::new().unwrap(), name(CLUSTER), members, change)
    }

    /// Makes everything for these `members` in `root`, which may already have their data directories.
    pub(super) fn create_in(
        root: TempDir,
        cluster: Name,
        members: Vec<Member>,
        change: impl Fn(&mut RawConfig),
    ) -> Self {
        let folder = Self { root, name: cluster, members };
        fs::write(folder.topology(), folder.topology_text()).unwrap();
        issue::create_ca(&folder.certificates(), &folder.name, Validity::of_ca(now())).unwrap();
        for member in &folder.members {
            let (dc, rack, node) = (name(&member.dc), name(&member.rack), name(&member.id));
            folder.issue(Role::Node { dc, rack, node });
            let path = folder.config(&member.id);
            let mut raw = folder.raw_config(member);
            change(&mut raw);
            fs::write(path, toml::to_string(&raw).unwrap()).unwrap();
        }
        folder.issue(Role::Client { name: name("client") });
        folder.issue(Role::Admin { name: name("admin") });
        fs::write(folder.path("client.toml"), folder.profile().to_toml()).unwrap();
        folder
    }

    /// A file in it.
    pub(crate) fn path(&self, file: &str) -> PathBuf {
        self.root.path().join(file)
    }

    /// Writes a file into it.
    pub(crate) fn write(&self, file: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.path(file);
        fs::write(&path, content).unwrap();
        path
    }

    pub(crate) fn topology(&self) -> PathBuf {
        self.path("topology.toml")
    }

    /// Removes `default_access` from the topology file, which is then like those of the chart and Terraform.
    pub(crate) fn omit_default_access(&self) {
        let text = fs::read_to_string(self.topology()).unwrap();
        fs::write(self.topology(), text.replace(OPEN, "")).unwrap();
    }

    pub(crate) fn certificates(&self) -> PathBuf {
        self.path("certs")
    }

    /// The configuration of a node.
    pub(crate) fn config(&self, id: &str) -> PathBuf {
        self.path(&format!("{id}.toml"))
    }

    /// What a node says.
    pub(crate) fn log(&self, id: &str) -> PathBuf {
        self.path(&format!("{id}.log"))
    }

    /// Writes a variation of a node's configuration and returns its path.
    pub(crate) fn vary_config(&self, id: &str, change: impl FnOnce(&mut RawConfig)) -> PathBuf {
        let member = self.members.iter().find(|member| member.id == id).unwrap();
        let mut raw = self.raw_config(member);
        change(&mut raw);
        self.write("varied.toml", toml::to_string(&raw).unwrap())
    }

    /// Issues a certificate with the cluster's CA.
    pub(crate) fn issue(&self, role: Role) -> IssuedPaths {
        let identity = Identity { cluster: self.name.clone(), role };
        let certs = self.certificates();
        issue::issue(&certs, &certs, &identity, Validity::of_leaf(now())).unwrap()
    }

    /// Replaces a certificate and its key by new ones.
    pub(crate) fn renew(&self, role: Role) -> IssuedPaths {
        let (Role::Node { node: holder, .. }
        | Role::Client { name: holder }
        | Role::Admin { name: holder }) = &role;
        for ending in ["crt", "key"] {
            fs::remove_file(self.certificates().join(format!("{holder}.{ending}"))).unwrap();
        }
        self.issue(role)
    }

    /// How clients reach the cluster.
    pub(crate) fn profile(&self) -> ProfileFile {
        let certs = self.certificates();
        ProfileFile {
            cluster: self.name.clone(),
            seeds: self.members.iter().map(|member| member.address.to_string()).collect(),
            dc: self.members.first().map(|member| name(&member.dc)),
            ca: certs.join("ca.crt"),
            certificate: certs.join("client.crt"),
            key: certs.join("client.key"),
            admin: Some(AdminFiles {
                certificate: certs.join("admin.crt"),
                key: certs.join("admin.key"),
            }),
            level: None,
            deadline: Some(DEADLINE),
        }
    }

    /// The binary with the cluster's profile.
    pub(crate) fn cli(&self) -> Cli {
        Cli::new(self.root.path()).with_profile(self.path("client.toml"))
    }

    /// The binary with a variation of the cluster's profile.
    pub(crate) fn cli_with(&self, change: impl FnOnce(&mut ProfileFile)) -> Cli {
        let mut profile = self.profile();
        change(&mut profile);
        let path = self.write("varied-client.toml", profile.to_toml());
        Cli::new(self.root.path()).with_profile(path)
    }

    /// Runs a node that is expected not to start.
    pub(crate) async fn refused(&self, config: &Path) -> Outcome {
        self.cli().run(&["node".as_ref(), "--config".as_ref(), config.as_os_str()]).await
    }

    fn raw_config(&self, member: &Member) -> RawConfig {
        let certificates = PathBuf::from("certs");
        RawConfig {
            node: RawNode {
                id: member.id.clone(),
                dc: member.dc.clone(),
                rack: member.rack.clone(),
                data_dir: PathBuf::from(&member.id),
                topology: PathBuf::from("topology.toml"),
                join: false,
            },
            listen: RawListen { quic: member.address.to_string(), admin: None },
            tls: RawTls {
                ca: certificates.join("ca.crt"),
                certificate: certificates.join(format!("{}.crt", member.id)),
                key: certificates.join(format!("{}.key", member.id)),
            },
            storage: RawStorage::default(),
            handoff: RawHandoff::default(),
            repair: RawRepair::default(),
            telemetry: RawTelemetry::default(),
            scale: RawScale::default(),
            gateway: None,
            network: None,
        }
    }

    fn topology_text(&self) -> String {
        let mut text = format!("cluster = \"{}\"\npartitions = 16\n{OPEN}", self.name);
        let mut dcs: Vec<&str> = self.members.iter().map(|member| member.dc.as_str()).collect();
        dcs.dedup();
        for dc in dcs {
            text += &format!("[[dc]]\nname = \"{dc}\"\n");
        }
        for Member { id, dc, rack, address } in &self.members {
            text += &format!(
                "[[node]]\nid = \"{id}\"\ndc = \"{dc}\"\nrack = \"{rack}\"\naddress = \"{address}\"\n"
            );
        }
        text
    }
}
