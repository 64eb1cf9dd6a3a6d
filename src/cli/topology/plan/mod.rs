//! `atoll topology plan`: what several changes at once would move, and `atoll topology apply`, which makes them.
//!
//! 1. The next epoch is computed here, by the same code as on the nodes; `rows.rs` tells who copies what from whom.
//! 2. Each node says how much data and room it has, and how fast it copied before (`nodes.rs`). A partition counts as the average
//!    of its datacenter.
//! 3. `report.rs` makes the answer of both.
//!
//! Made in one decision, changes move data once: a node that comes takes what a node that goes had.

mod nodes;
mod proposal;
mod report;
mod rows;

use std::collections::BTreeMap;

use atoll_client::{Change, Client, Error as ClientError, Invalid, Role, TopologyEdit};
use atoll_protocol::ids::{Epoch, Name};
use clap::{ArgAction, Args};

use super::{Place, factor, parse_capacity, parse_place};
use crate::cli::common::{ReachArgs, on_blocking_thread};
use crate::cli::context::{connect, connect_for_reports};
use crate::cli::exit::Error;
use crate::cli::flags::flag;
use crate::cli::keyspace::parse_replicas;
use crate::cli::meter::Meter;
use crate::cli::output::Console;
use crate::operator;

pub(in crate::cli) use proposal::{Proposal, TopologyChanges};
use report::{Plan, print};

/// Show what changes would move; with --apply, make them. That needs the profile's admin certificate
///
/// All changes are made at once, so that data moves once. Waits for nodes that are removed.
#[derive(Debug, Args)]
pub(super) struct PlanArgs {
    #[command(flatten)]
    pub(super) changes: Changes,
    /// Apply the changes, like `atoll topology apply`
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(Purpose::Show, Purpose::Apply))]
    pub(super) apply: Purpose,
}

/// Make several changes at once; needs the profile's admin certificate
///
/// Data moves once for all of them. Shows the plan first, and waits for nodes that are removed.
#[derive(Debug, Args)]
pub(super) struct Changes {
    #[command(flatten)]
    options: EditArgs,
    /// Price per GiB of cross-datacenter traffic, used to estimate the cost of the changes
    #[arg(long, value_name = "PRICE", value_parser = parse_price)]
    price: Option<f64>,
    #[command(flatten)]
    reach: ReachArgs,
}

#[derive(Debug, Args)]
struct EditArgs {
    /// Add a datacenter
    #[arg(long, value_name = "DC")]
    add_dc: Vec<Name>,
    /// Add a node with this location and address
    #[arg(long, value_name = "DC/RACK/NODE=HOST:PORT", value_parser = parse_addition)]
    add: Vec<(Place, String)>,
    /// Change a node's weight (its share of the data)
    #[arg(long, value_name = "NODE=SHARE", value_parser = parse_share)]
    weigh: Vec<(Name, u32)>,
    /// Drain and remove a node
    #[arg(long, value_name = "NODE")]
    remove: Vec<Name>,
    /// Change a keyspace's replication factor in a datacenter
    #[arg(long, value_name = "KEYSPACE:DC=N", value_parser = parse_factor)]
    factor: Vec<(Name, (Name, u8))>,
    /// Revert node weights to those of this epoch
    #[arg(long, value_name = "EPOCH")]
    revert: Option<u64>,
}

/// What a plan is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Show,
    Apply,
}

/// `atoll topology plan` and `apply`.
pub(super) async fn plan(
    args: Changes,
    purpose: Purpose,
    console: &mut Console,
) -> Result<(), Error> {
    let client = match purpose {
        Purpose::Apply => connect(&args.reach.connect, Role::Admin).await?,
        Purpose::Show => connect_for_reports(&args.reach.connect).await?,
    };
    let edits = edits(&client, &args.options).await?;
    if edits.is_empty() {
        return Err(Error::usage(
            "no change is named",
            "write --add, --weigh, --remove, --factor, --add-dc or --revert",
        ));
    }
    let plan = compute(&client, &edits).await.map_err(Error::change)?;
    print(&plan, args.price, args.reach.output.output, console)?;
    if purpose == Purpose::Apply {
        plan.refuse_full_disks().map_err(Error::change)?;
        operator::send(&client, &Change::Edits(edits)).await.map_err(Error::change)?;
        let mut meter = Meter::new(console, args.reach.output.output);
        for node in &args.options.remove {
            operator::complete(&client, &operator::removal_of(node), &mut |news| meter.tell(news))
                .await?;
        }
    }
    client.close().await;
    Ok(())
}

/// Refuses `edits` that would fill the disk of a node. What else may be wrong with them is for the nodes to say.
pub(super) async fn refuse_full_disks(
    client: &Client,
    edits: &[TopologyEdit],
) -> Result<(), ClientError> {
    compute(client, edits).await.map_or(Ok(()), |plan| plan.refuse_full_disks())
}

async fn compute(client: &Client, edits: &[TopologyEdit]) -> Result<Plan, ClientError> {
    let topology = client.topology().await?;
    let refused = |refusal: atoll_protocol::topology::Refusal| Invalid::Message {
        detail: refusal.to_string(),
    };
    let (before, edits) = (topology.clone(), edits.to_vec());
    let next = on_blocking_thread(move || before.after_proposal(&edits)).await.map_err(refused)?;
    let (view, measured) = (client.cluster().await?, nodes::measure(client).await?);
    Ok(on_blocking_thread(move || Plan::compute((&topology, &next), &view, &measured)).await)
}

/// The changes that are named, in an order in which each is possible.
async fn edits(client: &Client, args: &EditArgs) -> Result<Vec<TopologyEdit>, Error> {
    let EditArgs { add_dc, add, weigh, remove, factor, revert } = args;
    let mut edits: Vec<TopologyEdit> =
        revert.iter().map(|epoch| TopologyEdit::Revert { to: Epoch(*epoch) }).collect();
    edits.extend(add_dc.iter().map(|dc| TopologyEdit::AddDc { dc: dc.clone() }));
    edits.extend(add.iter().map(|(place, address)| {
        let Place { dc, rack, node } = place.clone();
        TopologyEdit::Add { node, dc, rack, address: address.clone(), capacity: 100 }
    }));
    let weigh = weigh.iter().cloned().chain(remove.iter().map(|node| (node.clone(), 0)));
    edits.extend(weigh.map(|(node, capacity)| TopologyEdit::Weigh { node, capacity }));
    if factor.is_empty() {
        return Ok(edits);
    }
    let mut wanted = BTreeMap::<&Name, Vec<(Name, u8)>>::new();
    for (keyspace, replicas) in factor {
        wanted.entry(keyspace).or_default().push(replicas.clone());
    }
    let keyspaces = client.keyspaces().await.map_err(Error::read)?;
    for (name, factors) in wanted {
        edits.push(factor::replication(factor::named(&keyspaces, name)?, &factors));
    }
    Ok(edits)
}

/// Reads `DC/RACK/NODE=HOST:PORT`.
fn parse_addition(text: &str) -> Result<(Place, String), String> {
    let wrong = || "write where it stands and its address, such as eu/a/eu-4=10.0.0.4:7400";
    let (place, address) = text.split_once('=').ok_or_else(wrong)?;
    Ok((parse_place(place)?, address.to_owned()))
}

/// Reads `NODE=SHARE`.
fn parse_share(text: &str) -> Result<(Name, u32), String> {
    let (node, share) = text.split_once('=').ok_or("write a node and its share, such as eu-4=2")?;
    Ok((Name::new(node).map_err(|error| error.to_string())?, parse_capacity(share)?))
}

/// Reads `KEYSPACE:DC=N`.
fn parse_factor(text: &str) -> Result<(Name, (Name, u8)), String> {
    let wrong = "write a keyspace, a datacenter and its replicas, such as default:eu=3";
    let (keyspace, replicas) = text.split_once(':').ok_or(wrong)?;
    Ok((Name::new(keyspace).map_err(|error| error.to_string())?, parse_replicas(replicas)?))
}

/// Reads what a GiB costs.
fn parse_price(text: &str) -> Result<f64, String> {
    let price = text.parse().ok().filter(|price: &f64| price.is_finite() && *price >= 0.0);
    price.ok_or_else(|| "write a number such as 0.02".to_owned())
}
