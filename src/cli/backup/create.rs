//! `atoll backup create`, once or on a schedule, which can also record the changes between its backups.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use atoll_backup::{
    CreateOptions, ErrorKind, FollowOptions, Follower, Host, Manifest, PruneMode, Repository,
};
use atoll_protocol::ids::Name;
use atoll_protocol::units::parse_positive_span;
use clap::Args;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, try_join};
use serde_json::json;

use super::inspect::{Summary, between};
use super::metrics::Metrics;
use super::prune::{HEADING, RetentionArgs, describe};
use super::repository::RepositoryArgs;
use super::terminal::Terminal;
use super::transport::{ClusterArgs, rate_option};
use crate::cli::exit::{Error, message};
use crate::cli::node::Stops;
use crate::cli::output::{Console, counted, size, span};

/// Lets nodes and applications on the same machine run first.
const NICENESS: i32 = 10;

/// The longest wait before a scheduled backup that failed is retried.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// The pause before a follower that failed connects again, and the time that it gets to store its buffer at a stop.
const FOLLOW_DELAY: Duration = Duration::from_secs(5);

/// How long the first backup waits for the follower. Changes cannot be applied to a backup that began before it.
const FOLLOWER_WAIT: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "command-line flags")]
pub(super) struct CreateArgs {
    #[command(flatten)]
    repository: RepositoryArgs,
    /// Back up only this keyspace, which needs only a read grant; can be repeated [default: all, with grants and passwords]
    #[arg(short, long = "keyspace", value_name = "NAME", value_delimiter = ',')]
    keyspaces: Vec<Name>,
    /// Datacenter in which the repository is stored. Keyspaces with a residency rule are backed up only if it permits this one
    #[arg(long = "location", id = "datacenter", value_name = "DC", env = "ATOLL_BACKUP_LOCATION")]
    stored_in: Option<Name>,
    /// Upload everything again, and share no object with earlier backups
    #[arg(long)]
    full: bool,
    /// Bytes per second while the cluster serves other requests; an idle cluster is read at full speed [default: 12MiB]
    #[arg(long, value_name = "SIZE", value_parser = rate_option)]
    rate: Option<u64>,
    /// Keep running, and start a backup at this interval, such as 1h
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_span)]
    every: Option<Duration>,
    /// With --every, also record all changes, so that `restore --at` can restore any time
    #[arg(long, requires = "every")]
    follow: bool,
    /// With --every, serve Prometheus metrics at this address, such as 127.0.0.1:7490
    #[arg(long, value_name = "IP:PORT", requires = "every")]
    metrics: Option<SocketAddr>,
    #[command(flatten)]
    retention: RetentionArgs,
    /// With --follow, keep the changes and backups that restore this period [default: 1d, whenever backups are pruned]
    #[arg(long, value_name = "DURATION", requires = "follow", value_parser = parse_positive_span, help_heading = HEADING)]
    keep_changes: Option<Duration>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

struct Runner<'a> {
    args: CreateArgs,
    repository: &'a Repository,
    follower: Option<&'a Follower<'a>>,
    terminal: Arc<Terminal>,
    metrics: Metrics<'a>,
    /// Resolves on SIGINT or SIGTERM.
    stop: Shared<BoxFuture<'static, ()>>,
}

pub(super) async fn create(mut args: CreateArgs, console: &mut Console) -> Result<(), Error> {
    if args.repository.key_file.is_none() && !args.repository.no_encryption {
        return Err(Error::usage(
            "a backup needs an encryption key",
            "create one with `atoll backup keygen backup.key` and add `--key-file backup.key`, or add --no-encryption",
        ));
    }
    args.cluster.stored_in = args.stored_in.take();
    // On Linux this applies to the thread that compresses, not to that of the connections. It is only an optimization.
    let _ = rustix::process::nice(NICENESS);
    args.repository.location.create()?;
    let (repository, terminal) = args.repository.open()?;
    let mut options = FollowOptions::new(args.options());
    if let Some(keep) = args.keep_changes {
        options.keep = keep;
        args.retention.keep_all_by_default();
    }
    let follower = args.follow.then(|| Follower::new(&repository, options));
    let follower = follower.as_ref();
    let metrics = Metrics::new(args.every.unwrap_or_default(), terminal.wall(), follower);
    let mut stops = Stops::listen(None)?;
    let stop = async move { _ = stops.next_signal().await }.boxed().shared();
    let runner = Runner { args, repository: &repository, follower, terminal, metrics, stop };
    let Some(every) = runner.args.every else {
        let manifest = runner.back_up().await?;
        return runner.prune_and_report(&manifest, console).await;
    };
    let server = runner.metrics.listen(runner.args.metrics, console).await?;
    let work = try_join(runner.repeat(every, console), runner.follow().map(Ok));
    tokio::select! {
        never = server => match never {},
        result = Box::pin(work) => result.map(drop),
    }
}

impl CreateArgs {
    fn options(&self) -> CreateOptions {
        let defaults = CreateOptions::default();
        CreateOptions {
            keyspaces: self.keyspaces.clone(),
            is_full: self.full,
            bytes_per_second: self.rate.unwrap_or(defaults.bytes_per_second),
            ..defaults
        }
    }
}

impl Runner<'_> {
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
        if self.follower.is_some() {
            wait = wait.max(FOLLOWER_WAIT.min(every));
        }
        let mut pause = Duration::ZERO;
        while self.unless_stopped(self.until_due(wait, pause)).await.is_some() {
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
            let still_needed =
                self.follower.and_then(|follower| follower.backup_needed().now_or_never());
            pause = still_needed.map_or(Duration::ZERO, |()| RETRY_DELAY);
        }
        Ok(())
    }

    /// Resolves after `wait`, or when the follower needs a backup after `pause`.
    async fn until_due(&self, wait: Duration, pause: Duration) {
        let Some(follower) = self.follower else { return self.terminal.sleep(wait).await };
        tokio::select! {
            () = self.terminal.sleep(wait) => {}
            () = self.terminal.sleep(pause).then(|()| follower.backup_needed()) => {}
        }
    }

    /// Records changes until it is stopped. Its failures do not affect the backups.
    async fn follow(&self) {
        let Some(follower) = self.follower else { return };
        let Self { args, terminal, .. } = self;
        let record = async {
            let mut reported = None;
            loop {
                let run = args.cluster.with(terminal, args.repository.timeout, async |cluster| {
                    follower.run(cluster).await
                });
                let Err(error) = Box::pin(run).await;
                let error = message(&error).replace("\n  ", "; ");
                let failure = Some((error.clone(), follower.mark()));
                if reported != failure {
                    terminal.warn(&[format!("cannot record changes; retrying after {error}")]);
                    reported = failure;
                }
                // The cluster may be lost. If the store has failed, the next attempt reports that.
                let _ = follower.flush().await;
                terminal.sleep(FOLLOW_DELAY).await;
            }
        };
        self.unless_stopped::<()>(record).await;
        if !matches!(tokio::time::timeout(FOLLOW_DELAY, follower.flush()).await, Ok(Ok(()))) {
            terminal.warn(&[
                "the last changes were not stored; the next start reads them again".to_owned()
            ]);
        }
    }

    /// Connects anew each time, so that a renewed certificate is used.
    async fn back_up(&self) -> Result<Manifest, Error> {
        let Self { args, repository, terminal, .. } = self;
        let options = args.options();
        let manifest = args
            .cluster
            .with(terminal, args.repository.timeout, async |cluster| {
                let stop = self.stop.clone().boxed();
                match self.follower {
                    Some(follower) => follower.back_up(cluster, stop).await,
                    None => atoll_backup::create(cluster, repository, &options, stop).await,
                }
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
            pruned = self.unless_stopped(atoll_backup::prune(self.repository, options)).await;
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
        check_complete(manifest).and(check_covered(manifest)).and(check_whole(manifest))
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
    let names: Vec<_> =
        partial.missing.iter().map(|missing| format!("`{}`", missing.name)).collect();
    let cause = if names.is_empty() {
        format!("backup {} may lack keyspaces that only other datacenters know", manifest.id)
    } else {
        format!(
            "backup {} lacks {}: {}",
            manifest.id,
            counted(names.len(), "keyspace"),
            names.join(", ")
        )
    };
    let fix = "see the warnings and `atoll status`; their earlier backups are kept. A keyspace that has lost only its global majority can be read with --level LOCAL_QUORUM";
    Err(atoll_backup::Error::new(ErrorKind::Unavailable, cause, fix).into())
}

fn check_covered(manifest: &Manifest) -> Result<(), Error> {
    if manifest.uncovered.is_empty() {
        return Ok(());
    }
    let names: Vec<_> = manifest.uncovered.iter().map(|dc| format!("`{dc}`")).collect();
    let cause = format!(
        "backup {} is saved, but may lack writes that were acknowledged in {}",
        manifest.id,
        names.join(", ")
    );
    let fix = "check `atoll status`, and back up again when every datacenter has its quorum. To accept such backups, add --level QUORUM";
    Err(atoll_backup::Error::new(ErrorKind::Unavailable, cause, fix).into())
}

fn check_whole(manifest: &Manifest) -> Result<(), Error> {
    let torn = manifest.keyspaces.iter().filter(|keyspace| keyspace.is_torn);
    let names: Vec<_> = torn.map(|keyspace| format!("`{}`", keyspace.definition.name)).collect();
    if names.is_empty() {
        return Ok(());
    }
    let cause = format!(
        "backup {} is saved, but transactions may be torn in {}",
        manifest.id,
        names.join(", ")
    );
    let fix = "see the warnings and `atoll status`, and back up again; a longer --timeout waits longer for a whole point";
    Err(atoll_backup::Error::new(ErrorKind::Unavailable, cause, fix).into())
}
