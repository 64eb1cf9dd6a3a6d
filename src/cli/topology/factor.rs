//! `atoll topology factor`: changes how many replicas a keyspace has, and waits until they are there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_client::{
    Client, Error as ClientError, Invalid, KeyspaceDefinition, Role, Topology, TopologyEdit,
};
use atoll_protocol::ids::Name;
use clap::Args;

use super::explained;
use super::plan::refuse_full_disks;
use crate::cli::common::ReachArgs;
use crate::cli::context::connect;
use crate::cli::exit::Error;
use crate::cli::keyspace::{parse_replicas, print};
use crate::cli::output::Console;
use crate::leave::{away, wait_until_known};
use crate::mutants::{Mutant, seeded_bug};

/// Between two looks at how far it is.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Change how many replicas a keyspace has; needs the profile's admin certificate
///
/// Data is copied while the cluster serves, and every level holds all the while. Waits until the new replicas count. If it is
/// interrupted, the change goes on. To take it back, write the numbers from before.
#[derive(Debug, Args)]
pub(super) struct FactorArgs {
    /// Its name
    keyspace: Name,
    /// Replicas in a datacenter, such as eu=3. Datacenters that are not named keep theirs; 0 is none
    #[arg(value_name = "DC=N", required = true, value_parser = parse_replicas)]
    factors: Vec<(Name, u8)>,
    #[command(flatten)]
    reach: ReachArgs,
}

/// `atoll topology factor`.
pub(super) async fn change(args: FactorArgs, console: &mut Console) -> Result<(), Error> {
    let FactorArgs { keyspace: name, factors, reach: ReachArgs { output, connect: reach } } = args;
    let client = connect(&reach, Role::Admin).await?;
    let changed = set_factors(&client, &name, factors, console).await?;
    client.close().await;
    changed.map_or(Ok(()), |keyspace| print(&keyspace, output.output, console))
}

/// Has keyspace `name` get other replicas in some datacenters, and waits until they count. The keyspace as it is then.
pub(in crate::cli) async fn set_factors(
    client: &Client,
    name: &Name,
    factors: Vec<(Name, u8)>,
    console: &mut Console,
) -> Result<Option<Arc<KeyspaceDefinition>>, Error> {
    let keyspaces = client.keyspaces().await.map_err(Error::read)?;
    let keyspace = named(&keyspaces, name)?.clone();
    let id = keyspace.id;
    let edits = [replication(&keyspace, &factors)];
    refuse_full_disks(client, &edits).await.map_err(explained)?;
    let mut tell = |news: &str| console.talk(news);
    let changed = replicate(client, vec![(keyspace, factors)], &mut tell).await;
    changed.map_err(explained)?;
    let keyspaces = client.keyspaces().await.map_err(Error::read)?;
    Ok(keyspaces.into_iter().find(|keyspace| keyspace.id == id))
}

/// The keyspace `name`.
pub(super) fn named<'a>(
    keyspaces: &'a [Arc<KeyspaceDefinition>],
    name: &Name,
) -> Result<&'a Arc<KeyspaceDefinition>, Error> {
    let found = keyspaces.iter().find(|keyspace| keyspace.name == *name);
    found.ok_or_else(|| Error::write(Invalid::UnknownKeyspace { name: name.clone() }.into()))
}

/// Has `keyspace` get `factors`; it keeps its replicas in datacenters that are not named.
pub(super) fn replication(keyspace: &KeyspaceDefinition, factors: &[(Name, u8)]) -> TopologyEdit {
    let mut wanted: BTreeMap<Name, u8> = keyspace.replication_factor.clone();
    if seeded_bug(Mutant::UnnamedDcMeansZero) {
        wanted.clear();
    }
    wanted.extend(factors.iter().cloned());
    TopologyEdit::Replicate { keyspace: keyspace.id, factors: wanted.into_iter().collect() }
}

/// A keyspace, and the replicas that it is to have in some datacenters.
pub(super) type Change = (Arc<KeyspaceDefinition>, Vec<(Name, u8)>);

/// Has keyspaces get other replicas in some datacenters, and waits for them. `tell` hears how far that is, whenever it changes.
pub(super) async fn replicate(
    client: &Client,
    changes: Vec<Change>,
    tell: &mut impl FnMut(&str),
) -> Result<(), ClientError> {
    let edit = |(keyspace, factors): &Change| replication(keyspace, factors);
    let mut topology = client.change_topology(changes.iter().map(edit).collect()).await?;
    let mut told = String::new();
    let stage_of = |topology: &Topology| {
        changes.iter().find_map(|(keyspace, _)| {
            let next = topology.next_factors(keyspace.id)?;
            let stage = match next.joint {
                None => "its new replicas copy the data",
                Some(_) => "for some seconds, its old and its new replicas count",
            };
            Some(format!("`{}`: {stage}", keyspace.name))
        })
    };
    while let Some(mut news) = stage_of(&topology) {
        if let Some(away) = away(client, &topology).await {
            news +=
                &format!("; this waits for {away}: start what is down, or remove it with --lost");
        }
        if told != news {
            tell(&news);
            told = news;
        }
        tokio::time::sleep(LOOK_EVERY).await;
        topology = client.topology().await?;
    }
    if let Some(warning) = wait_until_known(client, topology.epoch()).await {
        tell(&warning);
    }
    Ok(())
}
