//! `atoll topology …`: which nodes the cluster has, and changes of that.
//!
//! Changes need the profile's admin certificate. The nodes decide on them by majority; one that is made already is done. Data moves
//! behind them; `remove` waits for it (`src/leave.rs`).

use atoll_client::{Client, Error as ClientError, Invalid, Role, Topology, TopologyEdit};
use atoll_protocol::ids::{Epoch, Name};
use atoll_protocol::topology::CAPACITY_MAX;
use clap::{ArgAction, Args, Subcommand};

use super::common::ReachArgs;
use super::context::connect;
use super::exit::Error;
use super::flags::flag;
use super::meter::Meter;
use super::output::Console;
use crate::leave::{self, Fate};

mod datacenter;
mod factor;
mod plan;
mod progress;
mod show;
#[cfg(test)]
mod tests;

use datacenter::{AddDcArgs, RemoveDcArgs};
use factor::FactorArgs;
pub(super) use factor::set_factors;
use plan::{Changes, PlanArgs, Purpose};
use show::print;

/// Show and change which nodes the cluster has
#[derive(Debug, Args)]
pub(super) struct TopologyArgs {
    #[command(subcommand)]
    command: What,
}

/// What to do with it.
#[derive(Debug, Subcommand)]
enum What {
    /// Show every node and who decides on changes
    Show(ShowArgs),
    /// Show what several changes at once would move; with --apply, make them
    Plan(PlanArgs),
    /// Make several changes at once; needs the profile's admin certificate
    Apply(Changes),
    /// Add a node; needs the profile's admin certificate
    Add(AddArgs),
    /// Change how much data a node holds; needs the profile's admin certificate
    Weigh(WeighArgs),
    /// Have a node hand over its data, and stay a member; needs the profile's admin certificate
    Drain(DrainArgs),
    /// Have a node hand over its data, and remove it; needs the profile's admin certificate
    Remove(RemoveArgs),
    /// Remove a node whose machine is gone for good; needs the profile's admin certificate
    Lost(LostArgs),
    /// Have a new node take the place of another one; needs the profile's admin certificate
    Replace(ReplaceArgs),
    /// Change how many replicas a keyspace has; needs the profile's admin certificate
    Factor(FactorArgs),
    /// Add a datacenter; needs the profile's admin certificate
    AddDc(AddDcArgs),
    /// Take all replicas and nodes out of a datacenter; needs the profile's admin certificate
    RemoveDc(RemoveDcArgs),
    /// Copy no more data to new owners, until `resume`; needs the profile's admin certificate
    Pause(ReachArgs),
    /// Copy data to new owners again; needs the profile's admin certificate
    Resume(ReachArgs),
    /// Give nodes the shares that they had before; needs the profile's admin certificate
    Revert(RevertArgs),
    /// Have the others reach a node elsewhere; needs the profile's admin certificate
    Address(AddressArgs),
    /// Replace voters that are gone for good, without a vote; needs the profile's admin certificate
    Force(ForceArgs),
}

/// Show every node and who decides on changes
#[derive(Debug, Args)]
struct ShowArgs {
    /// Wait until all data has moved, and tell how much is left
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(Moment::Now, Moment::Settled))]
    wait: Moment,
    #[command(flatten)]
    reach: ReachArgs,
}

/// When a topology is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Moment {
    Now,
    Settled,
}

/// Add a node; needs the profile's admin certificate
///
/// It takes its share of the data over as soon as it runs, while the cluster serves.
#[derive(Debug, Args)]
struct AddArgs {
    /// Its datacenter, which exists, its rack, and its name, as in its certificate
    #[arg(value_name = "DC/RACK/NODE", value_parser = parse_place)]
    place: Place,
    /// Where the others reach it
    #[arg(value_name = "HOST:PORT")]
    address: String,
    /// Its share of the data, relative to an ordinary node. With 0 it only coordinates requests
    #[arg(long, value_name = "SHARE", value_parser = parse_capacity, default_value = "1")]
    capacity: u32,
    #[command(flatten)]
    reach: ReachArgs,
}

/// A node and where it stands.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Place {
    dc: Name,
    rack: Name,
    node: Name,
}

/// Change how much data a node holds; needs the profile's admin certificate
///
/// Data moves while the cluster serves. `atoll topology show` tells how much is left.
#[derive(Debug, Args)]
struct WeighArgs {
    /// Its name
    node: Name,
    /// Its share of the data, relative to an ordinary node
    #[arg(value_name = "SHARE", value_parser = parse_capacity)]
    capacity: u32,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Have a node hand over its data, and stay a member; needs the profile's admin certificate
///
/// The same as `weigh NODE 0`. `atoll topology show --wait` waits until the data has moved.
#[derive(Debug, Args)]
struct DrainArgs {
    /// Its name
    node: Name,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Remove a node whose machine is gone for good; needs the profile's admin certificate
///
/// The same as `remove NODE --lost`. Waits until other nodes have taken its data from the other replicas.
#[derive(Debug, Args)]
struct LostArgs {
    /// Its name
    node: Name,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Have a node hand over its data, and remove it; needs the profile's admin certificate
///
/// Waits until other nodes have all of its data. If it is interrupted, the data moves on; run it again to remove the node.
#[derive(Debug, Args)]
struct RemoveArgs {
    /// Its name
    node: Name,
    /// Its machine and its data are gone for good: take its data from the other replicas
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(Fate::Leaving, Fate::Lost))]
    lost: Fate,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Have a new node take the place of another one; needs the profile's admin certificate
///
/// Less data moves than if one is added and the other one removed later. Waits until the old node is removed.
#[derive(Debug, Args)]
struct ReplaceArgs {
    /// The node that goes
    old: Name,
    /// Datacenter, rack and name of the new one, as in its certificate
    #[arg(value_name = "DC/RACK/NODE", value_parser = parse_place)]
    place: Place,
    /// Where the others reach it
    #[arg(value_name = "HOST:PORT")]
    address: String,
    /// The old machine and its data are gone for good: take its data from the other replicas
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(Fate::Leaving, Fate::Lost))]
    lost: Fate,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Give nodes the shares that they had before; needs the profile's admin certificate
///
/// Data that has moved since moves back, while the cluster serves. Nodes that came later keep none.
#[derive(Debug, Args)]
struct RevertArgs {
    /// An epoch in which the shares were as wanted; by default the last one with others than now
    #[arg(value_name = "EPOCH")]
    to: Option<u64>,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Have the others reach a node elsewhere; needs the profile's admin certificate
#[derive(Debug, Args)]
struct AddressArgs {
    /// Its name
    node: Name,
    /// Its new address
    #[arg(value_name = "HOST:PORT")]
    address: String,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Replace voters that are gone for good, without a vote; needs the profile's admin certificate
///
/// For when so many voters are lost that no change is possible. All other nodes must run.
#[derive(Debug, Args)]
struct ForceArgs {
    /// The nodes that are gone for good
    #[arg(long, value_name = "NODE,…", value_delimiter = ',', required = true)]
    lost: Vec<Name>,
    #[command(flatten)]
    reach: ReachArgs,
}

/// What is asked of a node.
enum Request {
    Show(Moment),
    Change(TopologyEdit),
    Remove(Name, Fate),
    Revert(Option<Epoch>),
    AddDc(Name),
    RemoveDc(Name),
    Replace(Name, Fate, Place, String),
    ReplaceVoters(Vec<Name>),
}

/// `atoll topology …`.
pub(super) async fn topology(args: TopologyArgs, console: &mut Console) -> Result<(), Error> {
    let (request, ReachArgs { output, connect: reach }) = match args.command {
        What::Show(ShowArgs { wait, reach }) => (Request::Show(wait), reach),
        What::Add(AddArgs { place, address, capacity, reach }) => {
            let Place { dc, rack, node } = place;
            let edit = TopologyEdit::Add { node, dc, rack, address, capacity };
            (Request::Change(edit), reach)
        }
        What::Remove(RemoveArgs { node, lost, reach }) => (Request::Remove(node, lost), reach),
        What::Lost(LostArgs { node, reach }) => (Request::Remove(node, Fate::Lost), reach),
        What::Drain(DrainArgs { node, reach }) => {
            (Request::Change(TopologyEdit::Weigh { node, capacity: 0 }), reach)
        }
        What::Replace(ReplaceArgs { old, place, address, lost, reach }) => {
            (Request::Replace(old, lost, place, address), reach)
        }
        What::Weigh(WeighArgs { node, capacity, reach }) => {
            (Request::Change(TopologyEdit::Weigh { node, capacity }), reach)
        }
        What::Factor(args) => return factor::change(args, console).await,
        What::Plan(args) => return plan::plan(args.changes, args.apply, console).await,
        What::Apply(changes) => return plan::plan(changes, Purpose::Apply, console).await,
        What::AddDc(AddDcArgs { name, reach }) => (Request::AddDc(name), reach),
        What::RemoveDc(RemoveDcArgs { name, reach }) => (Request::RemoveDc(name), reach),
        What::Pause(reach) => (Request::Change(TopologyEdit::Pause), reach),
        What::Resume(reach) => (Request::Change(TopologyEdit::Resume), reach),
        What::Revert(RevertArgs { to, reach }) => (Request::Revert(to.map(Epoch)), reach),
        What::Address(AddressArgs { node, address, reach }) => {
            (Request::Change(TopologyEdit::Move { node, address }), reach)
        }
        What::Force(ForceArgs { lost, reach }) => (Request::ReplaceVoters(lost), reach),
    };
    let role = if matches!(request, Request::Show(_)) { Role::Client } else { Role::Admin };
    let client = connect(&reach, role).await?;
    let edit = match &request {
        Request::Change(edit @ TopologyEdit::Weigh { .. }) => Some(edit.clone()),
        Request::Remove(node, fate) => Some(fate.edit(node.clone())),
        _ => None,
    };
    if let Some(edit) = edit {
        plan::refuse_full_disks(&client, &[edit]).await.map_err(explained)?;
    }
    let mut meter = Meter::new(console, output.output);
    let topology = match request {
        Request::Show(Moment::Now) => client.topology().await,
        Request::Show(Moment::Settled) => progress::wait(&client, &mut meter).await,
        Request::Change(edit) => client.change_topology(vec![edit]).await,
        Request::Replace(old, fate, Place { dc, rack, node }, address) => {
            let add = |capacity| TopologyEdit::Add { node, dc, rack, address, capacity };
            leave::replace(&client, (old, fate), add, &mut |left| meter.show(left)).await
        }
        Request::Remove(node, fate) => {
            leave::remove(&client, (node, fate), &mut |left| meter.show(left)).await
        }
        Request::Revert(to) => revert(&client, to).await,
        Request::AddDc(dc) => datacenter::add(&client, dc, &mut meter).await,
        Request::RemoveDc(dc) => datacenter::remove(&client, &dc, &mut meter).await,
        Request::ReplaceVoters(lost) => client.replace_voters(lost).await,
    };
    drop(meter);
    let topology = topology.map_err(explained)?;
    client.close().await;
    print(&topology, output.output, console)
}

/// Gives nodes the shares of the epoch `to`.
async fn revert(client: &Client, to: Option<Epoch>) -> Result<Topology, ClientError> {
    let earlier = match to {
        Some(to) => Some(to),
        None => client.topology().await?.earlier_aims().next(),
    };
    let Some(to) = earlier else {
        let detail = "nodes have the shares that they always had".to_owned();
        return Err(Invalid::Message { detail }.into());
    };
    client.change_topology(vec![TopologyEdit::Revert { to }]).await
}

/// Says it in other words if the node that was asked is too old to understand the request.
fn explained(error: ClientError) -> Error {
    if error.is_not_understood() {
        let found = "the node that answered runs an older release, which does not know this change";
        return Error::usage(found, "upgrade all nodes first");
    }
    Error::write(error)
}

/// Reads the place and name of a node, as certificates have them.
fn parse_place(text: &str) -> Result<Place, String> {
    let parts: Vec<&str> = text.split('/').collect();
    let [dc, rack, node] = parts.as_slice() else {
        return Err("write datacenter, rack and name, such as eu/a/eu-4".to_owned());
    };
    let name = |text: &str| Name::new(text).map_err(|error| error.to_string());
    Ok(Place { dc: name(dc)?, rack: name(rack)?, node: name(node)? })
}

/// Reads a capacity as topology files have it, in hundredths.
fn parse_capacity(text: &str) -> Result<u32, String> {
    let share: f64 = text.parse().map_err(|_| "write a number such as 0 or 1.0".to_owned())?;
    let most = f64::from(CAPACITY_MAX) / 100.0;
    if !(0.0..=most).contains(&share) {
        return Err(format!("write 0 to {most}"));
    }
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is in range")]
    Ok((share * 100.0).round() as u32)
}
