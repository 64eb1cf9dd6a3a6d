//! `atoll query`: finds values by a secondary index, and prints them like `atoll scan`.

use std::ffi::OsString;

use atoll_client::Level;
use atoll_protocol::ids::Name;
use atoll_protocol::index::Bounds;
use clap::Args;

use super::scan::PagesArgs;
use crate::cli::common::{ConnectArgs, KeyspaceArg, key_bytes};
use crate::cli::context::connect_for;
use crate::cli::exit::Error;
use crate::cli::output::Console;

#[derive(Debug, Args)]
#[command(allow_negative_numbers = true)]
#[command(mut_arg("keyspace", |keyspace| keyspace.help("Keyspace of the index")))]
#[command(mut_arg("reverse", |reverse| reverse.help("List the values in descending order")))]
pub(in crate::cli) struct QueryArgs {
    /// Index name
    index: Name,
    #[command(flatten)]
    keyspace: KeyspaceArg,
    /// Key group to search; only for an index with --per-group, which requires it
    #[arg(long, value_name = "GROUP")]
    group: Option<OsString>,
    /// Value of the first field; repeat it for the following fields
    #[arg(long, value_name = "VALUE")]
    eq: Vec<String>,
    /// Lower bound (exclusive)
    #[arg(long, value_name = "VALUE")]
    gt: Option<String>,
    /// Lower bound (inclusive)
    #[arg(long, value_name = "VALUE")]
    gte: Option<String>,
    /// Upper bound (exclusive)
    #[arg(long, value_name = "VALUE")]
    lt: Option<String>,
    /// Upper bound (inclusive)
    #[arg(long, value_name = "VALUE")]
    lte: Option<String>,
    /// Literal prefix of a string or bytes field
    #[arg(long, value_name = "VALUE")]
    prefix: Option<String>,
    /// Consistency level [default: the profile's read level]
    #[arg(long, value_name = "LEVEL")]
    level: Option<Level>,
    #[command(flatten)]
    pages: PagesArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// `atoll query`.
pub(in crate::cli) async fn query(args: QueryArgs, console: &mut Console) -> Result<(), Error> {
    let mut bounds = Bounds::default();
    bounds.group = args.group.map(|group| key_bytes(group).into());
    bounds.eq = args.eq;
    [bounds.gt, bounds.gte, bounds.lt, bounds.lte, bounds.prefix] =
        [args.gt, args.gte, args.lt, args.lte, args.prefix];
    let (keyspace, index) = (args.keyspace.keyspace, args.index);
    let client = connect_for(&args.connect, &keyspace).await?;
    let mut query = client.keyspace(keyspace.as_str()).query(index.as_str()).within(bounds);
    if let Some(level) = args.level {
        query = query.level(level);
    }
    let nothing = |_| format!("no value in index `{index}` of keyspace `{keyspace}` matches");
    args.pages.print(query.into_scan(), &keyspace, nothing, console).await?;
    client.close().await;
    Ok(())
}
