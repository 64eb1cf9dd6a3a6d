//! Writes the folder of one node: its configuration, topology and certificates.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use atoll_node::control::pki::issue::{self, Validity};
use atoll_node::server::config::{Config, RawConfig, installed};
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;

use super::options::{Gateway, NodeOptions, NodePorts};
use super::topology::Source;
use crate::cli::cert::parse_host;
use crate::cli::exit::Error;
use crate::cli::files::{self, PUBLIC};
use crate::cli::layout::{
    self, APPS, CA, CERTS, CONFIG, MEMBERS, PROFILE, RECORD, REMOVED, TOPOLOGY,
};
use crate::cli::members::Member;
use crate::cli::output::Console;

const GATEWAY: &str = "gateway";

/// Names whose folder or certificate would collide with another file.
const RESERVED: [&str; 10] =
    [APPS, CERTS, MEMBERS, PROFILE, RECORD, REMOVED, GATEWAY, "ca", "gateway-ca", "node-ca"];

/// Every gateway certificate is valid for tunnels, and for proxies that verify one DNS name for all their upstream servers.
pub(super) const SHARED_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "atoll-gateway"];

/// Leaves 1 KiB of nginx's default buffer for the other response headers.
const SESSION_BYTES_MAX: usize = 3_000;

/// A node that needs a folder.
pub(super) struct NewNode<'a> {
    pub(super) member: &'a Member,
    pub(super) source: &'a Source,
    pub(super) joins: bool,
    pub(super) ports: NodePorts,
}

impl NewNode<'_> {
    pub(super) fn folder(&self, out: &Path) -> PathBuf {
        out.join(self.member.name.as_str())
    }

    pub(super) fn check_folder(&self, out: &Path) -> Result<(), Error> {
        let name: &Name = &self.member.name;
        let folder: PathBuf = self.folder(out);
        check_name(name)?;
        if let Some(old) = Config::load(&folder.join(CONFIG)).ok().filter(|old| old.node == *name) {
            if !old.data_dir.starts_with(&folder) || files::entries(&old.data_dir)?.is_empty() {
                return Ok(());
            }
            return Err(Error::usage(
                format!("node {name} still has data in {}", old.data_dir.display()),
                "stop the node, move that directory away, and repeat the command",
            ));
        }
        if folder.is_file() || !files::entries(&folder)?.is_empty() {
            return Err(Error::usage(
                format!("{} exists, but has no configuration of node {name}", folder.display()),
                "move it away, and repeat the command",
            ));
        }
        Ok(())
    }

    pub(super) fn write(
        &self,
        out: &Path,
        options: &NodeOptions,
        now: WallTime,
    ) -> Result<(), Error> {
        let Member { name, dc, rack, .. } = self.member.clone();
        let cluster: &Name = self.source.topology.cluster();
        let identity: Identity =
            Identity { cluster: cluster.clone(), role: Role::Node { dc, rack, node: name } };
        let ca_dir: PathBuf = out.join(CERTS);
        let validity: Validity = Validity::of_leaf(now);
        files::create_dir_with(&self.folder(out), |dir| {
            let certs: PathBuf = dir.join(CERTS);
            issue::issue(&ca_dir, &certs, &identity, validity)?;
            if !self.ports.gateways.is_empty() {
                let name: Name = Name::new(GATEWAY).expect("a valid name");
                issue::issue_for_gateway(
                    &ca_dir,
                    &certs,
                    cluster,
                    &name,
                    &self.hosts(options),
                    validity,
                )?;
            }
            layout::copy_trust(&ca_dir.join(CA), &certs)?;
            files::write(&dir.join(TOPOLOGY), &self.source.text, PUBLIC)?;
            files::write(&dir.join(CONFIG), self.config(), PUBLIC)
        })
    }

    /// The QUIC address. A node with a loopback address listens only there.
    pub(super) fn listen(&self) -> SocketAddr {
        let mut address: SocketAddr = installed(&self.source.topology, &self.member.name)
            .and_then(|text| toml::from_str::<RawConfig>(&text).ok()?.listen.quic.parse().ok())
            .expect("every node of a valid topology has an address with a port");
        match self.member.host().parse::<IpAddr>() {
            Ok(ip) if ip.is_loopback() => address.set_ip(ip),
            Err(_) if self.member.host() == "localhost" => {
                address.set_ip(Ipv4Addr::LOCALHOST.into())
            }
            _ => {}
        }
        address
    }

    fn hosts(&self, options: &NodeOptions) -> Vec<String> {
        let mut seen: BTreeSet<&str> = BTreeSet::new();
        [self.member.host(), self.member.local_host(), self.member.name.as_str()]
            .into_iter()
            .chain(options.gateway_hosts.iter().map(String::as_str))
            .chain(SHARED_HOSTS)
            .filter(|host| seen.insert(host))
            .filter_map(|host| parse_host(host).ok())
            .collect()
    }

    fn config(&self) -> String {
        let Member { name, dc, rack, .. } = self.member;
        let cluster: &Name = self.source.topology.cluster();
        let quic: SocketAddr = self.listen();
        let listener =
            |key: &str, port: u16| format!("{key} = \"{}\"\n", SocketAddr::new(quic.ip(), port));
        let join = if self.joins { "join = true\n" } else { "" };
        let admin = self.ports.admin.map(|port| listener("admin", port)).unwrap_or_default();
        let mut text = format!(
            r#"# Node {name} of cluster {cluster}. Paths are relative to this file.

[node]
id = "{name}"
dc = "{dc}"
rack = "{rack}"
data_dir = "data"
topology = "{TOPOLOGY}"
{join}
[listen]
quic = "{quic}"
{admin}
[tls]
ca = "{CERTS}/{CA}"
certificate = "{CERTS}/{name}.crt"
key = "{CERTS}/{name}.key"
"#
        );
        let gateways: String = self
            .ports
            .gateways
            .iter()
            .map(|&Gateway { protocol, port }| listener(protocol.name(), port))
            .collect();
        if !gateways.is_empty() {
            text += &format!(
                r#"
[gateway]
{gateways}certificate = "{CERTS}/{GATEWAY}.crt"
key = "{CERTS}/{GATEWAY}.key"
session_bytes_max = {SESSION_BYTES_MAX}
"#
            );
        }
        text
    }
}

/// Moves a node's folder aside, if there is one.
pub(super) fn archive(out: &Path, folder: &Path, console: &mut Console) -> Result<(), Error> {
    if !folder.join(CONFIG).exists() {
        return Ok(());
    }
    let name = folder.file_name().unwrap_or_default().display();
    let target: PathBuf = (1..u64::MAX)
        .map(|number| out.join(REMOVED).join(format!("{name}.{number}")))
        .find(|path| !path.exists())
        .expect("some number is unused");
    files::create_dir(&out.join(REMOVED))?;
    std::fs::rename(folder, &target).map_err(files::failed("move", folder))?;
    console.talk(format!("moved the earlier folder of {name} to {}", target.display()));
    files::sync_parent(&target)
}

pub(super) fn check_name(name: &Name) -> Result<(), Error> {
    if RESERVED.iter().any(|reserved| reserved.eq_ignore_ascii_case(name.as_str())) {
        return Err(Error::usage(
            format!("the name `{name}` is reserved for other files of the cluster"),
            "rename the node",
        ));
    }
    Ok(())
}
