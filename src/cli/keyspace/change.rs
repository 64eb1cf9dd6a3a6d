//! `atoll keyspace alter|grant|revoke|open|close`: settings, replicas, and who may use a keyspace.
//!
//! They need an admin certificate, or a grant to administer the keyspace.

use atoll_admin::plan::alter_keyspace;
use atoll_client::Client;
use atoll_client::admin::{Action, AlterKeyspace, Change, KeyspaceEdit, KeyspaceReport, Right};
use atoll_protocol::ids::Name;
use clap::Args;

use super::settings::SettingsArgs;
use super::{close_and_print, parse_replicas};
use crate::cli::client::unknown_name_warning;
use crate::cli::common::ReachArgs;
use crate::cli::context::connect_as_admin_if_possible;
use crate::cli::exit::Error;
use crate::cli::output::Console;

/// Change the settings or the replicas of a keyspace
///
/// What is not named stays as it is. Stored values keep their expiry, and longer ones stay readable.
#[derive(Debug, Args)]
pub(super) struct AlterArgs {
    /// Keyspace name
    name: Name,
    #[command(flatten)]
    settings: SettingsArgs,
    /// Replication factor per datacenter, such as eu=5,us=0; waits until the replicas are in place; needs the profile's admin certificate
    #[arg(long, value_name = "DC=N,…", value_delimiter = ',', value_parser = parse_replicas)]
    rf: Vec<(Name, u8)>,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Let a client use a keyspace; with the first grant, all others are kept out
///
/// A client without a grant is answered as if there were no such keyspace. Administrators may do everything.
#[derive(Debug, Args)]
pub(super) struct GrantArgs {
    /// Keyspace name
    name: Name,
    /// Client name, as in its certificate or password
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
    /// Client name, as in its certificate or password
    client: Name,
    #[command(flatten)]
    reach: ReachArgs,
}

#[derive(Debug, Args)]
pub(super) struct OpenArgs {
    /// Keyspace name
    name: Name,
    #[command(flatten)]
    reach: ReachArgs,
}

/// `atoll keyspace alter`.
pub(super) async fn alter(args: AlterArgs, console: &mut Console) -> Result<(), Error> {
    let AlterArgs { name, settings, rf, reach } = args;
    let mut params = AlterKeyspace::new(name, settings.into());
    params.replication_factor = rf;
    if params.settings.is_empty() && params.replication_factor.is_empty() {
        let fix = "give a setting such as --ttl, or --rf; see `atoll keyspace alter --help`";
        return Err(Error::usage("there is nothing to change", fix));
    }
    let client = connect_as_admin_if_possible(&reach.connect).await?;
    let changed = alter_keyspace(&client, &params, &mut |line| console.talk(line)).await?;
    if params.settings.residency.is_some() {
        super::residency::announce(&client, &params.name, console).await;
    }
    close_and_print(client, &changed, reach.output.output, console).await
}

/// `atoll keyspace grant`.
pub(super) async fn grant(args: GrantArgs, console: &mut Console) -> Result<(), Error> {
    let GrantArgs { name, client: grantee, right, reach } = args;
    let client: Client = connect_as_admin_if_possible(&reach.connect).await?;
    let warning: Option<String> = unknown_name_warning(&client, &grantee).await;
    let changed: KeyspaceReport =
        send(&client, edit_of(&name, KeyspaceEdit::Grant(grantee, right))).await?;
    warning.iter().for_each(|warning| console.talk(warning));
    close_and_print(client, &changed, reach.output.output, console).await
}

/// `atoll keyspace close`.
pub(super) async fn close(args: OpenArgs, console: &mut Console) -> Result<(), Error> {
    let client: Client = connect_as_admin_if_possible(&args.reach.connect).await?;
    let change = Change::Keyspace {
        keyspace: args.name,
        edits: KeyspaceEdit::closing().into(),
        factors: Vec::new(),
    };
    let changed: KeyspaceReport = send(&client, change).await?;
    close_and_print(client, &changed, args.reach.output.output, console).await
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
    close_and_print(client, &changed, reach.output.output, console).await
}

/// The change that makes one `edit` to keyspace `name`.
pub(super) fn edit_of(name: &Name, edit: KeyspaceEdit) -> Change {
    Change::Keyspace { keyspace: name.clone(), edits: vec![edit], factors: Vec::new() }
}

/// Makes a change of a keyspace; returns the keyspace afterwards.
pub(super) async fn send(client: &Client, change: Change) -> Result<KeyspaceReport, Error> {
    let (report, _) = client.change(change).await.map_err(Error::change)?;
    if let Some(action) = report.actions.iter().find(|action| action.code == Action::NO_SUCH_GRANT)
    {
        return Err(Error::usage(&action.detail, "nothing was changed; check the name"));
    }
    report.keyspace.ok_or_else(not_described)
}

fn not_described() -> Error {
    Error::usage("the node did not describe the keyspace", "see `atoll keyspace list`")
}
