//! The gateways of a development cluster, and its two Redis databases.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use atoll_client::{Client, Error, Name};
use atoll_node::server::config::{Config, GatewayConfig};
use atoll_protocol::types::Kind;

use super::layout::CLIENT;
use crate::databases::{self, NewKeyspace};

/// Redis and memcached use pairs of ports from here up to the range of QUIC ports.
const FIRST_PORT: u16 = 12_000;
const PORT_PAIRS: u16 = 4_000;

/// Opens the gateways that are not configured on loopback. Their ports follow from the QUIC port, so that URLs survive restarts; one
/// that is taken is replaced by any.
pub(crate) fn add_gateways(gateway: &mut GatewayConfig, config: &Config) {
    let address = |port| {
        let is_free = config.admin.is_none_or(|admin| admin.port() != port)
            && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        SocketAddr::from((Ipv4Addr::LOCALHOST, if is_free { port } else { 0 }))
    };
    let pair = FIRST_PORT + 2 * (config.listen.port() % PORT_PAIRS);
    gateway.http.get_or_insert_with(|| address(config.listen.port()));
    gateway.redis.get_or_insert_with(|| address(pair));
    if gateway.memcached.is_none() {
        (gateway.memcached, gateway.memcached_client) =
            (Some(address(pair + 1)), Name::new(CLIENT).ok());
    }
}

/// The number of the database of this kind, which is created as in production if there is none.
pub(super) async fn ensure_database(client: &Client, kind: Kind) -> Result<u16, Error> {
    let name = if kind == Kind::Serial { "redis" } else { "redis-available" };
    let (name, existing) = (Name::new(name).expect("a valid name"), client.databases().await?);
    if let Some(report) = existing.iter().find(|report| report.keyspace.name == name) {
        return Ok(report.database.number);
    }
    let new = NewKeyspace { name, kind, factors: Vec::new(), ttl: None, residency: None };
    Ok(Box::pin(databases::create_default(client, &existing, new)).await?.database.number)
}
