//! `/status`: one node's view of the cluster as a page for browsers. It needs neither scripts nor other files.

use atoll_protocol::quorum::Level;
use atoll_protocol::report::Availability;

use crate::request::service::{NodeOverview, Overview};

const HEAD: &str = "<!doctype html>
<html lang=en>
<meta charset=utf-8>
<meta name=viewport content=\"width=device-width\">
<meta http-equiv=refresh content=10>
<style>
body { font: 16px/1.5 system-ui, sans-serif; margin: 2em; color: #222; background: #fff }
table { border-collapse: collapse } th, td { padding: .2em 1em .2em 0; text-align: left }
th { font-weight: 600 } .bad { color: #b00020; font-weight: 600 }
</style>
";

/// A cell of a table.
enum Cell<'a> {
    Good(&'a str),
    Bad(&'a str),
}

/// Renders the page as HTML.
pub(super) fn page(overview: &Overview) -> String {
    let Overview { cluster, node, obstacles, availability, nodes, .. } = overview;
    let (title, cluster) = (escape(node.as_str()), escape(cluster.as_str()));
    let serves = if obstacles.is_empty() {
        "<p>This node serves.</p>".to_owned()
    } else {
        format!("<p class=bad>This node does not serve: {}.</p>", escape(&obstacles.join("; ")))
    };
    let problems = problems(overview);
    let problems =
        if problems.is_empty() { "<p>None.</p>\n".to_owned() } else { problems.concat() };
    format!(
        "{HEAD}<title>{title} of {cluster}</title>
<h1>Node {title} of cluster {cluster}</h1>
{serves}
<h2>What clients can do</h2>
<p>The share of partitions that can be read and written now, by the level of the request and the datacenter of the client, in the
keyspace that is worst off. Serial keyspaces need at least QUORUM, except for reads at ONE and LOCAL_ONE. Storage quotas are not
considered.</p>
{}<h2>Nodes</h2>
{}<h2>Problems</h2>
{problems}<p>This is what {title} sees. <code>atoll status</code> asks all nodes. <a href=/metrics>Metrics</a></p>
",
        levels(availability),
        table_of_nodes(nodes),
    )
}

/// A paragraph for each problem: nodes that are not reached, quorums that are missing, and this node's conditions.
fn problems(Overview { availability, nodes, conditions, .. }: &Overview) -> Vec<String> {
    let paragraph =
        |what: &str, detail: &str| format!("<p><b>{}</b>: {}</p>\n", escape(what), escape(detail));
    let down: Vec<&str> =
        nodes.iter().filter(|node| !node.is_up).map(|node| node.name.as_str()).collect();
    let down = (!down.is_empty()).then(|| paragraph("not reached", &down.join(", ")));
    let is_missing = |entry: &&Availability| {
        matches!(entry.level, Level::LocalQuorum | Level::Quorum)
            && entry.share.is_some_and(|share| share < 1.0)
    };
    let quorums =
        availability.iter().filter(is_missing).map(|Availability { level, dc, .. }| {
            paragraph(
                "no quorum",
                &format!(
                    "this node reaches too few replicas of some partitions for {level} in {dc}"
                ),
            )
        });
    let conditions =
        conditions.iter().map(|condition| paragraph(&condition.code, &condition.detail));
    down.into_iter().chain(quorums).chain(conditions).collect()
}

/// A row for each level, with a column for each datacenter.
fn levels(availability: &[Availability]) -> String {
    let levels = || availability.chunk_by(|one, next| one.level == next.level);
    let dcs = levels().next().unwrap_or_default().iter().map(|entry| entry.dc.as_str());
    let header: Vec<&str> = ["level"].into_iter().chain(dcs).collect();
    let row = |of_level: &[Availability]| {
        let name = of_level.first().map(|entry| entry.level.to_string()).unwrap_or_default();
        let cells = of_level.iter().map(|entry| match entry.share {
            None => cell(&Cell::Good("needs more replicas")),
            Some(share) if share >= 1.0 => cell(&Cell::Good("all keys")),
            Some(share) if share <= 0.0 => cell(&Cell::Bad("no key")),
            Some(share) => cell(&Cell::Bad(&format!("{:.1} %", share * 100.0))),
        });
        [cell(&Cell::Good(&name))].into_iter().chain(cells).collect()
    };
    table(&header, levels().map(row))
}

fn table_of_nodes(nodes: &[NodeOverview]) -> String {
    let row = |node: &NodeOverview| {
        let state = if node.is_up { Cell::Good("up") } else { Cell::Bad("down") };
        let round_trip = node.round_trip.map(|span| format!("{:.1} ms", span.as_secs_f64() * 1e3));
        let texts = [&node.name, &node.dc, &node.rack].map(|name| cell(&Cell::Good(name.as_str())));
        let last = [cell(&state), cell(&Cell::Good(&round_trip.unwrap_or_default()))];
        texts.into_iter().chain(last).collect()
    };
    table(&["node", "datacenter", "rack", "state", "round trip"], nodes.iter().map(row))
}

/// A table with a line for each of `rows`, which are HTML.
fn table(header: &[&str], rows: impl Iterator<Item = String>) -> String {
    let header: String = header.iter().map(|name| format!("<th>{}", escape(name))).collect();
    let rows: String = rows.map(|row| format!("<tr>{row}\n")).collect();
    format!("<table>\n<tr>{header}\n{rows}</table>\n")
}

fn cell(cell: &Cell<'_>) -> String {
    match cell {
        Cell::Good(text) => format!("<td>{}", escape(text)),
        Cell::Bad(text) => format!("<td class=bad>{}", escape(text)),
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use atoll_protocol::wire::{Condition, Severity};

    use super::*;

    #[test]
    fn the_page_says_what_works_and_escapes_what_it_shows() {
        let name = |text: &str| text.parse().unwrap();
        let available = |level, share| Availability { level, dc: name("eu"), share };
        let down = NodeOverview {
            name: name("us-1"),
            dc: name("us"),
            rack: name("a"),
            is_up: false,
            round_trip: None,
        };
        let overview = Overview {
            cluster: name("shop"),
            node: name("eu-1"),
            obstacles: vec!["the node is stopping"],
            availability: vec![
                available(Level::One, Some(1.0)),
                available(Level::Quorum, Some(0.875)),
                available(Level::All, Some(0.0)),
            ],
            nodes: vec![down],
            conditions: vec![Condition {
                code: "disk-full".to_owned(),
                severity: Severity::Degraded,
                detail: "<no> \"space\" & more".to_owned(),
                since: Duration::ZERO,
            }],
        };
        let page = page(&overview);
        for part in [
            "of cluster shop",
            "<b>not reached</b>: us-1",
            "for QUORUM in eu",
            "does not serve: the node is stopping.",
            "<tr><th>level<th>eu\n<tr><td>ONE<td>all keys\n<tr><td>QUORUM<td class=bad>87.5 %\n",
            "<td>ALL<td class=bad>no key\n",
            "<td>us-1<td>us<td>a<td class=bad>down<td>\n",
            "&lt;no&gt; &quot;space&quot; &amp; more",
        ] {
            assert!(page.contains(part), "{part} is not in {page}");
        }
    }
}
