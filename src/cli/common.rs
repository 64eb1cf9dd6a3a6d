//! Arguments that several commands share, and how their texts become values.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::DEFAULT_KEYSPACE_NAME;
use atoll_protocol::units::parse_positive_span;
use clap::Args;

use super::exit::Error;
use super::output::ReportFormat;

/// Heading of the options that say how to reach the cluster.
pub(super) const CONNECTION: &str = "Connection";

/// How to reach the cluster.
#[derive(Clone, Debug, Args)]
pub(super) struct ConnectArgs {
    /// Client profile (addresses, certificates) [default: $ATOLL_PROFILE, ./.atoll/client.toml or ~/.config/atoll/client.toml]
    #[arg(long, value_name = "FILE", help_heading = CONNECTION)]
    pub(super) profile: Option<PathBuf>,
    /// Datacenter for LOCAL consistency levels [default: from the profile, or the nearest]
    #[arg(long, value_name = "DC", help_heading = CONNECTION)]
    pub(super) dc: Option<Name>,
    /// Request timeout, such as 500ms [default: from the profile, or 1s]
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_span, help_heading = CONNECTION)]
    pub(super) deadline: Option<Duration>,
}

/// Which keyspace.
#[derive(Clone, Debug, Args)]
pub(super) struct KeyspaceArg {
    /// Keyspace of the key
    #[arg(short, long, value_name = "NAME", env = "ATOLL_KEYSPACE", hide_env_values = true, default_value = DEFAULT_KEYSPACE_NAME)]
    pub(super) keyspace: Name,
}

/// How to print a report.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct ReportArg {
    /// Output format
    #[arg(short, long, value_enum, ignore_case = true, value_name = "FORMAT", default_value_t = ReportFormat::Table)]
    pub(super) output: ReportFormat,
}

/// Where a command on every node goes, and how its reports are printed.
#[derive(Debug, Args)]
pub(super) struct ReachArgs {
    #[command(flatten)]
    pub(super) output: ReportArg,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
}

/// Fails if a command that changes something did not reach every node; of each, its name and why it was not told.
pub(super) fn all_told<'a>(
    nodes: impl Iterator<Item = (&'a Name, Option<&'a String>)>,
) -> Result<(), Error> {
    let silent = nodes.filter_map(|(node, reason)| Some((node, reason?)));
    let problems: Vec<String> =
        silent.map(|(node, reason)| format!("{node} was not told: {reason}")).collect();
    if problems.is_empty() { Ok(()) } else { Err(Error::Degraded { problems }) }
}

/// A key as its bytes.
pub(super) fn key_bytes(key: OsString) -> Vec<u8> {
    key.into_vec()
}
