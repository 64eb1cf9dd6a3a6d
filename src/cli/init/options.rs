//! The listeners that `atoll init` configures, and their TCP ports.

use std::collections::BTreeSet;

use atoll_node::server::config::{ConfigFile, GatewayProtocol};
use clap::Args;
use serde::{Deserialize, Serialize};

use crate::cli::cert::parse_host;
use crate::cli::exit::Error;

const DEFAULT_GATEWAYS: [Gateway; 3] = [
    Gateway { protocol: GatewayProtocol::Http, port: 7480 },
    Gateway { protocol: GatewayProtocol::Redis, port: 6379 },
    Gateway { protocol: GatewayProtocol::Memcached, port: 11211 },
];

#[derive(Clone, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
pub(super) struct NodeOptions {
    /// TLS gateways on every node: http (port 7480), redis (6379) or memcached (11211) [default: none, or as in the first run]
    #[arg(long, value_name = "NAME[=PORT],…", value_delimiter = ',', value_parser = parse_gateway)]
    pub(super) gateways: Vec<Gateway>,
    /// Additional DNS name or IP address for the gateway certificates, such as a load balancer's; can be repeated
    #[arg(long = "gateway-host", value_name = "HOST", value_delimiter = ',', value_parser = parse_host)]
    pub(super) gateway_hosts: Vec<String>,
    /// Serve metrics and health checks to the network on this port, without authentication [default: a free loopback port]
    #[arg(long, value_name = "PORT")]
    pub(super) admin_port: Option<u16>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Gateway {
    pub(super) protocol: GatewayProtocol,
    pub(super) port: u16,
}

/// The TCP ports of one node.
#[derive(Default)]
pub(super) struct NodePorts {
    pub(super) admin: Option<u16>,
    pub(super) gateways: Vec<Gateway>,
}

/// The TCP ports in use on each host. Nodes that share a host get consecutive ports.
#[derive(Default)]
pub(super) struct Ports(BTreeSet<(String, u16)>);

impl NodeOptions {
    /// Takes omitted options from the `first` run, and validates the result.
    pub(super) fn with_defaults(&self, first: Option<&Self>) -> Result<Self, Error> {
        let first: &Self = first.unwrap_or(self);
        let options: Self = Self {
            gateways: if self.gateways.is_empty() { first } else { self }.gateways.clone(),
            gateway_hosts: if self.gateway_hosts.is_empty() { first } else { self }
                .gateway_hosts
                .clone(),
            admin_port: self.admin_port.or(first.admin_port),
        };
        if options.gateways.is_empty() && !options.gateway_hosts.is_empty() {
            return Err(Error::usage("--gateway-host needs a gateway", "add --gateways http"));
        }
        let mut names: BTreeSet<&str> = BTreeSet::new();
        let mut ports: BTreeSet<u16> = options.admin_port.into_iter().collect();
        for &Gateway { protocol, port } in &options.gateways {
            if !names.insert(protocol.name()) {
                return Err(Error::usage(
                    format!("--gateways has {} twice", protocol.name()),
                    "name each gateway once",
                ));
            }
            if port != 0 && !ports.insert(port) {
                return Err(Error::usage(
                    format!("port {port} is used twice"),
                    "give each listener its own port",
                ));
            }
        }
        Ok(options)
    }
}

impl Ports {
    pub(super) fn reserve(&mut self, host: &str, config: &ConfigFile) {
        for address in
            config.gateway.listeners().map(|(_, address)| address).chain(config.node.admin)
        {
            self.0.insert((host.to_owned(), address.port()));
        }
    }

    pub(super) fn assign(&mut self, host: &str, options: &NodeOptions) -> Result<NodePorts, Error> {
        let mut gateways: Vec<Gateway> = options.gateways.clone();
        for gateway in &mut gateways {
            gateway.port = self.take(host, gateway.port)?;
        }
        Ok(NodePorts {
            admin: options.admin_port.map(|port| self.take(host, port)).transpose()?,
            gateways,
        })
    }

    /// Port 0 leaves the choice to the operating system.
    fn take(&mut self, host: &str, lowest: u16) -> Result<u16, Error> {
        (lowest..=u16::MAX)
            .find(|&port| port == 0 || self.0.insert((host.to_owned(), port)))
            .ok_or_else(|| {
                Error::usage(
                    format!("too few ports from {lowest} for the nodes on {host}"),
                    "choose a lower port",
                )
            })
    }
}

fn parse_gateway(text: &str) -> Result<Gateway, &'static str> {
    let name = text.split('=').next().unwrap_or_default().trim();
    let mut gateway: Gateway = DEFAULT_GATEWAYS
        .into_iter()
        .find(|gateway| gateway.protocol.name().eq_ignore_ascii_case(name))
        .ok_or("expected http, redis or memcached, optionally with a port, such as http=8443")?;
    if let Some((_, port)) = text.split_once('=') {
        gateway.port = port.trim().parse().map_err(|_| "expected a port up to 65535")?;
    }
    Ok(gateway)
}
