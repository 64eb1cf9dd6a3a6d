//! What `atoll dev` prints when the cluster is ready: the nodes, and what to try next.
//!
//! Text from facts: examples name what this cluster really has.

use atoll_format::Align::{self, Left, Right};
use atoll_format::Columns;
use atoll_node::cluster::net::FaultPolicy;
use atoll_node::server::node::Wan;
use atoll_protocol::shell::shell_word;
use atoll_protocol::topology::{Dc, Node, Topology};

use super::DevError;
use super::cluster::DevCluster;
use super::environment::Environment;
use super::life::NodeState;

/// The banner of `cluster`, several lines.
pub(super) fn banner(
    cluster: &DevCluster,
    environment: &Result<Environment, DevError>,
    wan: Wan,
    faults: FaultPolicy,
) -> String {
    let topology = cluster.topology();
    let profile = cluster.layout().profile();
    let mut text = nodes(topology, &cluster.states());
    let (count, dcs) = (topology.nodes().len(), topology.dcs().len());
    text.push_str(&format!(
        "\nready: {count} node(s) in {dcs} datacenter(s){}\n",
        emulation(topology, wan)
    ));
    text.push_str(&format!("profile: {}\n", profile.display()));
    text.push_str("\nTry in another terminal:\n");
    for example in examples(topology, faults) {
        text.push_str(&format!("  {example}\n"));
    }
    let here =
        std::env::current_dir().is_ok_and(|here| here.join(".atoll") == cluster.layout().root());
    if !here {
        text.push_str(&format!(
            "with ATOLL_PROFILE={} in its environment, and --dir {} behind `atoll dev`\n",
            shell_word(&profile),
            shell_word(cluster.layout().root())
        ));
    }
    text.push_str(
        "\nOver HTTP (`atoll dev env` prints the password, and URLs for HTTP, Redis and memcached):\n",
    );
    match environment {
        Ok(environment) => {
            text.extend(environment.curl_examples().map(|line| format!("  {line}\n")))
        }
        Err(error) => text.push_str(&format!("  not available yet: {error}\n")),
    }
    text.push_str("\nCtrl-C stops everything; the data stays.\n");
    text
}

/// One row per node.
pub(super) fn nodes(topology: &Topology, states: &[NodeState]) -> String {
    const COLUMNS: [(&str, Align); 5] =
        [("NODE", Left), ("DC", Left), ("RACK", Left), ("PID", Right), ("ADDRESS", Left)];
    let row = |node: &Node| {
        let dc = topology.dc(node.dc).map(|dc| dc.name.to_string());
        let state = states.iter().find(|state| state.id == node.name);
        let pid = state.and_then(|state| state.pid);
        [
            node.name.to_string(),
            dc.unwrap_or_default(),
            node.rack.to_string(),
            pid.map_or_else(|| "-".to_owned(), |pid| pid.to_string()),
            node.address.clone().unwrap_or_default(),
        ]
    };
    let mut table = Columns::new(&COLUMNS);
    topology.nodes().iter().map(row).for_each(|row| table.row(row));
    table.render(0) + "\n"
}

fn emulation(topology: &Topology, wan: Wan) -> String {
    let mut links = Vec::new();
    for (a, first) in topology.dc_indices().zip(topology.dcs()) {
        for (b, second) in topology.dc_indices().zip(topology.dcs()) {
            let rtt = topology.rtt(a, b);
            if a < b && !rtt.is_zero() {
                links.push(format!("{}-{} {rtt:?}", first.name, second.name));
            }
        }
    }
    match wan {
        Wan::Emulated if links.is_empty() => {
            "; --wan has no effect: the topology has no [[link]]".to_owned()
        }
        Wan::Emulated => format!("; emulated round trips: {}", links.join(", ")),
        Wan::Real => String::new(),
    }
}

fn examples(topology: &Topology, faults: FaultPolicy) -> Vec<String> {
    let mut examples = vec![
        "atoll set hello world".to_owned(),
        "atoll get hello".to_owned(),
        "atoll status".to_owned(),
        "atoll console".to_owned(),
    ];
    // The last datacenter, since the first is the profile's own.
    if let [first, .., last] = topology.dcs() {
        examples.push(format!("atoll dev kill {}", last.name));
        // QUORUM holds without one datacenter where the others have most of the replicas.
        let factor = |dc: &Dc| u32::from(dc.replication_factor);
        let all: u32 = topology.dcs().iter().map(factor).sum();
        let level = if all - factor(last) > all / 2 { " --level QUORUM" } else { "" };
        examples.push(format!("atoll set hello \"still here\"{level}"));
        examples.push(format!("atoll dev start {}", last.name));
        if faults == FaultPolicy::Allowed {
            examples.push(format!("atoll fault partition {} {}", first.name, last.name));
            examples.push("atoll fault heal".to_owned());
        }
    }
    examples
}
