//! `atoll topology factor`: changes how many replicas a keyspace has, and waits until they are there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_client::{
    Change, Client, Invalid, KeyspaceDefinition, KeyspaceEdit, KeyspaceReport, Role, TopologyEdit,
};
use atoll_protocol::ids::Name;
use clap::Args;

use super::pending::stage;
use super::plan::refuse_full_disks;
use crate::cli::common::ReachArgs;
use crate::cli::context::connect;
use crate::cli::exit::Error;
use crate::cli::keyspace::{parse_replicas, print};
use crate::cli::output::Console;
use crate::operator::{self, obstacle, wait_until_known};

/// How often progress is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Change how many replicas a keyspace has; needs the profile's admin certificate
///
/// Data is copied while the cluster serves, and every level holds all the while. Waits until the new replicas count. If it is
/// interrupted, the change goes on. To take it back, write the numbers from before.
#[derive(Debug, Args)]
pub(super) struct FactorArgs {
    /// Keyspace name
    keyspace: Name,
    /// Replication factor per datacenter, such as eu=3; 0 means no replicas. Unlisted datacenters are unchanged
    #[arg(value_name = "DC=N", required = true, value_parser = parse_replicas)]
    factors: Vec<(Name, u8)>,
    #[command(flatten)]
    reach: ReachArgs,
}

/// `atoll topology factor`.
pub(super) async fn change(args: FactorArgs, console: &mut Console) -> Result<(), Error> {
    let FactorArgs { keyspace: name, factors, reach: ReachArgs { output, connect: reach } } = args;
    let client = connect(&reach, Role::Admin).await?;
    let changed = alter(&client, &name, Vec::new(), factors, console).await?;
    client.close().await;
    print(&changed.definition, output.output, console)
}

/// Makes `edits` to keyspace `name` and gives it `factors` in some datacenters, as one change. Waits until the new replicas count, and
/// returns the keyspace as it is then.
pub(in crate::cli) async fn alter(
    client: &Client,
    name: &Name,
    edits: Vec<KeyspaceEdit>,
    factors: Vec<(Name, u8)>,
    console: &mut Console,
) -> Result<KeyspaceReport, Error> {
    let keyspaces = client.keyspaces().await.map_err(Error::read)?;
    let keyspace = named(&keyspaces, name)?;
    refuse_full_disks(client, &[replication(keyspace, &factors)]).await.map_err(Error::change)?;
    let change = Change::Keyspace { keyspace: name.clone(), edits, factors };
    let (report, mut topology) = operator::send(client, &change).await.map_err(Error::change)?;
    report.actions.iter().for_each(|action| console.talk(&action.detail));
    let id = report.keyspace.map_or(keyspace.id, |changed| changed.definition.id);
    let mut told = String::new();
    while let Some(next) = topology.next_factors(id) {
        let obstacle = obstacle(client, &topology).await.map(|obstacle| format!("; {obstacle}"));
        let news = format!("`{name}`: {}{}", stage(next), obstacle.unwrap_or_default());
        if told != news {
            console.talk(&news);
            told = news;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        topology = client.topology().await.map_err(Error::Unfinished)?;
    }
    if let Some(warning) = wait_until_known(client, topology.epoch()).await {
        console.talk(&warning);
    }
    let reports = client.keyspace_reports().await.map_err(Error::Unfinished)?;
    let changed = reports.into_iter().find(|report| report.definition.id == id);
    changed.ok_or_else(|| Error::read(Invalid::UnknownKeyspace { name: name.clone() }.into()))
}

/// The keyspace `name`.
pub(super) fn named<'a>(
    keyspaces: &'a [Arc<KeyspaceDefinition>],
    name: &Name,
) -> Result<&'a Arc<KeyspaceDefinition>, Error> {
    let found = keyspaces.iter().find(|keyspace| keyspace.name == *name);
    found.ok_or_else(|| Error::change(Invalid::UnknownKeyspace { name: name.clone() }.into()))
}

/// Has `keyspace` get `factors`; it keeps its replicas in datacenters that are not named.
pub(super) fn replication(keyspace: &KeyspaceDefinition, factors: &[(Name, u8)]) -> TopologyEdit {
    let mut wanted: BTreeMap<Name, u8> = keyspace.replication_factor.clone();
    wanted.extend(factors.iter().cloned());
    TopologyEdit::Replicate { keyspace: keyspace.id, factors: wanted.into_iter().collect() }
}
