//! What `atoll topology` prints.

use atoll_admin::documents::topology::TopologyDocument;
use atoll_client::Client;
use atoll_client::admin::{Action, Topology};

use crate::cli::exit::Error;
use crate::cli::output::{Align, Columns, Console, NOTHING, ReportFormat, columns};
use crate::cli::summary::{AllArg, Rack, by_rack};

/// Prints `topology` with the `actions` of the command, and closes `client`.
pub(super) async fn print(
    client: Client,
    topology: &Topology,
    actions: Vec<Action>,
    output: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    print_with(client, topology, actions, AllArg::default(), output, console).await
}

/// The same, for a command that has `--all`.
pub(super) async fn print_with(
    client: Client,
    topology: &Topology,
    actions: Vec<Action>,
    all: AllArg,
    output: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    let document = TopologyDocument { actions, ..TopologyDocument::fetch(&client, topology).await };
    client.close().await;
    if output == ReportFormat::Json {
        return console.json(&document);
    }
    let TopologyDocument { cluster, epoch, votes_needed, moving, partitions, .. } = &document;
    let voters = topology.voters().len();
    console.data(format!(
        "cluster {cluster}   epoch {epoch}   {votes_needed} of {voters} voters decide on changes"
    ))?;
    if *moving > 0 {
        console.data(format!("{moving} of {partitions} partitions are moving"))?;
    }
    document.factor_changes.iter().try_for_each(|pending| console.data(pending.line()))?;
    if document.paused {
        console.data("no data is copied until `atoll topology resume`")?;
    }
    if all.summarizes(document.nodes.len()) {
        console.data(summary(&document).render(0))?;
        return console.data("this is a summary; `atoll topology show --all` lists every node");
    }
    console.data(table(&document).render(0))
}

fn summary(document: &TopologyDocument) -> Columns {
    let mut table = columns(&["DC", "RACK", "VOTERS"], &["NODES", "CAPACITY"]);
    for Rack { dc, label, nodes } in by_rack(&document.nodes, |node| (&node.dc, &node.rack)) {
        let voters: Vec<_> =
            nodes.iter().filter(|member| member.voter).map(|member| member.node.as_str()).collect();
        table.row([
            dc.to_string(),
            label,
            if voters.is_empty() { NOTHING.to_owned() } else { voters.join(",") },
            nodes.len().to_string(),
            format!("{:.2}", nodes.iter().map(|node| node.capacity).sum::<f64>()),
        ]);
    }
    table
}

fn table(document: &TopologyDocument) -> Columns {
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
        let mut address = node.address.clone().unwrap_or_else(|| NOTHING.to_owned());
        // One word, so that scripts can still split the row at spaces.
        address.extend(node.local_address.iter().map(|local| format!(",local={local}")));
        table.row([
            node.dc.to_string(),
            node.node.to_string(),
            node.rack.to_string(),
            address,
            format!("{:.2}", node.capacity),
            if node.voter { "yes" } else { "no" }.to_owned(),
            node.added.map_or(NOTHING.to_owned(), |epoch| format!("epoch {epoch}")),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use atoll_client::Name;
    use atoll_client::admin::TopologyEdit;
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
        let document = TopologyDocument::of(&founded.after(&[add]).unwrap());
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
