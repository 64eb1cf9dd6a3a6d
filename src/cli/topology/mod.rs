//! `atoll topology …`: which nodes the cluster has, and changes of that.
//!
//! Changes need the profile's admin certificate. A node checks each one as a whole, and the voters decide on it; repeating one is
//! safe. Data moves afterwards; removals wait for it (`atoll_admin::operator`).

use atoll_admin::operator;
use atoll_admin::plan::refuse_full_disks;
use atoll_admin::plan::syntax::{Place, parse_address, parse_capacity, parse_place};
use atoll_client::Role;
use atoll_client::admin::{Change, NewNode, Removal, TopologyEdit};
use atoll_protocol::ids::{Epoch, Name};
use clap::{ArgAction, Args, Subcommand};

use super::common::ReachArgs;
use super::context::{connect, connect_for_reports};
use super::exit::Error;
use super::flags::flag;
use super::members::Changed;
use super::meter::Meter;
use super::output::Console;
use super::source;
use super::summary::AllArg;

mod datacenter;
mod factor;
mod link;
mod local_address;
mod plan;
mod show;

use datacenter::{AddDcArgs, RemoveDcArgs};
use factor::FactorArgs;
use link::LinkArgs;
use local_address::LocalAddressArgs;
use plan::{Changes, PlanArgs, Purpose};

/// Show and change which nodes the cluster has
#[derive(Debug, Args)]
pub(super) struct TopologyArgs {
    #[command(subcommand)]
    command: What,
}

/// What to do with it.
#[derive(Debug, Subcommand)]
enum What {
    /// Show all nodes and the voters that decide on topology changes
    Show(ShowArgs),
    /// Preview the data movement for a set of changes; with --apply, apply them
    Plan(PlanArgs),
    /// Apply several changes at once; needs the profile's admin certificate
    Apply(Changes),
    /// Add a node; needs the profile's admin certificate
    Add(AddArgs),
    /// Change a node's weight (its share of the data); needs the profile's admin certificate
    Weigh(WeighArgs),
    /// Move all data off a node, keeping it as a member; needs the profile's admin certificate
    Drain(DrainArgs),
    /// Decommission a node: drain it, then remove it; needs the profile's admin certificate
    Remove(RemoveArgs),
    /// Remove a node whose machine is permanently gone; needs the profile's admin certificate
    Lost(LostArgs),
    /// Replace a node with a new one; needs the profile's admin certificate
    Replace(ReplaceArgs),
    /// Change a keyspace's replication factor; needs the profile's admin certificate
    Factor(FactorArgs),
    /// Add a datacenter; needs the profile's admin certificate
    AddDc(AddDcArgs),
    /// Remove all replicas and nodes from a datacenter; needs the profile's admin certificate
    RemoveDc(RemoveDcArgs),
    /// Pause data transfers to new owners until `resume`; needs the profile's admin certificate
    Pause(ReachArgs),
    /// Resume data transfers to new owners; needs the profile's admin certificate
    Resume(ReachArgs),
    /// Clear `data-lost`, `majority-lost` and `keys-in-doubt`; needs the profile's admin certificate
    AcknowledgeLoss(ReachArgs),
    /// Revert nodes to their earlier weights; needs the profile's admin certificate
    Revert(RevertArgs),
    /// Change a node's address; needs the profile's admin certificate
    Address(AddressArgs),
    /// Change a node's address within its own datacenter; needs the profile's admin certificate
    LocalAddress(LocalAddressArgs),
    /// Show or change the bandwidth limit and compression between datacenters; a change needs the profile's admin certificate
    Link(LinkArgs),
    /// Replace voters that are permanently gone, without a vote; needs the profile's admin certificate
    Force(ForceArgs),
}

/// Show every node and who decides on changes
#[derive(Debug, Args)]
struct ShowArgs {
    /// Wait until all data has moved, reporting how much remains
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(Moment::Now, Moment::Settled))]
    wait: Moment,
    #[command(flatten)]
    all: AllArg,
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
    /// Datacenter (must exist), rack and name of the node, as in its certificate
    #[arg(value_name = "DC/RACK/NODE", value_parser = parse_place)]
    place: Place,
    /// Address at which other nodes reach the new node; the port defaults to 7400
    #[arg(value_name = "HOST[:PORT]", value_parser = parse_address)]
    address: String,
    /// Address at which nodes of the same datacenter reach it, if that differs
    #[arg(long, value_name = "HOST[:PORT]", value_parser = parse_address)]
    local_address: Option<String>,
    /// Weight: share of the data relative to a standard node. With 0, the node only coordinates requests
    #[arg(long, value_name = "SHARE", value_parser = parse_capacity, default_value = "1")]
    capacity: u32,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Change how much data a node holds; needs the profile's admin certificate
///
/// Data moves while the cluster serves. `atoll topology show` tells how much is left.
#[derive(Debug, Args)]
struct WeighArgs {
    /// Node name
    node: Name,
    /// Weight: share of the data relative to a standard node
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
    /// Node name
    node: Name,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Remove a node whose machine is permanently gone; needs the profile's admin certificate
///
/// The same as `remove NODE --lost`. A node that answers is refused. Waits until other nodes have taken its data from the other
/// replicas. If too few nodes remain in its datacenter, the replication factors there are lowered.
#[derive(Debug, Args)]
struct LostArgs {
    /// Node name
    node: Name,
    /// Proceed even if keys lose their last replica, or serial keys a majority. Their data may be lost permanently
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(Removal::Lost, Removal::LostWithData))]
    accept_data_loss: Removal,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Have a node hand over its data, and remove it; needs the profile's admin certificate
///
/// Waits until other nodes have all of its data. If the command is interrupted, the cluster finishes the removal.
#[derive(Debug, Args)]
struct RemoveArgs {
    /// Node name
    node: Name,
    #[command(flatten)]
    removal: RemovalArgs,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Where the data of removed nodes comes from.
#[derive(Clone, Copy, Debug, Args)]
struct RemovalArgs {
    /// Treat the old machines and their data as permanently lost, and rebuild from the other replicas
    #[arg(long)]
    lost: bool,
    /// Proceed even if keys lose their last replica, or serial keys a majority. Their data may be lost permanently
    #[arg(long, requires = "lost", action = ArgAction::SetTrue, value_parser = flag(Removal::Lost, Removal::LostWithData))]
    accept_data_loss: Removal,
}

impl From<RemovalArgs> for Removal {
    fn from(args: RemovalArgs) -> Self {
        if args.lost { args.accept_data_loss } else { Self::Leaving }
    }
}

/// Have a new node take the place of another one; needs the profile's admin certificate
///
/// Less data moves than if one is added and the other one removed later. Waits until the old node is removed.
#[derive(Debug, Args)]
struct ReplaceArgs {
    /// Node to replace
    old: Name,
    /// Datacenter, rack and name of the new node, as in its certificate
    #[arg(value_name = "DC/RACK/NODE", value_parser = parse_place)]
    place: Place,
    /// Address at which other nodes reach the new node; the port defaults to 7400
    #[arg(value_name = "HOST[:PORT]", value_parser = parse_address)]
    address: String,
    #[command(flatten)]
    removal: RemovalArgs,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Give nodes the shares that they had before; needs the profile's admin certificate
///
/// Data that has moved since moves back, while the cluster serves. Nodes that came later keep none.
#[derive(Debug, Args)]
struct RevertArgs {
    /// Epoch whose weights to restore [default: revert the last change, only once]
    #[arg(value_name = "EPOCH")]
    to: Option<u64>,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Have the others reach a node elsewhere; needs the profile's admin certificate
#[derive(Debug, Args)]
struct AddressArgs {
    /// Node name
    node: Name,
    /// New address; the port defaults to 7400
    #[arg(value_name = "HOST[:PORT]", value_parser = parse_address)]
    address: String,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Replace voters that are permanently gone, without a vote; needs the profile's admin certificate
///
/// For when so many voters are lost that no change is possible. All other nodes must run.
#[derive(Debug, Args)]
struct ForceArgs {
    /// The nodes that are permanently gone
    #[arg(long, value_name = "NODE,…", value_delimiter = ',', required = true)]
    lost: Vec<Name>,
    #[command(flatten)]
    reach: ReachArgs,
}

/// `atoll topology …`.
pub(super) async fn topology(args: TopologyArgs, console: &mut Console) -> Result<(), Error> {
    let edit = |edit| Change::Edits(vec![edit]);
    let (change, reach) = match args.command {
        What::Show(args) => return show(&args, console).await,
        What::Force(args) => return force(args, console).await,
        What::Factor(args) => return factor::change(args, console).await,
        What::Plan(args) => return plan::plan(args.changes, args.apply, console).await,
        What::Apply(changes) => return plan::plan(changes, Purpose::Apply, console).await,
        What::Link(args) => return link::link(args, console).await,
        What::LocalAddress(args) => return local_address::set(args, console).await,
        What::Add(ref args @ AddArgs { local_address: Some(ref local), .. }) => {
            return local_address::add(args, local, console).await;
        }
        What::Add(AddArgs {
            place: Place { dc, rack, node }, address, capacity, reach, ..
        }) => (edit(TopologyEdit::Add { node, dc, rack, address, capacity }), reach),
        What::Remove(RemoveArgs { node, removal, reach }) => {
            (Change::Remove { node, removal: removal.into() }, reach)
        }
        What::Lost(LostArgs { node, accept_data_loss: removal, reach }) => {
            (Change::Remove { node, removal }, reach)
        }
        What::Replace(ReplaceArgs {
            old,
            place: Place { dc, rack, node },
            address,
            removal,
            reach,
        }) => {
            let new = NewNode { node, dc, rack, address };
            (Change::Replace { old, new, removal: removal.into() }, reach)
        }
        What::Drain(DrainArgs { node, reach }) => {
            (edit(TopologyEdit::Weigh { node, capacity: 0 }), reach)
        }
        What::Weigh(WeighArgs { node, capacity, reach }) => {
            (edit(TopologyEdit::Weigh { node, capacity }), reach)
        }
        What::AddDc(AddDcArgs { name: dc, reach }) => (edit(TopologyEdit::AddDc { dc }), reach),
        What::RemoveDc(RemoveDcArgs { name: dc, removal, reach }) => {
            (Change::RemoveDc { dc, removal: removal.into() }, reach)
        }
        What::Pause(reach) => (edit(TopologyEdit::Pause), reach),
        What::Resume(reach) => (edit(TopologyEdit::Resume), reach),
        What::AcknowledgeLoss(reach) => (Change::AcknowledgeLoss, reach),
        What::Revert(RevertArgs { to, reach }) => (Change::Revert { to: to.map(Epoch) }, reach),
        What::Address(AddressArgs { node, address, reach }) => {
            (edit(TopologyEdit::Move { node, address }), reach)
        }
    };
    let client = connect(&reach.connect, Role::Admin).await?;
    refuse_full_disks(&client, &change).await?;
    let mut meter = Meter::new(console, reach.output.output);
    let (actions, topology) =
        operator::complete(&client, &change, &mut |news| meter.tell(news)).await?;
    if let Change::Edits(edits) = &change
        && let [TopologyEdit::AddDc { dc }] = edits.as_slice()
    {
        meter.say(&format!("add its nodes with `atoll topology add {dc}/RACK/NODE HOST:PORT`"));
    }
    drop(meter);
    source::follow_change(&reach.connect, &client, Changed::to(&topology), console).await;
    show::print(client, &topology, actions, reach.output.output, console).await
}

/// `atoll topology show`.
async fn show(
    ShowArgs { wait, all, reach }: &ShowArgs,
    console: &mut Console,
) -> Result<(), Error> {
    let client = connect_for_reports(&reach.connect).await?;
    let topology = match wait {
        Moment::Now => client.topology().await,
        Moment::Settled => {
            let mut meter = Meter::new(console, reach.output.output);
            operator::wait_until_settled(&client, &mut |progress| meter.tell(progress)).await
        }
    };
    let topology = topology.map_err(Error::read)?;
    show::print_with(client, &topology, Vec::new(), *all, reach.output.output, console).await
}

/// `atoll topology force`.
async fn force(ForceArgs { lost, reach }: ForceArgs, console: &mut Console) -> Result<(), Error> {
    let client = connect(&reach.connect, Role::Admin).await?;
    let topology = client.replace_voters(lost).await.map_err(Error::change)?;
    show::print(client, &topology, Vec::new(), reach.output.output, console).await
}
