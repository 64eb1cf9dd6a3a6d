//! The configuration of one node: a TOML file, checked as a whole.
//!
//! 1. [`ConfigFile::load`] reads the file; unknown keys are errors.
//! 2. Every problem is reported at once, with the key, what was found and the fix.
//! 3. Paths are relative to the file, or to `~`.
//! 4. `storage.rs`, `gateway.rs`, `handoff.rs`, `repair.rs`, `scale.rs` and `telemetry.rs` have a section each, with the bounds of its values.
//! 5. `installed.rs` generates the file for a node installed from the package.
//!
//! The file describes one node; keyspaces and placement live in the cluster. The certificate says who the node is; the
//! configuration repeats it so that a mix-up is noticed at start.

mod file;
mod gateway;
mod handoff;
mod installed;
mod network;
mod repair;
mod scale;
mod storage;
mod telemetry;

#[cfg(test)]
mod tests;

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};

use atoll_protocol::ids::Name;
use atoll_protocol::units::expand_home;
use serde::{Deserialize, Serialize};

pub use file::ConfigFile;
pub use gateway::{GatewayConfig, GatewayProtocol, GatewayTls, RawGateway, TlsVersion};
pub use handoff::{HandoffConfig, RawHandoff};
pub use installed::installed;
pub use network::{CongestionControl, NetworkConfig};
pub use repair::{RawRepair, RepairConfig};
pub use scale::{RawScale, ScaleConfig};
pub use storage::{Durability, RawStorage, StorageConfig};
pub use telemetry::{RawTelemetry, TelemetryConfig, check_log_level};

/// A checked configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// This node's name.
    pub node: Name,
    /// Its datacenter.
    pub dc: Name,
    /// Its rack.
    pub rack: Name,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The topology file that the cluster was created from.
    pub topology: PathBuf,
    /// Whether the node joins a running cluster, rather than founding one with the other nodes in the topology file.
    pub join: bool,
    /// The address of the QUIC socket.
    pub listen: SocketAddr,
    /// The address of the admin port; `None` selects a free loopback port.
    pub admin: Option<SocketAddr>,
    /// CA certificates that it trusts.
    pub ca: PathBuf,
    /// Its certificate.
    pub certificate: PathBuf,
    /// Its private key, mode 0600.
    pub key: PathBuf,
    /// Storage engine settings.
    pub storage: StorageConfig,
    /// Hinted handoff limits.
    pub handoff: HandoffConfig,
    /// Anti-entropy and purge intervals.
    pub repair: RepairConfig,
    /// Metrics, tracing and logging settings.
    pub telemetry: TelemetryConfig,
    /// Autoscaling settings.
    pub scale: ScaleConfig,
}

/// A configuration file before validation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawConfig {
    /// The node's name, location and paths.
    pub node: RawNode,
    /// The listen addresses.
    pub listen: RawListen,
    /// Its credentials.
    pub tls: RawTls,
    /// Storage engine settings.
    #[serde(default)]
    pub storage: RawStorage,
    /// Hinted handoff.
    #[serde(default)]
    pub handoff: RawHandoff,
    /// Anti-entropy.
    #[serde(default)]
    pub repair: RawRepair,
    /// Telemetry settings.
    #[serde(default, skip_serializing_if = "RawTelemetry::is_empty")]
    pub telemetry: RawTelemetry,
    /// Autoscaling settings.
    #[serde(default, skip_serializing_if = "RawScale::is_empty")]
    pub scale: RawScale,
    /// Gateway settings.
    pub gateway: Option<RawGateway>,
    /// UDP socket settings.
    pub network: Option<NetworkConfig>,
}

/// `[node]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawNode {
    /// Name of the node.
    pub id: String,
    /// Its datacenter.
    pub dc: String,
    /// Its rack.
    pub rack: String,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The topology file.
    pub topology: PathBuf,
    /// Whether the node joins a running cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub join: bool,
}

/// `[listen]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawListen {
    /// `IP:port` of the QUIC socket.
    pub quic: String,
    /// `IP:port` of the HTTP server for monitoring: without encryption and without access control.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin: Option<String>,
}

/// `[tls]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawTls {
    /// PEM file with the CA certificates.
    pub ca: PathBuf,
    /// PEM file with the node's certificate.
    pub certificate: PathBuf,
    /// PEM file with the node's private key.
    pub key: PathBuf,
}

/// Why a configuration could not be loaded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read {path}: {detail}")]
    Unreadable {
        /// The file.
        path: String,
        /// The I/O error.
        detail: String,
    },
    /// The file is not TOML of the right shape.
    #[error("{path}: {detail}")]
    Syntax {
        /// The file.
        path: String,
        /// The parser's error, with line and column.
        detail: String,
    },
    /// One or more values are invalid.
    #[error("{path}: {} problem(s)\n{}", problems.len(), problems.join("\n"))]
    Invalid {
        /// The file.
        path: String,
        /// One message per problem, with the key, its value and the fix.
        problems: Vec<String>,
    },
}

impl Config {
    /// Reads and checks a configuration file.
    ///
    /// # Errors
    /// [`ConfigError`] names every problem at once.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        ConfigFile::load(path).map(|file| file.node)
    }

    /// The node's sections, with every default filled in, for display.
    fn to_raw(&self) -> RawConfig {
        RawConfig {
            node: RawNode {
                id: self.node.to_string(),
                dc: self.dc.to_string(),
                rack: self.rack.to_string(),
                data_dir: self.data_dir.clone(),
                topology: self.topology.clone(),
                join: self.join,
            },
            listen: RawListen {
                quic: self.listen.to_string(),
                admin: self.admin.map(|address| address.to_string()),
            },
            tls: RawTls {
                ca: self.ca.clone(),
                certificate: self.certificate.clone(),
                key: self.key.clone(),
            },
            storage: self.storage.to_raw(),
            handoff: self.handoff.to_raw(),
            repair: self.repair.to_raw(),
            telemetry: self.telemetry.to_raw(),
            scale: self.scale.to_raw(),
            gateway: None,
            network: None,
        }
    }
}

impl RawConfig {
    /// Checks the node's sections; paths become relative to `base`.
    ///
    /// # Errors
    /// One text per problem.
    pub fn check(&self, base: &Path) -> Result<Config, Vec<String>> {
        let mut problems = Vec::new();
        let node = take_name("node.id", &self.node.id, &mut problems);
        let dc = take_name("node.dc", &self.node.dc, &mut problems);
        let rack = take_name("node.rack", &self.node.rack, &mut problems);
        let listen = take_address("listen.quic", &self.listen.quic, &mut problems);
        let admin = self.listen.admin.as_ref();
        let admin = admin.and_then(|text| take_address("listen.admin", text, &mut problems));
        let storage = self.storage.check(&mut problems);
        let handoff = self.handoff.check(&mut problems);
        let repair = self.repair.check(&mut problems);
        let mut telemetry = self.telemetry.check(&mut problems);
        let scale = self.scale.check(&mut problems);
        let (Some(node), Some(dc), Some(rack), Some(listen)) = (node, dc, rack, listen) else {
            return Err(problems);
        };
        if !problems.is_empty() {
            return Err(problems);
        }
        if let Some(file) = &self.telemetry.otlp_headers_file {
            telemetry.read_headers(&base.join(file)).map_err(|problem| vec![problem])?;
        }
        let place = |path: &Path| base.join(expand_home(path, std::env::home_dir));
        Ok(Config {
            node,
            dc,
            rack,
            data_dir: place(&self.node.data_dir),
            topology: place(&self.node.topology),
            join: self.node.join,
            listen,
            admin,
            ca: place(&self.tls.ca),
            certificate: place(&self.tls.certificate),
            key: place(&self.tls.key),
            storage,
            handoff,
            repair,
            telemetry,
            scale,
        })
    }
}

fn take_name(key: &str, text: &str, problems: &mut Vec<String>) -> Option<Name> {
    match Name::new(text) {
        Ok(name) => Some(name),
        Err(error) => {
            problems.push(format!("  {key}: {error}"));
            None
        }
    }
}

/// Parses a listen address: an IP address or local host name, with a port. An empty host or `*` means all IPv4 addresses.
fn take_address(key: &str, text: &str, problems: &mut Vec<String>) -> Option<SocketAddr> {
    let (host, port) = text.rsplit_once(':').unwrap_or((text, ""));
    let all = (host.is_empty() || host == "*").then(|| format!("0.0.0.0:{port}"));
    let resolved = all.as_deref().unwrap_or(text).to_socket_addrs();
    let addresses: Vec<SocketAddr> = resolved.map(Iterator::collect).unwrap_or_default();
    // Prefer IPv4: `localhost` resolves to both families, and topologies mostly use IPv4 addresses.
    let address = addresses.iter().find(|address| address.is_ipv4()).or(addresses.first());
    if address.is_none() {
        problems.push(format!(
            "  {key}: `{text}` is no address of this machine with a port; write for example 0.0.0.0:7400 or [::]:7400"
        ));
    }
    address.copied()
}
