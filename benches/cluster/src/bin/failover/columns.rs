//! The columns of the table: one load for each interface and kind of keyspace.

use rig::{DevCluster, Failure, Load};

pub(crate) const SERIAL: &str = "exact";

pub(crate) const NAMES: [&str; 6] =
    ["SDK plain", "SDK serial", "HTTP plain", "HTTP serial", "Redis available", "Redis serial"];

/// The TTL is shorter than the clock step, so that the wrong clock considers every value expired.
const DATA: &str = "--keys 200 --value fixed:1000 --ttl 1h";

/// The connections of one column, so that both columns of a gateway stay below its limit of 4,096.
const CONNECTIONS_MAX: u32 = 2_000;

/// In the order of [`NAMES`]. Each load is a process, whose client must find the fault by itself.
pub(crate) async fn loads(cluster: &DevCluster, rate: u32) -> Result<[Load; 6], Failure> {
    let sdk = cluster.load().with(DATA);
    // Enough for a stall of two seconds, so that no request waits behind another.
    let gateway = sdk.with(&format!("--connections {}", CONNECTIONS_MAX.min(2 * rate)));
    let login = format!("://:{}@", cluster.variable("ATOLL_PASSWORD").await?);
    let url = cluster.variable("ATOLL_HTTP").await?.replace("://", &login);
    let http = gateway.with(&format!("--key-prefix http --target {url}"));
    // A Redis command carries no timeout. This one is longer than any of the gateway's.
    let redis = |url: String| gateway.with(&format!("--deadline 10s --target {url}"));
    let serial = format!("--keyspace {SERIAL}");
    Ok([
        sdk.clone(),
        sdk.with(&serial),
        http.clone(),
        http.with(&serial),
        redis(cluster.variable("ATOLL_REDIS_AVAILABLE").await?),
        redis(cluster.variable("ATOLL_REDIS").await?),
    ])
}
