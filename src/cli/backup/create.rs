//! `atoll backup create`, once or on a schedule.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use atoll_backup::{CreateOptions, ErrorKind, Host, Manifest, PruneMode, Repository};
use atoll_protocol::ids::Name;
use atoll_protocol::units::parse_positive_span;
use clap::Args;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use serde_json::json;

use super::inspect::{Summary, between};
use super::metrics::Metrics;
use super::prune::{RetentionArgs, describe};
use super::repository::RepositoryArgs;
use super::terminal::Terminal;
use super::transport::{ClusterArgs, parse_rate};
use crate::cli::exit::{Error, message};
use crate::cli::node::Stops;
use crate::cli::output::{Console, counted, size, span};

/// Lets nodes and applications on the same machine run first.
const NICENESS: i32 = 10;

/// The longest wait before a scheduled backup that failed is retried.
const RETRY_DELAY: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    #[command(flatten)]
    repository: RepositoryArgs,
    /// Back up only this keyspace, which needs only a read grant; can be repeated [default: all, with grants and passwords]
    #[arg(short, long = "keyspace", value_name = "NAME", value_delimiter = ',')]
    keyspaces: Vec<Name>,
    /// Upload everything again, and share no object with earlier backups
    #[arg(long)]
    full: bool,
    /// Bytes per second while the cluster serves other requests; an idle cluster is read at full speed [default: 12MiB]
    #[arg(long, value_name = "SIZE", value_parser = parse_rate)]
    rate: Option<u64>,
    /// Keep running, and start a backup at this interval, such as 1h
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_span)]
    every: Option<Duration>,
    /// With --every, serve Prometheus metrics at this address, such as 127.0.0.1:7490
    #[arg(long, value_name = "IP:PORT", requires = "every")]
    metrics: Option<SocketAddr>,
    #[command(flatten)]
    retention: RetentionArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

struct Runner {
    args: CreateArgs,
    repository: Repository,
    terminal: Arc<Terminal>,
    metrics: Metrics,
    /// Resolves on SIGINT or SIGTERM.
    stop: Shared<BoxFuture<'static, ()>>,
}

pub(super) async fn create(args: CreateArgs, console: &mut Console) -> Result<(), Error> {
    if args.repository.key_file.is_none() && !args.repository.no_encryption {
        return Err(Error::usage(
            "a backup needs an encryption key",
            "create one with `atoll backup keygen backup.key` and add `--key-file backup.key`, or add --no-encryption",
        ));
    }
    // On Linux this applies to the thread that compresses, not to that of the connections. It is only an optimization.
    let _ = rustix::process::nice(NICENESS);
    args.repository.location.create()?;
    let (repository, terminal) = args.repository.open()?;
    let metrics = Metrics::new(args.every.unwrap_or_default(), terminal.wall());
    let mut stops = Stops::listen(None)?;
    let stop = async move { _ = stops.next_signal().await }.boxed().shared();
    let runner = Runner { args, repository, terminal, metrics, stop };
    let Some(every) = runner.args.every else {
        let manifest = runner.back_up().await?;
        return runner.prune_and_report(&manifest, console).await;
    };
    let server = runner.metrics.listen(runner.args.metrics, console).await?;
    tokio::select! {
        never = server => match never {},
        result = Box::pin(runner.repeat(every, console)) => result,
    }
}

impl Runner {
    /// Takes backups until it is stopped. A restart keeps the schedule and the time of the last success.
    async fn repeat(&self, every: Duration, console: &mut Console) -> Result<(), Error> {
        let (cluster, mut wait) = (self.args.cluster.name()?, Duration::ZERO);
        match self
            .unless_stopped(self.repository.latest_of_series(&cluster, &self.args.keyspaces))
            .await
        {
            Some(Ok(Some(last))) => {
                self.metrics.finished(&last);
                wait = every.saturating_sub(between(last.started, self.terminal.wall()));
                console.talk(format!(
                    "the last backup is {}; the next one starts in {}",
                    last.id,
                    span(wait)
                ));
            }
            Some(Err(error)) if error.kind == ErrorKind::Denied => return Err(error.into()),
            // The first backup reports any other problem.
            _ => {}
        }
        while self.unless_stopped(self.terminal.sleep(wait)).await.is_some() {
            let due = self.terminal.mono().after(every);
            let (result, due) = match self.back_up().await {
                Ok(manifest) => (self.prune_and_report(&manifest, console).await, due),
                Err(error) => (Err(error), self.terminal.mono().after(every.min(RETRY_DELAY))),
            };
            if let Err(error) = result {
                self.metrics.failed();
                console.talk(message(&error));
            }
            wait = due.since(self.terminal.mono());
        }
        Ok(())
    }

    /// Connects anew each time, so that a renewed certificate is used.
    async fn back_up(&self) -> Result<Manifest, Error> {
        let Self { args, repository, terminal, .. } = self;
        let defaults = CreateOptions::default();
        let bytes_per_second = args.rate.unwrap_or(defaults.bytes_per_second);
        let options = CreateOptions {
            keyspaces: args.keyspaces.clone(),
            is_full: args.full,
            bytes_per_second,
            ..defaults
        };
        let manifest = args
            .cluster
            .with(terminal, args.repository.timeout, async |cluster| {
                atoll_backup::create(cluster, repository, &options, self.stop.clone().boxed()).await
            })
            .await?;
        terminal.warn(&manifest.warnings);
        self.metrics.finished(&manifest);
        Ok(manifest)
    }

    /// The backup is reported even if it is partial or the pruning fails.
    async fn prune_and_report(
        &self,
        manifest: &Manifest,
        console: &mut Console,
    ) -> Result<(), Error> {
        let mut pruned = None;
        if let Some(mut options) = self.args.retention.options(PruneMode::Delete) {
            options.series_of = Some(manifest);
            pruned = self.unless_stopped(atoll_backup::prune(&self.repository, options)).await;
        }
        let report = pruned.as_ref().and_then(|pruned| pruned.as_ref().ok());
        if self.args.repository.is_json() {
            console.line(&json!({"backup": Summary::of(manifest), "pruned": report}))?;
        } else {
            let (keys, keyspaces) =
                (counted(manifest.keys(), "key"), counted(manifest.keyspaces.len(), "keyspace"));
            let (added, took) =
                (size(manifest.added_bytes), span(between(manifest.started, manifest.finished)));
            let kind = if manifest.partial.is_some() { "partial backup" } else { "backup" };
            console.data(format!(
                "created {kind} {}: {keys} in {keyspaces}; uploaded {added} in {took}",
                manifest.id
            ))?;
            report.map(|report| console.data(describe(report, PruneMode::Delete))).transpose()?;
        }
        pruned.transpose()?;
        console.flush()?;
        check_complete(manifest)
    }

    async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.stop.clone() => None,
            result = work => Some(result),
        }
    }
}

fn check_complete(manifest: &Manifest) -> Result<(), Error> {
    let Some(partial) = &manifest.partial else { return Ok(()) };
    let names = Vec::from_iter(partial.missing.iter().map(|missing| format!("`{}`", missing.name)));
    let cause = match names.is_empty() {
        true => {
            format!("backup {} may lack keyspaces that only other datacenters know", manifest.id)
        }
        false => format!(
            "backup {} lacks {}: {}",
            manifest.id,
            counted(names.len(), "keyspace"),
            names.join(", ")
        ),
    };
    let fix = "see the warnings and `atoll status`; their earlier backups are kept. A keyspace that has lost only its global majority can be read with --level LOCAL_QUORUM";
    Err(atoll_backup::Error::new(ErrorKind::Unavailable, cause, fix).into())
}
