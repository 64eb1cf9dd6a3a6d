//! `atoll repair accept-loss`: gives up a node's damaged data that has no other replica.

use std::collections::BTreeSet;

use atoll_client::Role;
use atoll_protocol::ids::Name;
use atoll_protocol::wire::methods::AcceptLoss;
use clap::Args;
use serde::Serialize;

use crate::cli::common::{ReachArgs, all_told};
use crate::cli::context::connect;
use crate::cli::exit::{Error, Intent};
use crate::cli::output::{Console, ReportFormat};

#[derive(Debug, Args)]
pub(super) struct AcceptLossArgs {
    /// The node that reports the damage
    node: Name,
    #[command(flatten)]
    reach: ReachArgs,
}

#[derive(Serialize)]
struct Accepted {
    node: Name,
    keyspaces: BTreeSet<Name>,
}

pub(super) async fn accept_loss(
    AcceptLossArgs { node, reach }: AcceptLossArgs,
    console: &mut Console,
) -> Result<(), Error> {
    let client = connect(&reach.connect, Role::Admin).await?;
    let replies = client.call(&AcceptLoss::new(node.clone())).await;
    client.close().await;
    let replies = replies.map_err(|error| Error::Client { error, intent: Intent::Change })?;
    let Some(reply) = replies.into_iter().find(|reply| reply.node == node) else {
        return Err(Error::usage(
            format!("there is no node `{node}`"),
            "`atoll status` lists the nodes",
        ));
    };
    all_told([(&node, reply.result.as_ref().err())].into_iter())?;
    let keyspaces: BTreeSet<Name> = reply.result.unwrap_or_default();
    let names = keyspaces.iter().map(Name::as_str).collect::<Vec<_>>().join(", ");
    match reach.output.output {
ReportFormat::Json => console.json(&Accepted { node, keyspaces }),
ReportFormat::Table if names.is_empty() => console.data(format!("{node} reports no damaged data without another replica; nothing was changed")),
ReportFormat::Table => console.data(format!(
            "{node} is discarding damaged data of: {names}\nRestore these keyspaces once `atoll status` no longer names them."
)),
}
}
