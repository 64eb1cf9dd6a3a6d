//! `atoll audit`: the merged audit log of all nodes.

use std::num::NonZeroUsize;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use atoll_admin::documents::audit::{AuditDocument, AuditEvent, AuditFilter, fetch};
use atoll_admin::text::listed;
use atoll_client::{Client, Name, Role};
use atoll_node::runtime::env::RealEnv;
use atoll_protocol::units::{Precision, format_timestamp, parse_span, parse_timestamp_or_utc};
use clap::Args;

use super::common::ReachArgs;
use super::context::connect;
use super::exit::Error;
use super::output::{Align, Columns, Console, NOTHING, ReportFormat, escape};
use super::summary::warnings;

#[derive(Debug, Args)]
pub(super) struct AuditArgs {
    /// Start time (inclusive): an age such as 2h, or a time in UTC such as 2026-03-01 or 2026-03-01T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<Time>,
    /// End time (exclusive), in the same forms
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<Time>,
    /// Only actions of this admin or client
    #[arg(long, value_name = "NAME")]
    caller: Option<Name>,
    /// Only actions that start with this, such as keyspace or keyspace.drop
    #[arg(long, value_name = "PREFIX")]
    action: Option<String>,
    /// Only actions on this keyspace, node, datacenter or client
    #[arg(long, value_name = "NAME")]
    object: Option<Name>,
    /// Only actions with this outcome
    #[arg(long, ignore_case = true, value_parser = ["ok", "failed", "denied", "unknown", "started"])]
    outcome: Option<String>,
    /// Only the newest N records [default: all]
    #[arg(short = 'n', long, value_name = "N")]
    limit: Option<NonZeroUsize>,
    #[command(flatten)]
    reach: ReachArgs,
}

#[derive(Clone, Copy, Debug)]
enum Time {
    At(SystemTime),
    Ago(Duration),
}

pub(super) async fn audit(args: AuditArgs, console: &mut Console) -> Result<(), Error> {
    let now = Duration::from_micros(RealEnv::create().wall().as_micros());
    let mut filter = AuditFilter::default();
    filter.since = args.since.map(|time| time.to_rfc3339(now));
    filter.until = args.until.map(|time| time.to_rfc3339(now));
    if filter.until.is_some() && filter.since > filter.until {
        return Err(Error::usage("--since is later than --until", "swap them"));
    }
    filter.caller = args.caller.map(String::from);
    filter.action = args.action;
    filter.object = args.object.map(String::from);
    filter.outcome = args.outcome.map(|outcome| outcome.to_lowercase());
    let limit = args.limit.map_or(usize::MAX, NonZeroUsize::get);
    let client: Client = connect(&args.reach.connect, Role::Admin).await?;
    let document: AuditDocument = fetch(&client, filter, limit).await.map_err(Error::read)?;
    let topology = client.topology().await.map_err(Error::read)?;
    client.close().await;
    match args.reach.output.output {
        ReportFormat::Json => console.json(&document)?,
        ReportFormat::Table => console.data(table(&document.records).render(0))?,
    }
    console.flush()?;
    for (nodes, detail) in warnings(&document.problems) {
        console.talk(format!("warning: records of {nodes} may be missing: {detail}"));
    }
    // No repeat would return the records of a removed node.
    let silent: Vec<&Name> =
        document.unanswered.iter().filter(|node| topology.node_by_name(node).is_some()).collect();
    if silent.is_empty() {
        return Ok(());
    }
    let nodes = listed(silent);
    let problem =
        format!("the log lacks the records of {nodes}; repeat the command when all nodes answer");
    Err(Error::Degraded { problems: vec![problem] })
}

/// Oldest first, as in a log file.
fn table(records: &[AuditEvent]) -> Columns {
    let titles: [&str; 8] =
        ["TIME", "NODE", "CALLER", "ADDRESS", "ACTION", "OBJECT", "OUTCOME", "DETAILS"];
    let mut table = Columns::new(&titles.map(|title| (title, Align::Left)));
    for record in records.iter().rev() {
        let mut details: Vec<String> =
            record.details.iter().map(|(name, value)| format!("{name}={value}")).collect();
        details.extend((record.count > 1).then(|| format!("count={}", record.count)));
        details.extend(record.error.iter().map(|error| format!("({error})")));
        let caller: Option<String> = record
            .role
            .as_ref()
            .zip(record.caller.as_ref())
            .map(|(role, name)| format!("{role}/{name}"));
        table.row(
            [
                &format!("{:.19}Z", record.time),
                &record.node,
                caller.as_deref().unwrap_or(NOTHING),
                record.address.as_deref().unwrap_or(NOTHING),
                &record.action,
                record.object.as_deref().unwrap_or(NOTHING),
                &record.outcome,
                &details.join(" "),
            ]
            .map(escape),
        );
    }
    table
}

impl Time {
    fn to_rfc3339(self, now: Duration) -> String {
        let time: SystemTime = match self {
            Self::At(time) => time,
            Self::Ago(age) => UNIX_EPOCH + now.saturating_sub(age),
        };
        format_timestamp(time, Precision::Micros)
    }
}

fn parse_time(text: &str) -> Result<Time, &'static str> {
    parse_timestamp_or_utc(text)
        .or_else(|_| parse_timestamp_or_utc(&format!("{text} 00:00:00")))
        .map(Time::At)
        .or_else(|_| parse_span(text).map(Time::Ago))
        .map_err(|_| "write an age such as 2h, or a time in UTC such as 2026-03-01T12:00:00Z")
}
