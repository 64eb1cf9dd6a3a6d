//! `atoll topology local-address`, and `add --local-address`.

use atoll_admin::plan::syntax::{Place, parse_address};
use atoll_client::admin::NewNode;
use atoll_client::{Name, Role};
use atoll_protocol::units::is_word;
use atoll_protocol::wire::Method;
use atoll_protocol::wire::methods::{AddNode, SetLocalAddress};
use clap::Args;

use super::{AddArgs, show};
use crate::cli::common::ReachArgs;
use crate::cli::context::connect;
use crate::cli::exit::Error;
use crate::cli::output::Console;
use crate::cli::source;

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
    send(&SetLocalAddress::new(args.node, address), &args.reach, console).await
}

pub(super) async fn add(args: &AddArgs, local: &str, console: &mut Console) -> Result<(), Error> {
    let Place { dc, rack, node } = args.place.clone();
    let node = NewNode { node, dc, rack, address: args.address.clone() };
    send(&AddNode::new(node, args.capacity, local.to_owned()), &args.reach, console).await
}

fn parse_address_or_none(text: &str) -> Result<String, String> {
    if is_word(text, "none") { Ok(text.to_owned()) } else { parse_address(text) }
}

async fn send(params: &impl Method, reach: &ReachArgs, console: &mut Console) -> Result<(), Error> {
    let client = connect(&reach.connect, Role::Admin).await?;
    client.call(params).await.map_err(Error::change)?;
    let topology = client.topology().await.map_err(atoll_admin::Error::Unfinished)?;
    source::follow_change(&reach.connect, &client, console).await;
    show::print(client, &topology, Vec::new(), reach.output.output, console).await
}
