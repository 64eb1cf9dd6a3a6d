//! `atoll topology link`: shows and changes the settings of the links between datacenters.

use atoll_client::admin::Topology;
use atoll_client::{Name, Role};
use atoll_protocol::topology::{Bandwidth, LinkChange, SectionEdit};
use atoll_protocol::units::{is_word, parse_rate};
use atoll_protocol::wire::methods::{GetNetwork, NetworkLink, NetworkSettings};
use clap::{Args, ValueEnum};
use serde_json::json;

use crate::cli::common::ReachArgs;
use crate::cli::context::{connect, connect_for_reports};
use crate::cli::exit::Error;
use crate::cli::output::{Align, Columns, Console, ReportFormat, bit_rate, size};

#[derive(Debug, Args)]
pub(super) struct LinkArgs {
    /// Datacenter at one end [default: show all links]
    #[arg(value_name = "DC", requires = "other")]
    one: Option<Name>,
    /// Datacenter at the other end
    #[arg(value_name = "OTHER_DC")]
    other: Option<Name>,
    /// Limit of each direction for all nodes together, in bits (50Mbit/s) or bytes (6MiB/s), or `unlimited`
    #[arg(long, value_name = "RATE", requires = "other", value_parser = parse_bandwidth)]
    bandwidth: Option<Bandwidth>,
    /// Whether to compress replication
    #[arg(long, value_name = "on|off", requires = "other", ignore_case = true)]
    compression: Option<Switch>,
    #[command(flatten)]
    reach: ReachArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Switch {
    On,
    Off,
}

pub(super) async fn link(args: LinkArgs, console: &mut Console) -> Result<(), Error> {
    let LinkArgs { one, other, bandwidth, compression, reach } = args;
    let ends = one.zip(other);
    let network = match ends.clone().map(|(a, b)| LinkChange::new(a, b)) {
        Some(mut change) if bandwidth.is_some() || compression.is_some() => {
            change.bandwidth = bandwidth;
            change.compression = compression.map(|switch| switch == Switch::On);
            let client = connect(&reach.connect, Role::Admin).await?;
            let network = client.call(&change).await.map_err(Error::change)?;
            client.close().await;
            network
        }
        selected => fetch(&reach, selected).await?,
    };
    let links = match &ends {
        Some((a, b)) => vec![network.link(a, b)],
        None => network.links,
    };
    match reach.output.output {
        ReportFormat::Json => console.json(&json!({ "epoch": network.epoch.0, "links": links })),
        ReportFormat::Table if links.is_empty() => {
            console.data("no links: the cluster has one datacenter")
        }
        ReportFormat::Table => console.data(table(&links).render(0)),
    }
}

async fn fetch(reach: &ReachArgs, selected: Option<LinkChange>) -> Result<NetworkSettings, Error> {
    let client = connect_for_reports(&reach.connect).await?;
    let topology = client.topology().await.map_err(Error::read)?;
    if let Some(link) = selected {
        check_ends(&topology, link)?;
    }
    let network = client.call(&GetNetwork::default()).await;
    client.close().await;
    network.map_err(Error::read)
}

/// Rejects wrong datacenter names with the messages that a change would get.
fn check_ends(topology: &Topology, link: LinkChange) -> Result<(), Error> {
    let checked = topology.edited(&[SectionEdit::Link(link).to_edit()]).map(drop);
    checked.map_err(|refusal| {
        atoll_admin::Error::Invalid { cause: refusal.found, fix: refusal.fix }.into()
    })
}

fn table(links: &[NetworkLink]) -> Columns {
    let mut table = Columns::new(
        &["BETWEEN", "AND", "BANDWIDTH", "COMPRESSION"].map(|title| (title, Align::Left)),
    );
    for NetworkLink { between: (a, b), settings, .. } in links {
        let limit = settings
            .bytes_per_second_max
            .map(|rate| format!("{} ({}/s)", bit_rate(rate), size(rate)));
        let compression = if settings.compression { "on" } else { "off" };
        table.row([a.as_str(), b.as_str(), limit.as_deref().unwrap_or("unlimited"), compression]);
    }
    table
}

fn parse_bandwidth(text: &str) -> Result<Bandwidth, String> {
    if is_word(text, "unlimited") {
        return Ok(Bandwidth::Unlimited);
    }
    let rate =
        parse_rate(text).map_err(|error| format!("{error}; `unlimited` removes the limit"))?;
    Ok(Bandwidth::BytesPerSecond(rate.get()))
}
