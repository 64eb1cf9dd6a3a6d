//! `atoll keyspace …`: create, list and show; `change.rs` has settings and grants, `drop.rs` what takes keyspaces away and back.
//!
//! Creating needs the admin certificate of the profile; the node checks the definition against the topology and reports
//! every problem. If a name was defined twice, `list` shows the other definition under its own name and says of which keyspace it is.

use atoll_admin::operator::pending_factors;
use atoll_admin::plan::syntax::parse_replicas;
use atoll_client::admin::{CreateKeyspace, KeyspaceReport};
use atoll_client::{Client, Conflict, Error as ClientError, Invalid, Role};
use atoll_protocol::ids::Name;
use atoll_protocol::token::{GROUP_BYTES_MAX, Grouping};
use atoll_protocol::types::Kind;
use atoll_protocol::wire::methods::{ClientPolicy, KeyspaceSize};
use clap::{Args, Subcommand};

use super::common::{ConnectArgs, ReportArg};
use super::context::{connect, connect_as_admin_if_possible};
use super::exit::Error;
use super::output::{Console, ReportFormat, counted};

mod access;
mod change;
mod drop;
mod output;
pub(super) mod residency;
pub(super) mod kind;
pub(super) mod settings;
mod usage;
#[cfg(test)]
mod tests;

use access::DefaultAccessArgs;
pub(super) use access::access_note;
use change::{AlterArgs, GrantArgs, OpenArgs, RevokeArgs};
use drop::{DropArgs, EraseArgs, RestoreArgs};
pub(super) use output::print;
use output::{SizesById, list, print_report, report_json};
use settings::SettingsArgs;
use usage::UsageArgs;

/// Create, show, change and drop keyspaces, and say who may use them
#[derive(Debug, Args)]
pub(super) struct KeyspaceArgs {
    #[command(subcommand)]
    command: KeyspaceCommand,
}

/// What to do with keyspaces.
#[derive(Debug, Subcommand)]
enum KeyspaceCommand {
    /// Create a keyspace; needs the profile's admin certificate
    Create(CreateArgs),
    /// List all keyspaces with their sizes
    List(ListArgs),
    /// Show one keyspace
    Show(ShowArgs),
    /// Show key counts, sizes and the largest key groups of keyspaces
    Usage(UsageArgs),
    /// Change the settings or replication factors of a keyspace
    Alter(AlterArgs),
    /// Grant a client access to a keyspace; after the first grant, clients without one are denied
    Grant(GrantArgs),
    /// Revoke a client's grant
    Revoke(RevokeArgs),
    /// Open a keyspace to all clients, and remove its grants
    Open(OpenArgs),
    /// Close a keyspace to clients without a grant
    Close(OpenArgs),
    /// Show or change whether new keyspaces are open to all clients; existing ones keep their access
    DefaultAccess(DefaultAccessArgs),
    /// Drop a keyspace; by default it can be restored for a week
    Drop(DropArgs),
    /// Restore a dropped keyspace with its data
    #[command(alias = "undrop")]
    Restore(RestoreArgs),
    /// Delete the data of a dropped keyspace now, permanently
    Erase(EraseArgs),
}

/// Create a keyspace; needs the profile's admin certificate
#[derive(Debug, Args)]
struct CreateArgs {
    /// Keyspace name
    name: Name,
    /// Replication factor per datacenter, such as eu=3,us=0; name every datacenter that `default` uses, or use --residency [default: those of `default`]
    #[arg(long, value_name = "DC=N,…", value_delimiter = ',', value_parser = parse_replicas)]
    rf: Vec<(Name, u8)>,
    /// How concurrent writes are handled: siblings (keep all), lww (last write wins), merged (combine counters, maps and sets) or serial (consensus per key, for conditions and leases); cannot be changed later [default: siblings]
    #[arg(long, value_name = kind::NAMES, value_parser = kind::parse, conflicts_with_all = ["conflict", "data_types"])]
    kind: Option<Kind>,
    /// Same as --kind, without merged
    #[arg(long, value_name = "siblings|lww|serial", default_value = "siblings", value_parser = parse_mode)]
    conflict: Kind,
    /// Same as --kind merged
    #[arg(long)]
    data_types: bool,
    #[command(flatten)]
    settings: SettingsArgs,
    #[command(flatten)]
    grouping: GroupingArgs,
    #[command(flatten)]
    output: ReportArg,
    #[command(flatten)]
    connect: ConnectArgs,
}

fn parse_mode(text: &str) -> Result<Kind, &'static str> {
    match text.parse() {
        Ok(Conflict::Siblings) => Ok(Kind::Siblings),
        Ok(Conflict::Lww) => Ok(Kind::Lww),
        Err(_) if atoll_protocol::units::is_word(text, "serial") => Ok(Kind::Serial),
        Err(_) => {
            Err("it is not a conflict mode: write `siblings`, `lww` or `serial`, or use --kind")
        }
    }
}

/// Which keys lie together.
#[derive(Clone, Copy, Debug, Args)]
#[group(multiple = false)]
struct GroupingArgs {
    /// Group keys by the prefix before this separator; a group is stored together and sorted, so `atoll scan user:42/` is fast
    #[arg(long, value_name = "CHARACTER", value_parser = parse_separator)]
    group_by: Option<u8>,
    /// Group keys by their first N bytes; a group is stored together and sorted
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=i64::from(GROUP_BYTES_MAX)))]
    group_bytes: Option<u8>,
}

impl GroupingArgs {
    fn grouping(self) -> Grouping {
        let by = self.group_by.map(Grouping::Before);
        by.or(self.group_bytes.map(Grouping::First)).unwrap_or_default()
    }
}

/// List all keyspaces
#[derive(Debug, Args)]
struct ListArgs {
    /// List dropped keyspaces that can be restored; needs the profile's admin certificate
    #[arg(long)]
    dropped: bool,
    #[command(flatten)]
    output: ReportArg,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Show one keyspace
#[derive(Debug, Args)]
struct ShowArgs {
    /// Keyspace name
    name: Name,
    #[command(flatten)]
    output: ReportArg,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// `atoll keyspace …`.
pub(super) async fn keyspace(args: KeyspaceArgs, console: &mut Console) -> Result<(), Error> {
    match args.command {
        KeyspaceCommand::Create(args) => create(args, console).await,
        KeyspaceCommand::List(args) if args.dropped => drop::list(&args, console).await,
        KeyspaceCommand::List(args) => {
            let client = connect_as_admin_if_possible(&args.connect).await?;
            let mut reports: Vec<KeyspaceReport> =
                client.keyspace_reports().await.map_err(Error::read)?;
            reports.retain(|report| report.dropped_until.is_none());
            let policy: Option<ClientPolicy> = access::policy(&client).await;
            let topology = client.topology().await.map_err(Error::read)?;
            let pending = pending_factors(&client, &topology).await;
            let settings = client.keyspace_settings().await.map_err(Error::read)?;
            let sizes = fetch_sizes(&client, console).await;
            client.close().await;
            list(
                &reports,
                policy.as_ref(),
                &settings,
                &sizes,
                &pending,
                args.output.output,
                console,
            )
        }
        KeyspaceCommand::Show(args) => show(&args.name, &args.output, &args.connect, console).await,
        KeyspaceCommand::Usage(args) => usage::usage(args, console).await,
        KeyspaceCommand::Alter(args) => change::alter(args, console).await,
        KeyspaceCommand::Grant(args) => change::grant(args, console).await,
        KeyspaceCommand::Revoke(args) => change::revoke(args, console).await,
        KeyspaceCommand::Open(args) => change::open(args, console).await,
        KeyspaceCommand::Close(args) => change::close(args, console).await,
        KeyspaceCommand::DefaultAccess(args) => access::default_access(args, console).await,
        KeyspaceCommand::Drop(args) => drop::drop(args, console).await,
        KeyspaceCommand::Erase(args) => drop::erase(args, console).await,
        KeyspaceCommand::Restore(args) => drop::restore(args, console).await,
    }
}

async fn create(args: CreateArgs, console: &mut Console) -> Result<(), Error> {
    let CreateArgs { name, rf, kind, conflict, data_types, settings, grouping, .. } = args;
    let (output, connection) = (args.output, args.connect);
    let client = connect(&connection, Role::Admin).await?;
    let mut params = CreateKeyspace::new(name.clone());
    params.replication_factor = rf;
    params.grouping = grouping.grouping();
    params.settings = settings.into();
    params.settings.data_types = data_types.then_some(true);
    let params = crate::databases::with_kind(params, kind.unwrap_or(conflict));
    let known_by = client.create_keyspace(params.clone()).await.map_err(Error::change)?;
    console.talk(format!("keyspace `{name}` is created on {}", counted(known_by, "node")));
    let report = find(&client, &name).await?;
    let replicas: u32 = report.definition.replication_factor.values().copied().map(u32::from).sum();
    if known_by == 1 && replicas > 1 {
        console.talk("no other node has confirmed the keyspace, so it is lost if this node loses its disk first; see `atoll status`");
    }
    residency::announce(&client, &name, console).await;
    notes_on_creation(&report).iter().for_each(|note| console.talk(note));
    close_and_print(client, &report, output.output, console).await
}

/// What the operator may not expect of a new keyspace.
fn notes_on_creation(report: &KeyspaceReport) -> Vec<String> {
    let name = &report.definition.name;
    let grants = report.grants.as_ref().filter(|grants| !grants.is_empty()).map(|_| {
        format!("it has the grants of the dropped keyspace `{name}`; `atoll keyspace open {name}` lets every client in")
    });
    grants.into_iter().chain([access_note(report)]).collect()
}

async fn show(
    name: &Name,
    output: &ReportArg,
    connection: &ConnectArgs,
    console: &mut Console,
) -> Result<(), Error> {
    let client = connect_as_admin_if_possible(connection).await?;
    let keyspace = find(&client, name).await?;
    let size = fetch_sizes(&client, console).await.remove(&keyspace.definition.id);
    close_and_print_with_size(client, &keyspace, size, output.output, console).await
}

/// The sizes of keyspaces. A failure is only a warning, because the rest of the report is still useful.
async fn fetch_sizes(client: &Client, console: &mut Console) -> SizesById {
    client.keyspace_sizes().await.unwrap_or_else(|error| {
        console.talk(format!("the sizes are missing below: {error}"));
        SizesById::new()
    })
}

/// Prints a keyspace with all its settings.
async fn close_and_print(
    client: Client,
    report: &KeyspaceReport,
    format: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    close_and_print_with_size(client, report, None, format, console).await
}

async fn close_and_print_with_size(
    client: Client,
    report: &KeyspaceReport,
    size: Option<KeyspaceSize>,
    format: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    // A change that was made must not be reported as failed.
    let settings = client.keyspace_settings().await.unwrap_or_else(|error| {
        console.talk(format!("some settings may be missing below: {error}"));
        Default::default()
    });
    let policy: Option<ClientPolicy> = access::policy(&client).await;
    let rule = residency::rule_of(&client, &report.definition.name).await.ok().flatten();
    client.close().await;
    print_report(report, (size, rule), policy.as_ref(), &settings, format, console)
}

/// The keyspace `name`, which is in use.
async fn find(client: &Client, name: &Name) -> Result<KeyspaceReport, Error> {
    crate::databases::find(client, name).await.map_err(Error::read)?.ok_or_else(|| {
        let invalid = Invalid::UnknownKeyspace { name: name.clone() };
        Error::read(ClientError::Invalid(invalid))
    })
}

/// Reads a separator: one ASCII character.
fn parse_separator(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        [separator] if separator.is_ascii() => Ok(*separator),
        _ => Err(format!("`{text}` is not one ASCII character; write for example --group-by /")),
    }
}
