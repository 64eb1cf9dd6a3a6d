//! `atoll backup restore`.

use std::collections::BTreeMap;
use std::ffi::OsString;

use atoll_admin::plan::syntax::parse_replicas;
use atoll_backup::{
    Choice, ErrorKind, Event, Host, KeyspacePoint, KeyspaceSource, OnDamage, OnExisting,
    Repository, RestoreOptions, RestorePoint, RestoreReport, RestoreTime, RestoredCounts, Scratch,
    format_time,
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
    /// Stop each serial keyspace at the last point before that time at which no transaction is torn [default time: latest]
    #[arg(long, conflicts_with_all = ["prefix", "only_missing", "salvage"])]
    whole: bool,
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
    /// The serial keyspaces that were not restored to a whole mark.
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
        match self.at {
            time if self.whole => {
                repository
                    .choose_whole(time.unwrap_or(RestoreTime::Latest), backup, keyspaces)
                    .await
            }
            Some(time) => repository.choose_at(time, backup, keyspaces).await,
            // The latest point has the deletion that --only-missing is to undo.
            None if backup.is_some() || self.only_missing => {
                repository.choose(backup, keyspaces).await.map(RestorePoint::from)
            }
            None => repository.choose_newest(keyspaces).await,
        }
    }

    /// The serial keyspaces of `choice` that this restore writes without a whole mark.
    fn may_be_torn<'a>(&self, choice: &'a Choice, report: &RestoreReport) -> Vec<&'a Name> {
        let definitions = choice.manifest.keyspaces.iter().map(|keyspace| &keyspace.definition);
        let serial = definitions
            .filter(|keyspace| keyspace.id.is_serial() && !self.whole)
            .map(|keyspace| &keyspace.name);
        serial
            .filter(|name| {
                (self.keyspaces.is_empty() || self.keyspaces.contains(name))
                    && !report.skipped.contains(name)
            })
            .collect()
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
    let may_be_torn = args.may_be_torn(choice, &report);
    for name in &may_be_torn {
        terminal.report(Event::Notice(&format!("keyspace `{name}`: if it uses transactions, some may be restored only in part; --whole avoids that")));
    }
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
    check_complete(&restored).and(printed)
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
        text += &format!("; no transaction is torn at this whole mark, which is {age} s older");
    }
    for (dc, mark) in uncovered(point) {
        let after = mark.map(|mark| format!(" after {mark}")).unwrap_or_default();
        text += &format!("; writes at LOCAL_QUORUM in datacenter `{dc}`{after} may be missing");
    }
    text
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
