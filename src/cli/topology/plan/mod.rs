//! `atoll topology plan`: what several changes at once would move, and `atoll topology apply`, which makes them.

mod print;

use atoll_admin::operator;
use atoll_admin::plan::syntax::{Place, parse_addition, parse_factor, parse_replicas, parse_share};
use atoll_admin::plan::{ChangeSet, Proposal};
use atoll_client::{Name, Role};
use clap::{ArgAction, Args};

use crate::cli::common::ReachArgs;
use crate::cli::context::{connect, connect_for_reports};
use crate::cli::exit::Error;
use crate::cli::flags::flag;
use crate::cli::members::Changed;
use crate::cli::meter::Meter;
use crate::cli::output::Console;
use crate::cli::source;
use crate::cli::summary::AllArg;
use print::print;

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
    all: AllArg,
    #[command(flatten)]
    reach: ReachArgs,
}

#[derive(Debug, Args)]
struct EditArgs {
    /// Add a datacenter
    #[arg(long, value_name = "DC")]
    add_dc: Vec<Name>,
    /// Add a node with this location and address
    #[arg(long, value_name = "DC/RACK/NODE=HOST[:PORT]", value_parser = parse_addition)]
    add: Vec<(Place, String)>,
    /// Change a node's weight (its share of the data)
    #[arg(long, value_name = "NODE=SHARE", value_parser = parse_share)]
    weigh: Vec<(Name, u32)>,
    /// Drain and remove a node
    #[arg(long, value_name = "NODE")]
    remove: Vec<Name>,
    /// Change a keyspace's replication factor in a datacenter
    #[arg(long, value_name = "KEYSPACE:DC=N,…", value_parser = parse_factors)]
    factor: Vec<Factors>,
    /// Revert node weights to those of this epoch
    #[arg(long, value_name = "EPOCH")]
    revert: Option<u64>,
}

/// Replication factors, each with its keyspace and datacenter.
type Factors = Vec<(Name, (Name, u8))>;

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
    let EditArgs { add_dc, add, weigh, remove, factor, revert } = args.options;
    let changes = ChangeSet { add_dc, add, weigh, remove, factor: factor.concat(), revert };
    if changes == ChangeSet::default() {
        return Err(Error::usage(
            "no change is named",
            "write --add, --weigh, --remove, --factor, --add-dc or --revert",
        ));
    }
    let proposal = Proposal::new(&client, &changes).await?;
    print(&proposal.plan, args.price, args.all, args.reach.output.output, console)?;
    if purpose == Purpose::Apply {
        let mut topology = proposal.apply(&client).await?;
        let mut meter = Meter::new(console, args.reach.output.output);
        for node in &changes.remove {
            (_, topology) = operator::complete(&client, &operator::removal_of(node), &mut |news| {
                meter.tell(news)
            })
            .await?;
        }
        drop(meter);
        source::follow_change(&args.reach.connect, &client, Changed::to(&topology), console).await;
    }
    client.close().await;
    Ok(())
}

fn parse_factors(text: &str) -> Result<Factors, String> {
    let mut parts = text.split(',');
    let (keyspace, first) = parse_factor(parts.next().unwrap_or_default())?;
    let all = std::iter::once(Ok(first)).chain(parts.map(parse_replicas));
    all.map(|replicas| Ok((keyspace.clone(), replicas?))).collect()
}

/// Reads what a GiB costs.
fn parse_price(text: &str) -> Result<f64, String> {
    let price = text.parse().ok().filter(|price: &f64| price.is_finite() && *price >= 0.0);
    price.ok_or_else(|| "write a number such as 0.02".to_owned())
}
