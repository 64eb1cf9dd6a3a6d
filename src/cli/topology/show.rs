//! What `atoll topology` prints.
//!
//! Invariant: member names of the document are stable: scripts depend on them.

use atoll_client::{Action, Client, Topology};
use atoll_protocol::ids::Name;
use serde::Serialize;

use super::{PendingFactors, pending_factors};
use crate::cli::exit::Error;
use crate::cli::output::{Align, Columns, Console, NOTHING, ReportFormat};

/// A topology as JSON.
#[derive(Debug, PartialEq, Serialize)]
struct TopologyJson {
    cluster: Name,
    epoch: u64,
    partitions: u32,
    /// Voters that must agree on a change.
    votes_needed: usize,
    /// Partitions that change their owners now.
    moving: usize,
    /// Whether no data is copied until `atoll topology resume`.
    paused: bool,
    /// The last epochs in which nodes had other shares, the latest first: `atoll topology revert` returns to each.
    earlier: Vec<u64>,
    nodes: Vec<MemberJson>,
}

/// A node as JSON.
#[derive(Debug, PartialEq, Serialize)]
struct MemberJson {
    node: Name,
    dc: Name,
    rack: Name,
    address: Option<String>,
    capacity: f64,
    /// What it has.
    data: Data,
    voter: bool,
    /// The epoch that added it; none for a node of the founding file.
    added: Option<u64>,
}

/// What a node has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Data {
    /// It only coordinates requests.
    None,
    /// Its share, or soon.
    Some,
    /// It had some, and is gone for good.
    Lost,
}

/// A topology, what is in progress in it, and what the command has done.
pub(super) struct Shown {
    topology: Topology,
    factors: Vec<PendingFactors>,
    actions: Vec<Action>,
}

/// The document of a command.
#[derive(Serialize)]
struct ShownJson<'a> {
    #[serde(flatten)]
    topology: &'a TopologyJson,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    factor_changes: &'a [PendingFactors],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    actions: &'a [Action],
}

impl Shown {
    /// Fetches the pending changes of replication factors, and closes `client`.
    pub(super) async fn load(client: Client, topology: Topology, actions: Vec<Action>) -> Self {
        let factors = pending_factors(&client, &topology).await;
        client.close().await;
        Self { topology, factors, actions }
    }

    pub(super) fn print(&self, output: ReportFormat, console: &mut Console) -> Result<(), Error> {
        let Self { topology, factors, actions } = self;
        let document = TopologyJson::of(topology);
        if output == ReportFormat::Json {
            return console.json(&ShownJson {
                topology: &document,
                factor_changes: factors,
                actions,
            });
        }
        let voters = topology.voters().len();
        console.data(format!(
            "cluster {}   epoch {}   {} of {voters} voters decide on changes",
            document.cluster, document.epoch, document.votes_needed
        ))?;
        if document.moving > 0 {
            console.data(format!(
                "{} of {} partitions are moving",
                document.moving, document.partitions
            ))?;
        }
        factors.iter().try_for_each(|pending| console.data(pending.line()))?;
        if document.paused {
            console.data("no data is copied until `atoll topology resume`")?;
        }
        console.data(table(&document).render(0))
    }
}

/// The JSON document of `atoll topology show`.
pub(in crate::cli) async fn document(client: &Client, topology: &Topology) -> serde_json::Value {
    let factor_changes = &pending_factors(client, topology).await;
    serde_json::json!(ShownJson {
        topology: &TopologyJson::of(topology),
        factor_changes,
        actions: &[]
    })
}

fn table(document: &TopologyJson) -> Columns {
    let mut table = Columns::new(&[
        ("DC", Align::Left),
        ("NODE", Align::Left),
        ("RACK", Align::Left),
        ("ADDRESS", Align::Left),
        ("CAPACITY", Align::Right),
        ("VOTER", Align::Left),
        ("ADDED", Align::Left),
    ]);
    for node in &document.nodes {
        table.row([
            node.dc.to_string(),
            node.node.to_string(),
            node.rack.to_string(),
            node.address.clone().unwrap_or_else(|| NOTHING.to_owned()),
            format!("{:.2}", node.capacity),
            if node.voter { "yes" } else { "no" }.to_owned(),
            node.added.map_or(NOTHING.to_owned(), |epoch| format!("epoch {epoch}")),
        ]);
    }
    table
}

impl TopologyJson {
    fn of(topology: &Topology) -> Self {
        let member = |index| {
            let node = topology.node(index)?;
            Some(MemberJson {
                node: node.name.clone(),
                dc: topology.dc(node.dc)?.name.clone(),
                rack: node.rack.clone(),
                address: node.address.clone(),
                capacity: f64::from(node.capacity) / 100.0,
                data: match topology.holds_data(index) {
                    _ if topology.is_lost(index) => Data::Lost,
                    true => Data::Some,
                    false => Data::None,
                },
                voter: topology.voters().contains(&index),
                added: topology.member(index).added.map(|epoch| epoch.0),
            })
        };
        Self {
            cluster: topology.cluster().clone(),
            epoch: topology.epoch().0,
            partitions: topology.partitions().count(),
            votes_needed: topology.votes_needed(),
            moving: topology.moves().len(),
            paused: topology.is_paused(),
            earlier: topology.earlier_aims().map(|epoch| epoch.0).collect(),
            nodes: topology.node_indices().filter_map(member).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use atoll_client::TopologyEdit;
    use atoll_protocol::topology::{Addresses, TopologyFile};

    use super::*;

    fn name(text: &str) -> Name {
        Name::new(text).unwrap()
    }

    #[test]
    fn a_node_that_was_added_stands_in_table_and_document() {
        let file = TopologyFile::parse(include_str!("../../../topology/single-dc.toml")).unwrap();
        let founded = file.check(Addresses::Optional).unwrap();
        let dc = founded.dcs()[0].name.clone();
        let (node, rack, address) = (name("edge"), name("x"), "10.0.0.4:7411".to_owned());
        let add = TopologyEdit::Add { node, dc: dc.clone(), rack, address, capacity: 0 };
        let document = TopologyJson::of(&founded.after(&[add]).unwrap());
        assert_eq!((document.epoch, document.votes_needed, document.nodes.len()), (2, 3, 4));
        let printed = table(&document).render(0);
        let last = printed.lines().last().unwrap();
        let words: Vec<&str> = last.split_whitespace().collect();
        assert_eq!(words, [dc.as_str(), "edge", "x", "10.0.0.4:7411", "0.00", "no", "epoch", "2"]);
        let json = serde_json::to_value(&document).unwrap();
        assert_eq!(json["nodes"][3]["added"], 2);
        assert_eq!(json["nodes"][0]["added"], serde_json::Value::Null);
    }
}
