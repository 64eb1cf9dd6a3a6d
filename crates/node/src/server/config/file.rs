//! The configuration file as a whole: the sections of the node, and that of its gateways.

use std::net::SocketAddr;
use std::path::Path;

use super::gateway::GatewayConfig;
use super::{Config, ConfigError, NetworkConfig, RawConfig};

/// A checked configuration file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigFile {
    /// The settings of the node.
    pub node: Config,
    /// The settings of its gateways.
    pub gateway: GatewayConfig,
    /// The settings of its UDP sockets.
    pub network: NetworkConfig,
}

impl ConfigFile {
    /// Reads and checks a configuration file.
    ///
    /// # Errors
    /// [`ConfigError`] names every problem at once.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let shown = || path.display().to_string();
        let text = atoll_quic::read_config_file(path).map_err(|error| ConfigError::Unreadable {
            path: shown(),
            detail: error.to_string(),
        })?;
        let raw: RawConfig = toml::from_str(&text)
            .map_err(|error| ConfigError::Syntax { path: shown(), detail: error.to_string() })?;
        let base = path.parent().unwrap_or_else(|| Path::new("."));
        let node = raw.check(base);
        let mut problems = node.as_ref().err().cloned().unwrap_or_default();
        let gateway = raw.gateway.unwrap_or_default().check(base, &mut problems);
        let network = raw.network.unwrap_or_default();
        let admin = node.as_ref().ok().and_then(|node| node.admin);
        let mut taken: Vec<_> =
            admin.map(|address| ("listen.admin".to_owned(), address)).into_iter().collect();
        for (protocol, address) in gateway.listeners() {
            let key = format!("gateway.{}", protocol.name());
            if let Some((other, _)) = taken.iter().find(|(_, other)| overlap(*other, address)) {
                problems.push(format!(
                    "  {key}: this is the port of {other}; the gateway needs its own"
                ));
            }
            taken.push((key, address));
        }
        match node {
            Ok(node) if problems.is_empty() => Ok(Self { node, gateway, network }),
            _ => Err(ConfigError::Invalid { path: shown(), problems }),
        }
    }

    /// The file with the defaults filled in.
    ///
    /// # Errors
    /// A path is not UTF-8.
    pub fn to_toml(&self) -> Result<String, toml::ser::Error> {
        toml::to_string(&RawConfig {
            gateway: self.gateway.to_raw(),
            network: (self.network != NetworkConfig::default()).then_some(self.network),
            ..self.node.to_raw()
        })
    }
}

/// Whether only one of two TCP sockets could be bound.
fn overlap(a: SocketAddr, b: SocketAddr) -> bool {
    let share_ip = a.ip() == b.ip() || a.ip().is_unspecified() || b.ip().is_unspecified();
    a.port() != 0 && a.port() == b.port() && share_ip
}
