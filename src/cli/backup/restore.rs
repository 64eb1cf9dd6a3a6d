//! `atoll backup restore`.

use std::collections::BTreeMap;
use std::ffi::OsString;

use atoll_admin::plan::syntax::parse_replicas;
use atoll_backup::{
    Choice, ErrorKind, Event, Host, KeyspacePoint, KeyspaceSource, OnDamage, OnExisting,
    Repository, RestoreOptions, RestorePoint, RestoreReport, RestoreTime, RestoredCounts, Scratch,
    Tear, format_time,
};
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use clap::Args;
use serde::Serialize;

use super::repository::RepositoryArgs;
use super::terminal::Terminal;
use super::transport::{ClusterArgs, rate_option};
use crate::cli::common::key_bytes;
use crate::cli::exit::Error;
use crate::cli::output::{Console, counted};

/// Passed-over backups that are named for one keyspace. The JSON output has all.
const PASSED_OVER_MAX: usize = 5;

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "command-line flags")]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    repository: RepositoryArgs,
    /// The backup, as shown by `atoll backup list` [default: the newest that has the keyspaces, with the changes recorded after it]
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// Restore to this time, such as 2027-01-31T18:00:00Z, or each keyspace to its `latest` point. Needs the changes of `create --follow`
    #[arg(long, value_name = "TIME")]
    at: Option<RestoreTime>,
    /// In changes that release 0.1.4 recorded, stop where no transaction is torn. Later recordings always do [default time: latest]
    #[arg(long, conflicts_with_all = ["prefix", "only_missing", "salvage"])]
    whole: bool,
    /// Also apply the changes after the last point at which no transaction is torn, and accept a backup without such a point
    #[arg(long, conflicts_with = "whole")]
    allow_torn: bool,
    /// Restore only this keyspace; can be repeated [default: all; in a new cluster, with passwords]
    #[arg(short, long = "keyspace", value_name = "NAME", value_delimiter = ',')]
    keyspaces: Vec<Name>,
    /// Restore the keyspace under this name
    #[arg(long = "as", value_name = "NAME")]
    rename: Option<Name>,
    /// Restore only the keys with this prefix
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<OsString>,
    /// Replication factors for these datacenters; `default` keeps its own [default: the saved ones, where the cluster allows]
    #[arg(long, value_name = "DC=N,…", value_delimiter = ',', value_parser = parse_replicas)]
    rf: Vec<(Name, u8)>,
    /// Do not restore passwords, such as in a test cluster
    #[arg(long)]
    no_passwords: bool,
    /// Restore the passwords even with --keyspace, or into the cluster that the backup came from, which revives revoked ones
    #[arg(long, conflicts_with = "no_passwords")]
    passwords: bool,
    /// Leave keyspaces that are in use alone, and restore the rest
    #[arg(long)]
    skip_existing: bool,
    /// Add the keys that have no value to a keyspace in use. No other write is overwritten. Recorded changes are used only with --at
    #[arg(long, requires = "keyspaces", conflicts_with_all = ["skip_existing", "passwords"])]
    only_missing: bool,
    /// Continue past damaged objects, and list the keys that are lost
    #[arg(long)]
    salvage: bool,
    /// Limit the bytes per second, such as 10MB [default: no limit]
    #[arg(long, value_name = "SIZE", value_parser = rate_option)]
    rate: Option<u64>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Serialize)]
struct Restored<'a> {
    #[serde(flatten)]
    report: &'a RestoreReport,
    sources: &'a [KeyspaceSource],
    unavailable: &'a [Name],
    at: Option<String>,
    marks: BTreeMap<&'a Name, String>,
    times: BTreeMap<&'a Name, String>,
    uncovered: BTreeMap<&'a Name, BTreeMap<&'a Name, Option<String>>>,
    left_out: &'a BTreeMap<Name, String>,
    /// The serial keyspaces that may have a part of a transaction.
    may_be_torn: Vec<&'a Name>,
}

impl RestoreArgs {
    fn options(&self) -> RestoreOptions {
        RestoreOptions {
            keyspaces: self.keyspaces.clone(),
            rename: self.rename.clone(),
            prefix: key_bytes(self.prefix.clone().unwrap_or_default()).into(),
            factors: self.rf.clone(),
            skips_passwords: self.no_passwords,
            bytes_per_second: self.rate,
            adds_passwords: self.passwords,
            on_existing: match (self.only_missing, self.skip_existing) {
                (true, _) => OnExisting::AddMissingKeys,
                (false, true) => OnExisting::Skip,
                (false, false) => OnExisting::Fail,
            },
            on_damage: if self.salvage { OnDamage::Salvage } else { OnDamage::Fail },
        }
    }

    async fn choose(&self, repository: &Repository) -> Result<RestorePoint, atoll_backup::Error> {
        let (backup, keyspaces) = (self.backup.as_deref(), &self.keyspaces);
        // The latest point has the deletion that --only-missing is to undo.
        let is_backup_only = self.at.is_none() && (backup.is_some() || self.only_missing);
        let default = async || match self.at {
            _ if is_backup_only => {
                repository.choose(backup, keyspaces).await.map(RestorePoint::from)
            }
            time if self.allow_torn => repository.choose_torn(time, backup, keyspaces).await,
            Some(time) => repository.choose_at(time, backup, keyspaces).await,
            None => repository.choose_newest(keyspaces).await,
        };
        if !self.whole {
            return default().await;
        }
        let time = self.at.unwrap_or(RestoreTime::Latest);
        match repository.choose_whole(time, backup, keyspaces).await {
            // A backup can be whole without any recorded changes.
            Err(error) if error.kind == ErrorKind::NotFound && self.at.is_none() => {
                default().await.ok().filter(|point| point.may_be_torn().is_empty()).ok_or(error)
            }
            result => result,
        }
    }
}

pub(super) async fn restore(args: RestoreArgs, console: &mut Console) -> Result<(), Error> {
    let (repository, terminal) = args.repository.open()?;
    let point = args.choose(&repository).await?;
    let RestorePoint { choice, keyspaces: followed, left_out, .. } = &point;
    let time = (!followed.is_empty()).then_some(point.time);
    announce(choice, time, followed, &terminal);
    for (name, what) in left_out {
        terminal.warn(&[format!("keyspace `{name}` will lack {what}")]);
    }
    let options = args.options();
    let report = args
        .cluster
        .with(&terminal, args.repository.timeout, async |cluster| {
            atoll_backup::restore_at(cluster, &repository, &point, &options, Scratch::temporary())
                .await
        })
        .await?;
    terminal.warn(&report.warnings);
    let mut tears = point.may_be_torn();
    tears.retain(|(name, _)| !report.skipped.contains(name));
    for (name, tear) in &tears {
        terminal.report(Event::Notice(&describe_tear(name, *tear)));
    }
    for (name, other) in point.left_behind() {
        terminal.report(Event::Notice(&format!("transactions link keyspace `{name}`, directly or through others, with `{other}`, which is not restored with it")));
    }
    let may_be_torn = tears.iter().map(|(name, _)| *name).collect();
    tears.retain(|(_, tear)| tear.is_evident() && !args.allow_torn);
    let restored = Restored {
        report: &report,
        sources: &choice.sources,
        unavailable: &choice.unavailable,
        at: time.map(format_time),
        marks: followed
            .iter()
            .map(|keyspace| (&keyspace.name, format_time(keyspace.mark)))
            .collect(),
        times: followed
            .iter()
            .map(|keyspace| (&keyspace.name, format_time(keyspace.time)))
            .collect(),
        uncovered: followed.iter().map(|keyspace| (&keyspace.name, uncovered(keyspace))).collect(),
        left_out,
        may_be_torn,
    };
    let printed =
        if args.repository.is_json() { console.json(&restored) } else { print(&report, console) };
    check_complete(&restored).and(check_whole(&tears)).and(printed)
}

fn announce(
    Choice { manifest, sources, warnings, .. }: &Choice,
    requested: Option<WallTime>,
    followed: &[KeyspacePoint],
    terminal: &Terminal,
) {
    let say = |notice: String| terminal.report(Event::Notice(&notice));
    let to = requested.map(|time| format!(" to {}", format_time(time))).unwrap_or_default();
    say(format!("restoring{to} from backup {} of cluster `{}`", manifest.id, manifest.cluster));
    for KeyspaceSource { keyspace, backup, passed_over, .. } in sources {
        let others = match passed_over.split_at(passed_over.len().min(PASSED_OVER_MAX)) {
            ([], _) => String::new(),
            (named, []) => format!("; passing over {}", named.join(", ")),
            (named, more) => format!("; passing over {} and {} more", named.join(", "), more.len()),
        };
        let changes = followed
            .iter()
            .find(|point| point.name == *keyspace)
            .map(|point| describe_mark(point, requested));
        say(format!(
            "keyspace `{keyspace}`: backup {backup}{others}{}",
            changes.unwrap_or_default()
        ));
    }
    terminal.warn(&manifest.warnings);
    terminal.warn(warnings);
}

fn describe_mark(point: &KeyspacePoint, requested: Option<WallTime>) -> String {
    let mut text = format!(", and all writes acknowledged before {}", format_time(point.mark));
    if let Some(requested) = requested.filter(|_| point.is_whole) {
        let age = requested.as_micros().saturating_sub(point.time.as_micros()) / 1_000_000;
        text += &format!("; no transaction is torn at this whole point, which is {age} s older");
    }
    for (dc, mark) in uncovered(point) {
        let after = mark.map(|mark| format!(" after {mark}")).unwrap_or_default();
        text += &format!("; writes at LOCAL_QUORUM in datacenter `{dc}`{after} may be missing");
    }
    text
}

fn describe_tear(name: &Name, tear: Tear) -> String {
    let reason = match tear {
        Tear::NotRecorded => {
            "it was saved by an earlier release, or before the upgrade was finalized; --whole can avoid that with the changes of release 0.1.4"
        }
        Tear::NoCommonPoint => "it has no common point with a keyspace that shares them",
        Tear::RecordedApart => {
            "another restored keyspace is from another backup; save keyspaces that share transactions together"
        }
        _ => "it is not restored to a whole point",
    };
    format!(
        "keyspace `{name}`: if it uses transactions, some may be restored only in part, because {reason}"
    )
}

/// The last mark of each uncovered datacenter, if it has one.
fn uncovered(point: &KeyspacePoint) -> BTreeMap<&Name, Option<String>> {
    let marks = point.uncovered.iter();
    marks.map(|(dc, mark)| (dc, (mark.as_micros() > 0).then(|| format_time(*mark)))).collect()
}

fn check_complete(
    Restored { report, unavailable, at, left_out, .. }: &Restored<'_>,
) -> Result<(), Error> {
    let total = |count: fn(&RestoredCounts) -> u64| {
        Some(report.keyspaces.iter().map(count).sum::<u64>()).filter(|total| *total > 0)
    };
    let reason = if at.is_some() { "has no restorable changes" } else { "no backup has" };
    let mut gaps: Vec<_> =
        unavailable.iter().map(|name| format!("keyspace `{name}`, which {reason}")).collect();
    let incomplete = left_out.keys().filter(|name| !report.skipped.contains(name));
    gaps.extend(incomplete.map(|name| format!("later changes of keyspace `{name}`")));
    gaps.extend(total(|counts| counts.lost_keys).map(|keys| counted(keys, "damaged key")));
    gaps.extend(total(|counts| counts.refused_keys).map(|keys| counted(keys, "refused key")));
    gaps.extend(
        total(|counts| counts.truncated_keys)
            .map(|keys| format!("the oldest siblings of {}", counted(keys, "key"))),
    );
    if gaps.is_empty() {
        return Ok(());
    }
    let cause = format!("the restore is finished, but left out {}", gaps.join(", and "));
    Err(atoll_backup::Error::new(
        ErrorKind::Damaged,
        cause,
        "check the keys and keyspaces that are named above",
    )
    .into())
}

fn check_whole(tears: &[(&Name, Tear)]) -> Result<(), Error> {
    if tears.is_empty() {
        return Ok(());
    }
    let names: Vec<_> = tears.iter().map(|(name, _)| format!("`{name}`")).collect();
    let cause =
        format!("the restore is finished, but transactions may be torn in {}", names.join(", "));
    let fix = "check the data, or restore another backup or time; to accept this, add --allow-torn";
    Err(atoll_backup::Error::new(ErrorKind::Damaged, cause, fix).into())
}

fn print(report: &RestoreReport, console: &mut Console) -> Result<(), Error> {
    for keyspace in &report.keyspaces {
        let notes = [
            (keyspace.resumed_keys, "were already written"),
            (keyspace.expired_keys, "more had expired"),
            (keyspace.existing_keys, "more already had a value"),
            (keyspace.refused_keys, "more were refused"),
            (keyspace.lost_keys, "more are lost"),
        ];
        let notes = String::from_iter(
            notes
                .iter()
                .filter(|(count, _)| *count > 0)
                .map(|(count, note)| format!("; {count} {note}")),
        );
        console.data(format!(
            "restored keyspace `{}`: {}{notes}",
            keyspace.name,
            counted(keyspace.keys, "key")
        ))?;
    }
    for name in &report.skipped {
        console.data(format!("skipped keyspace `{name}`, which is in use"))?;
    }
    if report.passwords > 0 {
        console.data(format!(
            "restored {}; any that was revoked after the backup is valid again",
            counted(report.passwords, "password")
        ))?;
    }
    Ok(())
}
