//! Parsers for the values of topology changes. Flags and JSON requests use the same syntax.

use std::net::{IpAddr, SocketAddr};

use atoll_client::Name;
use atoll_protocol::topology::CAPACITY_MAX;
use atoll_protocol::units::is_host_and_port;

/// The port of an address that has none.
const DEFAULT_PORT: u16 = 7400;

/// A node and its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// Datacenter name.
    pub dc: Name,
    /// Rack name.
    pub rack: Name,
    /// Node name.
    pub node: Name,
}

/// Reads the place and name of a node, as certificates have them.
pub fn parse_place(text: &str) -> Result<Place, String> {
    let parts: Vec<&str> = text.split('/').collect();
    let [dc, rack, node] = parts.as_slice() else {
        return Err("write datacenter, rack and name, such as eu/a/eu-4".to_owned());
    };
    let name = |text: &str| Name::new(text).map_err(|error| error.to_string());
    Ok(Place { dc: name(dc)?, rack: name(rack)?, node: name(node)? })
}

/// Reads a capacity as topology files have it, in hundredths.
pub fn parse_capacity(text: &str) -> Result<u32, String> {
    let share: f64 = text.parse().map_err(|_| "write a number such as 0 or 1.0".to_owned())?;
    let most = f64::from(CAPACITY_MAX) / 100.0;
    if !(0.0..=most).contains(&share) {
        return Err(format!("write 0 to {most}"));
    }
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is in range")]
    Ok((share * 100.0).round() as u32)
}

/// Reads `HOST[:PORT]`, and adds the default port.
pub fn parse_address(text: &str) -> Result<String, String> {
    // A bare port or an incomplete IP address is not a host name.
    let is_numeric = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let address = match text.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, DEFAULT_PORT).to_string(),
        Err(_) if is_numeric || text.contains(':') => text.to_owned(),
        Err(_) => format!("{text}:{DEFAULT_PORT}"),
    };
    is_host_and_port(&address).then_some(address).ok_or_else(|| {
        format!("`{text}` is not host:port; write for example 10.0.0.4:7400, or only the host")
    })
}

/// Reads `DC/RACK/NODE=HOST[:PORT]`.
pub fn parse_addition(text: &str) -> Result<(Place, String), String> {
    let wrong = || "write where it stands and its address, such as eu/a/eu-4=10.0.0.4:7400";
    let (place, address) = text.split_once('=').ok_or_else(wrong)?;
    Ok((parse_place(place)?, parse_address(address)?))
}

/// Reads `NODE=SHARE`.
pub fn parse_share(text: &str) -> Result<(Name, u32), String> {
    let (node, share) = text.split_once('=').ok_or("write a node and its share, such as eu-4=2")?;
    Ok((Name::new(node).map_err(|error| error.to_string())?, parse_capacity(share)?))
}

/// Reads `KEYSPACE:DC=N`.
pub fn parse_factor(text: &str) -> Result<(Name, (Name, u8)), String> {
    let wrong = "write a keyspace, a datacenter and its replicas, such as default:eu=3";
    let (keyspace, replicas) = text.split_once(':').ok_or(wrong)?;
    Ok((Name::new(keyspace).map_err(|error| error.to_string())?, parse_replicas(replicas)?))
}

/// Reads one `DC=N`.
pub fn parse_replicas(text: &str) -> Result<(Name, u8), String> {
    let wrong = || format!("`{text}` is not DC=N; write for example eu=3");
    let (dc, count) = text.split_once('=').ok_or_else(wrong)?;
    let dc = Name::new(dc.trim()).map_err(|error| error.to_string())?;
    let count = count.trim().parse::<u8>().map_err(|_| wrong())?;
    Ok((dc, count))
}
