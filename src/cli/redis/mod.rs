//! `atoll redis create|list|remove|import|commands`.

mod create;
mod import;
mod behaviour;

pub(super) use create::create_default;

use std::collections::BTreeSet;

use atoll_client::admin::{Change, DatabaseEdit, DatabaseReport, Reads};
use atoll_client::{Client, Role};
use atoll_protocol::types::Kind;
use clap::{Args, Subcommand};
use serde_json::json;

use super::common::ReachArgs;
use super::context::{connect, connect_as_admin_if_possible};
use super::exit::Error;
use super::output::{Align, Columns, Console, NOTHING, ReportFormat};
use behaviour::{Behaviour, Behaviours};

/// Manage the databases of Redis and memcached clients
#[derive(Debug, Args)]
pub(super) struct RedisArgs {
    #[command(subcommand)]
    command: RedisCommand,
}

#[derive(Debug, Subcommand)]
enum RedisCommand {
    /// Give a new or existing keyspace a database number; repeat it to change the modes
    Create(create::CreateArgs),
    /// List the databases with their kinds and modes
    List(ReachArgs),
    /// Remove a database number; the keyspace and its data stay
    Remove {
        /// Database number
        number: u16,
        #[command(flatten)]
        reach: ReachArgs,
    },
    /// Copy a database from a running Redis server, with types and TTLs
    Import(import::ImportArgs),
    /// Print the supported Redis commands as a Markdown table
    Commands,
}

/// `atoll redis …`.
pub(super) async fn redis(args: RedisArgs, console: &mut Console) -> Result<(), Error> {
    use RedisCommand::{Commands, Create, Import, List, Remove};
    let client = match &args.command {
        Commands => return console.data(atoll_gateway::command_table().trim_end()),
        Create(create::CreateArgs { reach, .. }) | Remove { reach, .. } => {
            connect(&reach.connect, Role::Admin).await?
        }
        Import(import::ImportArgs { reach, .. }) | List(reach) => {
            connect_as_admin_if_possible(&reach.connect).await?
        }
    };
    let databases = client.databases().await.map_err(Error::read)?;
    let result = match args.command {
        Commands => Ok(()),
        Create(args) => create::create(&client, &databases, args, console).await,
        Import(args) => import::import(&client, &databases, args, console).await,
        Remove { number, reach } => remove(&client, number, reach.output.output, console).await,
        List(reach) => list(&client, &databases, reach.output.output, console).await,
    };
    client.close().await;
    result
}

async fn list(
    client: &Client,
    databases: &[DatabaseReport],
    format: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    let behaviours = Behaviours::read(client).await?;
    let rows: Vec<_> =
        databases.iter().map(|report| (report, behaviours.of(&report.keyspace))).collect();
    match format {
        ReportFormat::Json => console.json(
            &rows.iter().map(|(report, behaviour)| to_json(report, *behaviour)).collect::<Vec<_>>(),
        ),
        ReportFormat::Table => {
            console.data(table(&rows))?;
            let notes = rows.iter().flat_map(|(_, behaviour)| behaviour.explain());
            BTreeSet::from_iter(notes).into_iter().for_each(|note| console.talk(note));
            Ok(())
        }
    }
}

async fn remove(
    client: &Client,
    number: u16,
    format: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    let actions = client
        .change(Change::Database(DatabaseEdit::Remove(number)))
        .await
        .map_err(Error::change)?
        .0
        .actions;
    match (actions.first(), format) {
        (None, _) => Err(Error::usage(
            format!("there is no database {number}"),
            "`atoll redis list` shows the numbers",
        )),
        (_, ReportFormat::Json) => console.json(&json!({"actions": actions})),
        (Some(action), ReportFormat::Table) => console.data(&action.detail),
    }
}

fn cells(
    DatabaseReport { database, keyspace }: &DatabaseReport,
    Behaviour { kind, pipelines, reads }: Behaviour,
) -> [String; 8] {
    let modes = database.modes;
    let level = modes.read_level.unwrap_or(kind.level()).to_string();
    [
        database.number.to_string().as_str(),
        keyspace.name.as_str(),
        kind.name(),
        modes.across_keys.name(),
        modes.if_absent.name(),
        &level,
        pipelines.name(),
        reads.map_or(NOTHING, Reads::name),
    ]
    .map(str::to_owned)
}

fn to_json(report: &DatabaseReport, behaviour: Behaviour) -> serde_json::Value {
    let [_, keyspace, _, across_keys, if_absent, read_level, pipelines, _] =
        cells(report, behaviour);
    let Behaviour { kind, reads, .. } = behaviour;
    json!({
        "number": report.database.number, "keyspace": keyspace, "kind": kind.json_value(),
        "across_keys": across_keys, "if_absent": if_absent, "read_level": read_level,
        "pipelines": pipelines, "reads": reads, "data_types": kind == Kind::Merged,
    })
}

fn table(rows: &[(&DatabaseReport, Behaviour)]) -> String {
    let mut table = Columns::new(&[
        ("NUMBER", Align::Right),
        ("KEYSPACE", Align::Left),
        ("KIND", Align::Left),
        ("ACROSS KEYS", Align::Left),
        ("IF ABSENT", Align::Left),
        ("READ LEVEL", Align::Left),
        ("PIPELINES", Align::Left),
        ("READS", Align::Left),
    ]);
    rows.iter().for_each(|(report, behaviour)| table.row(cells(report, *behaviour)));
    table.render(0)
}
