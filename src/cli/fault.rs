//! `atoll fault`: break and heal links, on nodes that were started with `--allow-faults`.
//!
//! The work is done by [`crate::dev`]; here the words become a [`FaultOrder`]. Needs the profile's admin certificate.

use std::num::NonZeroU64;
use std::time::Duration;

use atoll_client::admin::LinkFault;
use atoll_client::{Client, Role};
use atoll_protocol::units::{parse_positive_span, parse_rate};
use clap::{ArgAction, Args, Subcommand};

use super::common::{ConnectArgs, ReportArg};
use super::context::connect;
use super::exit::Error;
use super::flags::flag;
use super::output::{Console, ReportFormat};
use crate::dev::{
    FaultError, FaultOrder, FaultReport, Ways, apply, limit_rate, parse_percent, print_reports,
};

/// Break and heal the links of a cluster that allows it
#[derive(Debug, Args)]
pub(super) struct FaultArgs {
    #[command(subcommand)]
    command: FaultCommand,
}

/// What to do to links.
#[derive(Debug, Subcommand)]
enum FaultCommand {
    /// Partition the network: drop all traffic between the two sides
    Partition {
        #[command(flatten)]
        sides: SidesArgs,
        #[command(flatten)]
        how: HowArgs,
    },
    /// Add latency in each direction
    Delay {
        /// Added one-way latency, such as 50ms
        #[arg(value_parser = parse_positive_span)]
        delay: Duration,
        #[command(flatten)]
        sides: SidesArgs,
        #[command(flatten)]
        how: HowArgs,
    },
    /// Add packet loss in each direction
    Loss {
        /// Loss rate, such as 5% or 0.1%
        #[arg(value_parser = percent)]
        loss: u16,
        #[command(flatten)]
        sides: SidesArgs,
        #[command(flatten)]
        how: HowArgs,
    },
    /// Emulate a slow link: limit what each node can send to the other side
    Rate {
        /// Rate per sending node, in bits (10Mbit/s) or bytes (1MiB/s)
        #[arg(value_parser = parse_rate)]
        rate: NonZeroU64,
        #[command(flatten)]
        sides: SidesArgs,
        #[command(flatten)]
        how: HowArgs,
    },
    /// Clear all faults; latency emulated by --wan remains
    Heal {
        #[command(flatten)]
        how: HowArgs,
    },
    /// Show active faults
    Show {
        #[command(flatten)]
        how: HowArgs,
    },
}

/// The two sides.
#[derive(Debug, Args)]
struct SidesArgs {
    /// A node or a datacenter
    #[arg(value_name = "NODE|DC")]
    one: String,
    /// Node or datacenter on the other side [default: all other nodes]
    #[arg(value_name = "NODE|DC")]
    other: Option<String>,
    /// Affect only what the first side sends to the other
    #[arg(long = "one-way", action = ArgAction::SetTrue, value_parser = flag(Ways::Both, Ways::One))]
    ways: Ways,
}

/// How to ask and print.
#[derive(Debug, Args)]
struct HowArgs {
    #[command(flatten)]
    output: ReportArg,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// `atoll fault …`.
pub(super) async fn fault(args: FaultArgs, console: &mut Console) -> Result<(), Error> {
    let set = |SidesArgs { one, other, ways }, fault| FaultOrder::Set { one, other, ways, fault };
    let (order, how) = match args.command {
        FaultCommand::Partition { sides, how } => (set(sides, LinkFault::Block), how),
        FaultCommand::Delay { delay, sides, how } => (set(sides, LinkFault::Delay(delay)), how),
        FaultCommand::Loss { loss, sides, how } => (set(sides, LinkFault::LossPerMille(loss)), how),
        FaultCommand::Rate { rate, sides: SidesArgs { one, other, ways }, how } => {
            let send = async |client: &Client| {
                limit_rate(client, &one, other.as_deref(), ways, rate).await
            };
            return run(how, send, console).await;
        }
        FaultCommand::Heal { how } => (FaultOrder::Heal, how),
        FaultCommand::Show { how } => (FaultOrder::Show, how),
    };
    run(how, async |client| apply(client, &order).await, console).await
}

async fn run(
    HowArgs { output, connect: connection }: HowArgs,
    send: impl AsyncFnOnce(&Client) -> Result<Vec<FaultReport>, FaultError>,
    console: &mut Console,
) -> Result<(), Error> {
    let client = connect(&connection, Role::Admin).await?;
    let reports = send(&client).await.map_err(Error::Fault)?;
    client.close().await;
    if output.output == ReportFormat::Json {
        return console.json(&reports);
    }
    let (out, talk) = console.writers();
    print_reports(&reports, out, talk).map_err(Error::Output)
}

fn percent(text: &str) -> Result<u16, String> {
    parse_percent(text).map_err(|error| error.to_string())
}
