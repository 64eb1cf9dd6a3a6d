//! `atoll topology local-address`, and `add --local-address`.

use std::time::Duration;

use atoll_admin::plan::syntax::{Place, parse_address};
use atoll_client::admin::NewNode;
use atoll_client::{Name, Role};
use atoll_protocol::units::is_word;
use atoll_protocol::wire::Method;
use atoll_protocol::wire::methods::{AddNode, NetworkSettings, SetLocalAddress};
use clap::Args;

use super::{AddArgs, show};
use crate::cli::common::ReachArgs;
use crate::cli::context::connect;
use crate::cli::exit::Error;
use crate::cli::members::{Changed, Member};
use crate::cli::output::Console;
use crate::cli::source;

/// A node learns of a change within a few round trips. The command waits for that at most 50 × 100 ms = 5 s.
const POLLS_MAX: usize = 50;

/// The pause between two of these polls.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub(super) struct LocalAddressArgs {
    /// Node name
    node: Name,
    /// Address at which nodes of the same datacenter reach it, or `none` to use its main address
    #[arg(value_name = "HOST[:PORT]", value_parser = parse_address_or_none)]
    address: String,
    #[command(flatten)]
    reach: ReachArgs,
}

pub(super) async fn set(args: LocalAddressArgs, console: &mut Console) -> Result<(), Error> {
    let address = (!is_word(&args.address, "none")).then_some(args.address);
    send(&SetLocalAddress::new(args.node.clone(), address), &args.node, &args.reach, console).await
}

pub(super) async fn add(args: &AddArgs, local: &str, console: &mut Console) -> Result<(), Error> {
    let Place { dc, rack, node } = args.place.clone();
    let node = NewNode { node, dc, rack, address: args.address.clone() };
    send(
        &AddNode::new(node, args.capacity, local.to_owned()),
        &args.place.node,
        &args.reach,
        console,
    )
    .await
}

fn parse_address_or_none(text: &str) -> Result<String, String> {
    if is_word(text, "none") { Ok(text.to_owned()) } else { parse_address(text) }
}

async fn send(
    params: &impl Method<Reply = NetworkSettings>,
    node: &Name,
    reach: &ReachArgs,
    console: &mut Console,
) -> Result<(), Error> {
    let client = connect(&reach.connect, Role::Admin).await?;
    let network = client.call(params).await.map_err(Error::change)?;
    let mut topology = client.topology().await.map_err(atoll_admin::Error::Unfinished)?;
    // The reply has no topology, and the node that is asked for one may not know a new node yet.
    for _ in 0..POLLS_MAX {
        if Member::all(&topology).iter().any(|member| member.name == *node) {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        topology = client.topology().await.map_err(atoll_admin::Error::Unfinished)?;
    }
    let changed = Changed { topology: Some(&topology), network: Some(&network) };
    source::follow_change(&reach.connect, &client, changed, console).await;
    show::print(client, &topology, Vec::new(), reach.output.output, console).await
}
