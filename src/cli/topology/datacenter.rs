//! The arguments of `atoll topology add-dc` and `remove-dc`.

use atoll_protocol::ids::Name;
use clap::Args;

use super::RemovalArgs;
use crate::cli::common::ReachArgs;

/// Add a datacenter; needs the profile's admin certificate
///
/// It has no nodes yet. Add them next, and then give keyspaces replicas there: `atoll topology factor KEYSPACE DC=N`.
#[derive(Debug, Args)]
pub(super) struct AddDcArgs {
    /// Datacenter name
    #[arg(value_name = "DC")]
    pub(super) name: Name,
    #[command(flatten)]
    pub(super) reach: ReachArgs,
}

/// Take all replicas and nodes out of a datacenter; needs the profile's admin certificate
///
/// Move its clients elsewhere first. Waits until the other datacenters have everything; then stop its nodes. If the command is
/// interrupted, the cluster finishes the removal.
#[derive(Debug, Args)]
pub(super) struct RemoveDcArgs {
    /// Datacenter name
    #[arg(value_name = "DC")]
    pub(super) name: Name,
    #[command(flatten)]
    pub(super) removal: RemovalArgs,
    #[command(flatten)]
    pub(super) reach: ReachArgs,
}
