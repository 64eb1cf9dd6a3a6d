//! `atoll repair sync`: starts a sync, and polls it until it is complete or the timeout has passed.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_client::{Client, Error as ClientError, Role};
use atoll_protocol::ids::Name;
use atoll_protocol::units::parse_positive_span;
use atoll_protocol::wire::methods::{PollSync, StartSync, SyncProgress};
use clap::Args;
use serde::Serialize;
use tokio::time::Instant;

use crate::cli::common::ReachArgs;
use crate::cli::context::connect;
use crate::cli::exit::Error;
use crate::cli::output::{Console, ReportFormat, span};

/// The pause between two polls.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The time between two progress reports on stderr.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// The datacenters of a sync.
#[derive(Debug, Args)]
pub(super) struct SyncArgs {
    /// Source datacenter
    #[arg(long, value_name = "DC")]
    from: Name,
    /// Target datacenters, separated by commas [default: all others]
    #[arg(long, value_name = "DC", value_delimiter = ',')]
    to: Vec<Name>,
    /// Give up after this time, and name the blocking nodes
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_span, default_value = "1h")]
    timeout: Duration,
    #[command(flatten)]
    reach: ReachArgs,
}

/// The output of `-o json`.
#[derive(Serialize)]
struct Document<'a> {
    from: &'a Name,
    to: &'a BTreeSet<Name>,
    complete: bool,
    #[serde(flatten)]
    progress: &'a SyncProgress,
}

pub(super) async fn sync(args: SyncArgs, console: &mut Console) -> Result<(), Error> {
    let client = connect(&args.reach.connect, Role::Admin).await?;
    let start = StartSync::new(args.from, args.to.into_iter().collect());
    let poll: PollSync = client.call(&start).await.map_err(Error::read)?;
    let progress: SyncProgress = wait(&client, &poll, args.timeout, console).await?;
    client.close().await;

    let PollSync { from, to, .. } = &poll;
    let mut problems: Vec<String> = Vec::new();
    for (keyspace, lacking) in &progress.not_replicated {
        let found = format!("keyspace {keyspace} has no replicas in {}", list(lacking));
        if lacking == to {
            problems.push(format!("{found}, and was not copied; add replicas with `atoll topology factor {keyspace} DC=N`"));
        } else {
            console.talk(format!("warning: {found}"));
        }
    }
    let complete = progress.is_complete() && problems.is_empty();
    match args.reach.output.output {
        ReportFormat::Json => {
            console.json(&Document { from, to, complete, progress: &progress })?
        }
        ReportFormat::Table if complete => console.data(format!(
            "synchronized {} partitions from {from} to {}",
            progress.partitions,
            list(to)
        ))?,
        ReportFormat::Table => {}
    }
    if !progress.is_complete() {
        let what = format!("the sync from {from} did not finish within {}", span(args.timeout));
        problems.push(
            "run the command again, with a longer --timeout if necessary; copied data is kept"
                .to_owned(),
        );
        return Err(Error::Timeout { what, details: [describe(&progress), problems].concat() });
    }
    if complete { Ok(()) } else { Err(Error::Degraded { problems }) }
}

/// The last progress that a node has reported.
async fn wait(
    client: &Client,
    poll: &PollSync,
    timeout: Duration,
    console: &mut Console,
) -> Result<SyncProgress, Error> {
    let began = Instant::now();
    let mut reported: Instant = began;
    // bounded poll: until `timeout`
    loop {
        let polled: Result<SyncProgress, ClientError> = client.call(poll).await;
        let has_time = began.elapsed() < timeout;
        let lines: Vec<String> = match polled {
            Ok(progress) if has_time && !progress.is_complete() => describe(&progress),
            Err(error) if has_time && error.is_retryable() => vec![format!("retrying: {error}")],
            last => return last.map_err(Error::read),
        };
        if reported.elapsed() >= REPORT_INTERVAL {
            reported = Instant::now();
            console.talk(lines.join("\n  "));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn describe(progress: &SyncProgress) -> Vec<String> {
    let count =
        format!("{} of {} partitions are synchronized", progress.synchronized, progress.partitions);
    let blockers =
        progress.blocked_by.iter().map(|(node, reason)| format!("waiting for {node}: {reason}"));
    std::iter::once(count).chain(blockers).collect()
}

fn list(names: &BTreeSet<Name>) -> String {
    names.iter().map(Name::as_str).collect::<Vec<&str>>().join(", ")
}
