//! `atoll index create|list|drop`.

use std::time::Duration;

use atoll_admin::documents::indexes::{self, IndexReport, Sample};
use atoll_admin::retry;
use atoll_admin::text::listed;
use atoll_client::admin::{IndexDefinition, IndexField, IndexScope, RequiredFields};
use atoll_client::{Client, Name};
use atoll_protocol::units::parse_span;
use clap::{ArgAction, Args, Subcommand};
use serde::Serialize;
use tokio::time::Instant;

use super::common::{KeyspaceArg, ReachArgs};
use super::context::connect_as_admin_if_possible;
use super::exit::Error;
use super::flags::flag;
use super::output::{Columns, Console, NOTHING, ReportFormat, columns, counted, span};

/// The pause between two polls of a build.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The time between two progress reports on stderr.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// What to do instead of `--unique`.
const CLAIM_RECIPE: &str = r#"in a serial keyspace, write a claim key in the same transaction as the value:
  atoll batch --atomic -k KEYSPACE <<'END'
  {"op": "patch", "key": "user:1", "patch": [{"op": "test", "path": "/email", "value": "OLD"}, {"op": "replace", "path": "/email", "value": "NEW"}]}
  {"op": "set", "key": "email:NEW", "value": "user:1", "if_absent": true}
  {"op": "delete", "key": "email:OLD"}
  END
it writes nothing if the address is taken; `atoll get email:NEW` then finds its owner"#;

#[derive(Debug, Args)]
pub(super) struct IndexArgs {
    #[command(subcommand)]
    command: IndexCommand,
}

#[derive(Debug, Subcommand)]
enum IndexCommand {
    /// Create an index, and wait until all live nodes have built it
    ///
    /// Writes continue during the build, which also survives the end of this command. Repeat the command to wait again.
    Create(CreateArgs),
    /// List indexes with the progress of their builds
    List {
        /// Only the indexes of this keyspace [default: all keyspaces]
        #[arg(short, long, value_name = "NAME")]
        keyspace: Option<Name>,
        #[command(flatten)]
        reach: ReachArgs,
    },
    /// Drop an index; the values stay
    Drop(TargetArgs),
}

/// Which index.
#[derive(Debug, Args)]
#[command(mut_arg("keyspace", |keyspace| keyspace.help("Keyspace of the index")))]
struct TargetArgs {
    /// Index name
    name: Name,
    #[command(flatten)]
    keyspace: KeyspaceArg,
    #[command(flatten)]
    reach: ReachArgs,
}

#[derive(Debug, Args)]
struct CreateArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// A JSON Pointer and a type (string, number, boolean or bytes), such as address/city:string; up to four, the most significant first
    #[arg(long = "field", value_name = "PATH:TYPE", required = true)]
    fields: Vec<IndexField>,
    /// Index only the keys with this prefix
    #[arg(long, value_name = "PREFIX")]
    key_prefix: Option<String>,
    /// Index only the values that have all fields; by default, the first one is enough
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(RequiredFields::First, RequiredFields::All))]
    sparse: RequiredFields,
    /// Sort each key group separately. A query then names a group, and asks only its replicas
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(IndexScope::Keyspace, IndexScope::Group))]
    per_group: IndexScope,
    /// Stop waiting after this time, and exit with code 5; the build continues
    #[arg(long, value_name = "DURATION", value_parser = parse_span, default_value = "1d")]
    timeout: Duration,
    /// Refused, with a recipe for unique fields
    #[arg(long, hide = true)]
    unique: bool,
}

/// The output of `create -o json`.
#[derive(Serialize)]
struct CreatedJson {
    #[serde(flatten)]
    index: IndexReport,
    created: bool,
    /// Null if the values could not be read.
    sample: Option<Sample>,
}

/// `atoll index`.
pub(super) async fn index(args: IndexArgs, console: &mut Console) -> Result<(), Error> {
    match args.command {
        IndexCommand::Create(args) => create(args, console).await,
        IndexCommand::List { keyspace, reach } => list(keyspace, reach, console).await,
        IndexCommand::Drop(target) => drop_index(target, console).await,
    }
}

/// A definition in the words of the options of `create`.
pub(super) fn describe(definition: &IndexDefinition) -> String {
    let fields: Vec<_> = definition.fields.iter().map(ToString::to_string).collect();
    let prefix = &definition.key_prefix;
    let parts = [
        Some(fields.join(", ")),
        (!prefix.is_empty()).then(|| format!("key prefix `{prefix}`")),
        (definition.requires == RequiredFields::All).then(|| "sparse".to_owned()),
        (definition.scope == IndexScope::Group).then(|| "per group".to_owned()),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

async fn create(args: CreateArgs, console: &mut Console) -> Result<(), Error> {
    let CreateArgs { target, fields, key_prefix, sparse, per_group, timeout, unique } = args;
    if unique {
        return Err(Error::usage("an index cannot be unique; nothing was changed", CLAIM_RECIPE));
    }
    let mut definition = IndexDefinition::new(fields);
    definition.key_prefix = key_prefix.unwrap_or_default();
    (definition.requires, definition.scope) = (sparse, per_group);
    definition.check().map_err(|refusal| Error::usage(refusal.found, refusal.fix))?;
    let (name, keyspace) = (&target.name, &target.keyspace.keyspace);
    let client = connect_as_admin_if_possible(&target.reach.connect).await?;
    let created = client.create_index(keyspace.as_str(), name.as_str(), definition.clone()).await;
    let created = created.map_err(Error::change)?;
    if !created {
        console.talk(format!("index `{name}` already exists with this definition"));
    }
    let sample = indexes::sample(&client, keyspace, &definition).await;
    match &sample {
        Ok(sample) => tell_sample(sample, &definition, console),
        Err(error) => console.talk(format!("warning: no values could be sampled: {error}")),
    }
    let index = await_build(&client, &target, &definition, timeout, console).await?;
    client.close().await;
    if !index.silent_nodes.is_empty() {
        let nodes = listed(&index.silent_nodes);
        console.talk(format!(
            "warning: no answer from {nodes}; a node builds the index when it is back"
        ));
    }
    match target.reach.output.output {
        ReportFormat::Json => console.json(&CreatedJson { index, created, sample: sample.ok() }),
        ReportFormat::Table => {
            console.data(format!("index `{name}` of keyspace `{keyspace}` is ready"))
        }
    }
}

/// Shows a mistyped path or type at once. Otherwise the index would only be empty.
fn tell_sample(sample: &Sample, definition: &IndexDefinition, console: &mut Console) {
    let Sample { values, complete, with_field, .. } = sample;
    if *values == 0 {
        return console.talk("no values were found to test the fields on");
    }
    console.talk(format!("values with all fields: {complete} of {values} sampled"));
    for (field, count) in definition.fields.iter().zip(with_field) {
        if count < values {
            let lacking = counted(values - count, "value");
            console.talk(format!("  `{field}` is missing or has another type in {lacking}"));
        }
    }
}

async fn await_build(
    client: &Client,
    target: &TargetArgs,
    definition: &IndexDefinition,
    timeout: Duration,
    console: &mut Console,
) -> Result<IndexReport, Error> {
    let (name, keyspace) = (&target.name, &target.keyspace.keyspace);
    let (began, mut reported, mut shown) = (Instant::now(), Instant::now(), 0.0);
    // bounded poll: until `timeout`
    loop {
        let nodes = retry::run(|| client.index_progress()).await.map_err(Error::Unfinished)?;
        let report = IndexReport::new(keyspace, name, definition, &nodes);
        if report.ready {
            return Ok(report);
        }
        let progress =
            format!("{}; waiting for {}", state(&report), listed(&report.building_nodes));
        if began.elapsed() >= timeout {
            let what = format!("index `{name}` was not built within {}", span(timeout));
            let next = "the nodes continue; `atoll index list` shows their progress".to_owned();
            return Err(Error::Timeout { what, details: vec![progress, next] });
        }
        if reported.elapsed() >= REPORT_INTERVAL {
            let defined = retry::run(|| client.indexes(keyspace.as_str())).await;
            if defined.map_err(Error::Unfinished)?.get(name) != Some(definition) {
                let what = format!("index `{name}` was dropped during its build");
                return Err(Error::NotFound { what });
            }
            reported = Instant::now();
            let is_stuck = std::mem::replace(&mut shown, report.progress) >= report.progress;
            let hint = if is_stuck { "; if this lasts, `atoll status` has the cause" } else { "" };
            console.talk(format!("{progress}{hint}"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn list(
    keyspace: Option<Name>,
    reach: ReachArgs,
    console: &mut Console,
) -> Result<(), Error> {
    let client = connect_as_admin_if_possible(&reach.connect).await?;
    let mut defined = Vec::new();
    if let Some(name) = keyspace {
        let indexes = client.indexes(name.as_str()).await.map_err(Error::read)?;
        defined.push((name, indexes));
    } else {
        let mut settings = client.keyspace_settings().await.map_err(Error::read)?;
        for keyspace in client.keyspaces().await.map_err(Error::read)? {
            let indexes = settings.remove(&keyspace.id).and_then(|settings| settings.indexes);
            defined.extend(indexes.map(|indexes| (keyspace.name.clone(), indexes)));
        }
    }
    let reports = indexes::reports(&client, &defined).await.map_err(Error::read)?;
    client.close().await;
    match reach.output.output {
        ReportFormat::Json => console.json(&reports),
        ReportFormat::Table => console.data(table(&reports).render(0)),
    }
}

fn table(reports: &[IndexReport]) -> Columns {
    let titles = ["KEYSPACE", "NAME", "FIELDS", "KEY PREFIX", "SCOPE", "SPARSE", "STATE"];
    let mut table = columns(&titles, &[]);
    for report in reports {
        let prefix = if report.key_prefix.is_empty() { NOTHING } else { &report.key_prefix };
        table.row([
            report.keyspace.as_str(),
            report.name.as_str(),
            &report.fields.join(","),
            prefix,
            if report.per_group { "group" } else { "keyspace" },
            if report.sparse { "yes" } else { "no" },
            &state(report),
        ]);
    }
    table
}

fn state(report: &IndexReport) -> String {
    if report.ready {
        return "ready".to_owned();
    }
    format!("building, {}%", (report.progress * 100.0).floor())
}

async fn drop_index(target: TargetArgs, console: &mut Console) -> Result<(), Error> {
    let TargetArgs { name, keyspace: KeyspaceArg { keyspace }, reach } = target;
    let client = connect_as_admin_if_possible(&reach.connect).await?;
    client.drop_index(keyspace.as_str(), name.as_str()).await.map_err(Error::change)?;
    client.close().await;
    match reach.output.output {
        ReportFormat::Json => {
            console.json(&serde_json::json!({"keyspace": keyspace, "name": name}))
        }
        ReportFormat::Table => {
            console.data(format!("index `{name}` of keyspace `{keyspace}` is dropped"))
        }
    }
}
