//! The commands that `atoll init` tells the operator to run next.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use atoll_node::server::config::GatewayProtocol;
use atoll_protocol::ids::Name;
use atoll_protocol::shell::shell_word;

use super::node::NewNode;
use super::options::NodeOptions;
use crate::cli::layout::{CONFIG, PROFILE};
use crate::cli::members::{DEFAULT_CAPACITY, Member, Members};
use crate::cli::output::counted;

/// `cluster` is `None` in the first run.
pub(super) fn steps(
    out: &Path,
    nodes: &[NewNode<'_>],
    cluster: Option<&Members>,
    options: &NodeOptions,
) -> String {
    if nodes.is_empty() {
        return format!("All nodes already have a folder in {}.", out.display());
    }
    let mut lines: Vec<String> = vec![
        format!(
            "Created {} in {}. Back up this directory and keep it private: it has the CA's key.",
            counted(nodes.len(), "node folder"),
            out.display()
        ),
        format!("Ports to open: {}", ports(nodes)),
        "\nStart the nodes:".to_owned(),
    ];
    lines.extend(nodes.iter().map(|node| start(out, node, "")));
    lines.push(format!("\nThen, on this machine:\n{}", export_profile(out)));
    let is_member = |node: &Member| cluster.is_some_and(|all| all.get(&node.name).is_some());
    let added = nodes.iter().filter(|node| node.joins && !is_member(node.member));
    let is_new = |dc: &&Name| cluster.is_some_and(|cluster| !cluster.dcs.contains(dc));
    let dcs: BTreeSet<&Name> = added.clone().map(|node| &node.member.dc).filter(is_new).collect();
    lines.extend(dcs.iter().map(|dc| format!("  atoll topology add-dc {dc}")));
    lines.extend(added.clone().map(|node| add(node.member)));
    lines.push("  until atoll status --check; do sleep 1; done".to_owned());
    let replacement = added.map(|node| node.member).find(|member| !dcs.contains(&&member.dc));
    lines.extend(replacement.map(replace));
    if !dcs.is_empty() {
        lines.push("\nA new datacenter has no replicas until you run `atoll topology factor` for each keyspace.".to_owned());
    }
    if cluster.is_none() {
        let has_redis =
            options.gateways.iter().any(|gateway| gateway.protocol != GatewayProtocol::Http);
        lines.push(format!("  atoll app create myapp{}", if has_redis { " --redis" } else { "" }));
    }
    lines.join("\n")
}

pub(super) fn rebuild_steps(out: &Path, nodes: &[NewNode<'_>]) -> String {
    let mut lines: Vec<String> = vec![
        format!(
            "Prepared {} for a new cluster of {}. Back up this directory again.",
            out.display(),
            counted(nodes.len(), "node")
        ),
        "\nStart all nodes with empty data directories, and without ATOLL_CLUSTER_EXISTS:"
            .to_owned(),
    ];
    // A machine that is used again may have a joining configuration.
    lines.extend(nodes.iter().map(|node| start(out, node, " --replace-config")));
    lines.push(format!("\nThen, on this machine:\n{}", export_profile(out)));
    lines.push("  until atoll status --check; do sleep 1; done".to_owned());
    lines.push("\nRun `atoll backup restore` before you create any application.".to_owned());
    lines.join("\n")
}

pub(super) fn export_profile(out: &Path) -> String {
    let profile: PathBuf = std::path::absolute(out).unwrap_or_else(|_| out.into()).join(PROFILE);
    format!("  export ATOLL_PROFILE={}", shell_word(&profile))
}

fn ports(nodes: &[NewNode<'_>]) -> String {
    let mut ports: BTreeSet<String> = BTreeSet::new();
    for node in nodes {
        ports.insert(format!("{}/UDP", node.listen().port()));
        let tcp = node.ports.gateways.iter().map(|gateway| gateway.port).chain(node.ports.admin);
        ports.extend(tcp.filter(|port| *port != 0).map(|port| format!("{port}/TCP")));
    }
    ports.into_iter().collect::<Vec<_>>().join(", ")
}

fn start(out: &Path, node: &NewNode<'_>, install_options: &str) -> String {
    let folder: PathBuf = node.folder(out);
    if node.listen().ip().is_loopback() {
        return format!("  atoll node --config {} &", shell_word(folder.join(CONFIG)));
    }
    let host = node.member.host();
    let target =
        if host.contains(':') { format!("root@[{host}]:") } else { format!("root@{host}:") };
    format!(
        "  scp -rp {} {}\n  ssh {} 'atoll install {}{install_options} && systemctl start atoll'",
        shell_word(&folder),
        shell_word(&target),
        shell_word(format!("root@{host}")),
        node.member.name
    )
}

fn add(member: &Member) -> String {
    let Member { name, dc, rack, address, local_address, capacity } = member;
    let mut command = format!("  atoll topology add {dc}/{rack}/{name} {}", shell_word(address));
    if *capacity != DEFAULT_CAPACITY {
        command += &format!(" --capacity {}", f64::from(*capacity) / f64::from(DEFAULT_CAPACITY));
    }
    command.extend(
        local_address.iter().map(|local| format!(" --local-address {}", shell_word(local))),
    );
    command
}

/// Not indented: only the operator knows whether this applies, and scripts run the indented commands.
fn replace(member: &Member) -> String {
    let Member { name, dc, rack, address, local_address, .. } = member;
    let mut text = format!(
        "\nTo replace the node OLD, run `atoll topology replace OLD {dc}/{rack}/{name} {}` instead of `add`.\n\
         Add `--lost` if OLD is permanently lost.",
        shell_word(address)
    );
    text.extend(local_address.iter().map(|local| {
        format!(" While it runs, use `atoll topology local-address {name} {}`.", shell_word(local))
    }));
    text
}
