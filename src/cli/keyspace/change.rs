//! `atoll keyspace alter|grant|revoke|open`: settings, replicas, and who may use a keyspace.
//!
//! They need an admin certificate, or a grant to administer the keyspace.

use std::time::Duration;

use atoll_client::{Action, Change, Client, KeyspaceEdit, KeyspaceReport, Right};
use atoll_protocol::ids::Name;
use atoll_protocol::units::parse_positive_span;
use clap::Args;

use super::{parse_record_bytes, parse_replicas, print_report};
use crate::cli::common::ReachArgs;
use crate::cli::context::connect_as_admin_if_possible;
use crate::cli::exit::Error;
use crate::cli::output::Console;
use crate::cli::topology;
use crate::operator;

/// Change the settings or the replicas of a keyspace
///
/// What is not named stays as it is. Stored values keep their expiry, and longer ones stay readable.
#[derive(Debug, Args)]
pub(super) struct AlterArgs {
    /// Keyspace name
    name: Name,
    #[command(flatten)]
    settings: SettingsArgs,
    #[command(flatten)]
    reach: ReachArgs,
}

/// What changes.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
struct SettingsArgs {
    /// Default TTL for values written without one, such as 30d; `none` for no expiry
    #[arg(long, value_name = "DURATION", value_parser = parse_ttl)]
    ttl: Option<Ttl>,
    /// Maximum record size (key plus value), such as 64KiB; up to 1MiB
    #[arg(long, value_name = "BYTES", value_parser = parse_record_bytes)]
    record_bytes_max: Option<u32>,
    /// Replication factor per datacenter, such as eu=5,us=0; waits until the replicas are in place; needs the profile's admin certificate
    #[arg(long, value_name = "DC=N,…", value_delimiter = ',', value_parser = parse_replicas)]
    rf: Vec<(Name, u8)>,
}

/// A lifetime, which may be none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Ttl(Option<Duration>);

fn parse_ttl(text: &str) -> Result<Ttl, String> {
    match text {
        "none" => Ok(Ttl(None)),
        text => {
            parse_positive_span(text).map(|ttl| Ttl(Some(ttl))).map_err(|error| error.to_string())
        }
    }
}

/// Let a client use a keyspace; with the first grant, all others are kept out
///
/// A client without a grant is answered as if there were no such keyspace. Administrators may do everything.
#[derive(Debug, Args)]
pub(super) struct GrantArgs {
    /// Keyspace name
    name: Name,
    /// Name in the client's certificate, as passed to `atoll cert client NAME`
    client: Name,
    /// Permission: read, write (includes read) or administer (includes both)
    #[arg(value_name = "read|write|administer", value_parser = parse_right)]
    right: Right,
    #[command(flatten)]
    reach: ReachArgs,
}

fn parse_right(text: &str) -> Result<Right, String> {
    match text.to_ascii_lowercase().as_str() {
        "read" => Ok(Right::Read),
        "write" => Ok(Right::Write),
        "administer" | "admin" => Ok(Right::Administer),
        _ => Err("write `read`, `write` or `administer`".to_owned()),
    }
}

/// Take the grant of a client back
///
/// Fails if the client has no grant. After the last one, only administrators may use the keyspace; `atoll keyspace open` lets every
/// client in.
#[derive(Debug, Args)]
pub(super) struct RevokeArgs {
    /// Keyspace name
    name: Name,
    /// The name in the client's certificate
    client: Name,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Let every client use a keyspace, as before its first grant
#[derive(Debug, Args)]
pub(super) struct OpenArgs {
    /// Keyspace name
    name: Name,
    #[command(flatten)]
    reach: ReachArgs,
}

/// `atoll keyspace alter`.
pub(super) async fn alter(args: AlterArgs, console: &mut Console) -> Result<(), Error> {
    let AlterArgs { name, settings: SettingsArgs { ttl, record_bytes_max, rf }, reach } = args;
    let client = connect_as_admin_if_possible(&reach.connect).await?;
    let ttl = ttl.map(|Ttl(ttl)| KeyspaceEdit::Ttl(ttl));
    let bytes = record_bytes_max.map(KeyspaceEdit::RecordBytesMax);
    let edits = ttl.into_iter().chain(bytes).collect();
    let changed = match rf.is_empty() {
        true => send(&client, Change::Keyspace { keyspace: name, edits, factors: rf }).await?,
        false => topology::alter(&client, &name, edits, rf, console).await?,
    };
    client.close().await;
    print_report(&changed, reach.output.output, console)
}

/// `atoll keyspace grant`.
pub(super) async fn grant(args: GrantArgs, console: &mut Console) -> Result<(), Error> {
    let GrantArgs { name, client, right, reach } = args;
    change(&name, KeyspaceEdit::Grant(client, right), &reach, console).await
}

/// `atoll keyspace revoke`.
pub(super) async fn revoke(args: RevokeArgs, console: &mut Console) -> Result<(), Error> {
    let RevokeArgs { name, client, reach } = args;
    change(&name, KeyspaceEdit::Revoke(client), &reach, console).await
}

/// `atoll keyspace open`.
pub(super) async fn open(args: OpenArgs, console: &mut Console) -> Result<(), Error> {
    change(&args.name, KeyspaceEdit::Open, &args.reach, console).await
}

async fn change(
    name: &Name,
    edit: KeyspaceEdit,
    reach: &ReachArgs,
    console: &mut Console,
) -> Result<(), Error> {
    let client = connect_as_admin_if_possible(&reach.connect).await?;
    let changed = send(&client, edit_of(name, edit)).await?;
    client.close().await;
    print_report(&changed, reach.output.output, console)
}

/// The change that makes one `edit` to keyspace `name`.
pub(super) fn edit_of(name: &Name, edit: KeyspaceEdit) -> Change {
    Change::Keyspace { keyspace: name.clone(), edits: vec![edit], factors: Vec::new() }
}

/// Makes a change of a keyspace; returns the keyspace afterwards.
pub(super) async fn send(client: &Client, change: Change) -> Result<KeyspaceReport, Error> {
    let (report, _) = operator::send(client, &change).await.map_err(Error::change)?;
    if let Some(action) = report.actions.iter().find(|action| action.code == Action::NO_SUCH_GRANT)
    {
        return Err(Error::usage(&action.detail, "nothing was changed; check the name"));
    }
    let silent =
        || Error::usage("the node did not describe the keyspace", "see `atoll keyspace list`");
    report.keyspace.ok_or_else(silent)
}
