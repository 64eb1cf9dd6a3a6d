//! Generates `/etc/atoll/atoll.toml` for a node installed from the package.
//!
//! The paths are fixed by the package, and everything else comes from the topology. Optional settings are omitted, so that the
//! node uses the defaults of its release.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use atoll_protocol::ids::Name;
use atoll_protocol::topology::Topology;

/// The file for `node`; `None` if `topology` has no such node, or no usable address of it.
///
/// The node listens on all interfaces, because its address in the topology may be translated by a NAT.
pub fn installed(topology: &Topology, node: &Name) -> Option<String> {
    let (index, entry) = topology.node_by_name(node)?;
    let dc = &topology.dc(entry.dc)?.name;
    let (host, _) = entry.address.as_ref()?.rsplit_once(':')?;
    // Listen on the port of the address used within the datacenter, because a NAT may translate the public port too.
    let (local_host, port) = topology.address_from(entry.dc, index)?.rsplit_once(':')?;
    // An IPv6 socket serves IPv4 too, but not every machine has IPv6.
    let any = match host.parse::<Ipv4Addr>().and(local_host.parse()) {
        Ok(Ipv4Addr { .. }) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        Err(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
    };
    let listen = SocketAddr::new(any, port.parse().ok()?);
    let (cluster, rack) = (topology.cluster(), &entry.rack);
    Some(format!(
        r#"# Node {node} of the cluster {cluster}. Relative paths start at the folder of this file.

[node]
id = "{node}"
dc = "{dc}"
rack = "{rack}"
data_dir = "/var/lib/atoll"
topology = "topology.toml"

[listen]
quic = "{listen}"

[tls]
ca = "certs/ca.crt"
certificate = "certs/{node}.crt"
key = "certs/{node}.key"
"#
    ))
}
