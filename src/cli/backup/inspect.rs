//! `atoll backup list` and `verify`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use atoll_backup::{ErrorKind, Manifest, MissingKeyspace, VerifyReport};
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use clap::Args;
use serde::Serialize;
use serde_json::json;

use super::repository::RepositoryArgs;
use super::transport::ClusterArgs;
use super::windows;
use crate::cli::exit::Error;
use crate::cli::output::{Align, Columns, Console, counted, escape, size, wall_moment};

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    repository: RepositoryArgs,
    /// List only the periods that `restore --at` accepts, and their gaps
    #[arg(long)]
    windows: bool,
}

#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    repository: RepositoryArgs,
    /// Verify only this backup [default: all]
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// Read only this share of the objects; the existence and size of all are still checked
    #[arg(long, value_name = "PERCENT", default_value = "100%", value_parser = parse_percent)]
    sample: u8,
    /// Also count the keys that differ between the cluster and the newest backup, or that of --backup
    #[arg(long)]
    live: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// A backup as JSON, without its objects and password hashes.
#[derive(Serialize)]
pub(super) struct Summary {
    id: String,
    cluster: Name,
    level: String,
    started: String,
    finished: String,
    all_keyspaces: bool,
    status: &'static str,
    missing: Vec<MissingKeyspace>,
    uncovered: BTreeSet<Name>,
    may_be_torn: Vec<Name>,
    keyspaces: Vec<serde_json::Value>,
    keys: u64,
    passwords: usize,
    uploaded_bytes: u64,
    stored_bytes: u64,
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct Verified {
    #[serde(flatten)]
    report: VerifyReport,
    differing_keys: Option<BTreeMap<Name, usize>>,
}

impl Summary {
    pub(super) fn of(manifest: &Manifest) -> Self {
        let keyspaces = manifest
            .keyspaces
            .iter()
            .map(|keyspace| json!({"name": keyspace.definition.name, "keys": keyspace.keys(), "bytes": keyspace.bytes()}));
        let torn = manifest.keyspaces.iter().filter(|keyspace| keyspace.may_be_torn());
        Self {
            id: manifest.id.clone(),
            cluster: manifest.cluster.clone(),
            level: manifest.level.clone(),
            started: wall_moment(manifest.started),
            finished: wall_moment(manifest.finished),
            all_keyspaces: manifest.selection.is_empty(),
            status: if manifest.partial.is_some() { "partial" } else { "complete" },
            missing: manifest.missing().to_vec(),
            uncovered: manifest.uncovered.clone(),
            may_be_torn: torn.map(|keyspace| keyspace.definition.name.clone()).collect(),
            keyspaces: keyspaces.collect(),
            keys: manifest.keys(),
            passwords: manifest.passwords.len(),
            uploaded_bytes: manifest.added_bytes,
            stored_bytes: manifest.stored_bytes(),
            warnings: manifest.warnings.clone(),
        }
    }
}

/// The time from `earlier` to `later`; zero if the clock went back.
pub(super) fn between(earlier: WallTime, later: WallTime) -> Duration {
    Duration::from_micros(later.as_micros().saturating_sub(earlier.as_micros()))
}

/// Lists the readable backups, and then fails if a manifest is damaged.
pub(super) async fn list(args: ListArgs, console: &mut Console) -> Result<(), Error> {
    use Align::{Left, Right};
    let (repository, terminal) = args.repository.open()?;
    if args.windows {
        let found = repository.windows().await?;
        return if args.repository.is_json() {
            console.json(&windows::periods(&found))
        } else {
            console.data(windows::table(&found))
        };
    }
    let mut table = Columns::new(&[
        ("ID", Left),
        ("CLUSTER", Left),
        ("KEYS", Right),
        ("UPLOADED", Right),
        ("SIZE", Right),
        ("KEYSPACES", Left),
    ]);
    let (mut summaries, mut damaged) = (Vec::new(), None);
    for id in repository.backups().await? {
        match repository.manifest(&id).await {
            Ok(manifest) => {
                let names = manifest
                    .keyspaces
                    .iter()
                    .map(|keyspace| keyspace.definition.name.as_str())
                    .collect::<Vec<_>>()
                    .join(",");
                let summary = Summary::of(&manifest);
                terminal.warn(
                    &summary
                        .warnings
                        .iter()
                        .map(|warning| format!("{id}: {warning}"))
                        .collect::<Vec<_>>(),
                );
                table.row([
                    id,
                    summary.cluster.to_string(),
                    summary.keys.to_string(),
                    size(summary.uploaded_bytes),
                    size(summary.stored_bytes),
                    if manifest.partial.is_some() { format!("{names} (partial)") } else { names },
                ]);
                summaries.push(summary);
            }
            // It was pruned meanwhile.
            Err(error) if error.kind == ErrorKind::NotFound => {}
            Err(error) if error.kind == ErrorKind::Damaged => damaged = Some(error),
            Err(error) => return Err(error.into()),
        }
    }
    if args.repository.is_json() {
        console.json(&summaries)?;
    } else if summaries.is_empty() {
        console.talk(format!("{} has no usable backup", args.repository.location));
    } else {
        console.data(table.render(0))?;
        let found = repository.windows().await?;
        if !found.is_empty() {
            console.data(format!("\n{}", windows::table(&found)))?;
        }
    }
    damaged.map_or(Ok(()), |error| Err(error.into()))
}

pub(super) async fn verify(args: VerifyArgs, console: &mut Console) -> Result<(), Error> {
    let (repository, terminal) = args.repository.open()?;
    let report = terminal
        .show(atoll_backup::verify(&repository, args.backup.as_deref(), args.sample))
        .await?;
    let (problems, mut differing_keys) = (report.problems.len(), None);
    if let Some(id) = report.intact.last().filter(|_| args.live && problems == 0) {
        let manifest = repository.manifest(id).await?;
        let compared = args.cluster.with(&terminal, args.repository.timeout, async |cluster| {
            atoll_backup::compare(cluster, &repository, &manifest).await
        });
        differing_keys = Some(compared.await?);
    }
    let verified = Verified { report, differing_keys };
    let printed =
        if args.repository.is_json() { console.json(&verified) } else { verified.print(console) };
    if problems == 0 {
        return printed;
    }
    let cause = format!("the repository has {}", counted(problems, "missing or damaged object"));
    Err(atoll_backup::Error::new(
        ErrorKind::Damaged,
        cause,
        "make a backup that needs none of them: atoll backup create. A running follower replaces its own backup within a minute; `atoll backup restore --salvage` restores the undamaged keys of the others",
    )
    .into())
}

impl Verified {
    fn print(&self, console: &mut Console) -> Result<(), Error> {
        let VerifyReport { intact, objects, read_objects, read_bytes, problems } = &self.report;
        for problem in problems {
            let users = if problem.backups.is_empty() {
                "restores to a time between it and the follower's next backup".to_owned()
            } else {
                problem.backups.join(", ")
            };
            console.data(escape(&format!("{}; needed by {users}", problem.detail)))?;
        }
        console.data(format!(
            "read {read_objects} of {} ({}); no problem in {}",
            counted(*objects, "object"),
            size(*read_bytes),
            counted(intact.len(), "backup")
        ))?;
        for id in intact.iter().filter(|_| !problems.is_empty()) {
            console.data(format!("  {id}"))?;
        }
        self.differing_keys.iter().flatten().try_for_each(|(name, keys)| {
            console.data(format!(
                "keyspace `{name}`: {} changed since the backup",
                counted(*keys, "key")
            ))
        })
    }
}

fn parse_percent(text: &str) -> Result<u8, &'static str> {
    text.trim_end_matches('%')
        .trim()
        .parse()
        .ok()
        .filter(|percent| *percent <= 100)
        .ok_or("write a whole number from 0% to 100%")
}
