//! `atoll topology factor`: changes how many replicas a keyspace has, and waits until they are there.

use atoll_admin::plan::alter_keyspace;
use atoll_admin::plan::syntax::parse_replicas;
use atoll_client::admin::AlterKeyspace;
use atoll_client::{Name, Role};
use clap::Args;

use crate::cli::common::ReachArgs;
use crate::cli::context::connect;
use crate::cli::exit::Error;
use crate::cli::keyspace::print;
use crate::cli::output::Console;

/// Change how many replicas a keyspace has; needs the profile's admin certificate
///
/// Data is copied while the cluster serves, with all consistency guarantees. Waits until the new replicas are in use. If it is
/// interrupted, the change goes on. To take it back, write the numbers from before.
#[derive(Debug, Args)]
pub(super) struct FactorArgs {
    /// Keyspace name
    keyspace: Name,
    /// Replication factor per datacenter, such as eu=3,us=2; 0 means no replicas. Unlisted datacenters are unchanged
    #[arg(value_name = "DC=N,…", required = true, value_delimiter = ',', value_parser = parse_replicas)]
    factors: Vec<(Name, u8)>,
    #[command(flatten)]
    reach: ReachArgs,
}

/// `atoll topology factor`.
pub(super) async fn change(args: FactorArgs, console: &mut Console) -> Result<(), Error> {
    let FactorArgs { keyspace: name, factors, reach: ReachArgs { output, connect: reach } } = args;
    let client = connect(&reach, Role::Admin).await?;
    let settings = client.keyspace_settings().await.map_err(Error::read)?;
    let mut params = AlterKeyspace::new(name, Default::default());
    params.replication_factor = factors;
    let changed = alter_keyspace(&client, &params, &mut |line| console.talk(line)).await?;
    client.close().await;
    print(&changed.definition, &settings, output.output, console)
}
