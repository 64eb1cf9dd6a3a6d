//! `atoll backup restore`.

use std::ffi::OsString;

use atoll_admin::plan::syntax::parse_replicas;
use atoll_backup::{ErrorKind, Event, Host, RestoreOptions, RestoreReport};
use atoll_protocol::ids::Name;
use clap::Args;

use super::repository::RepositoryArgs;
use super::transport::{ClusterArgs, parse_rate};
use crate::cli::common::key_bytes;
use crate::cli::exit::Error;
use crate::cli::output::{Console, counted};

#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    repository: RepositoryArgs,
    /// The backup, as shown by `atoll backup list` [default: the newest that has the keyspaces]
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// Restore only this keyspace; can be repeated [default: all, with passwords]
    #[arg(short, long = "keyspace", value_name = "NAME", value_delimiter = ',')]
    keyspaces: Vec<Name>,
    /// Restore the keyspace under this name
    #[arg(long = "as", value_name = "NAME")]
    rename: Option<Name>,
    /// Restore only the keys with this prefix
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<OsString>,
    /// Replication factors as for `keyspace create`; `default` keeps its own [default: the saved ones, where the cluster allows]
    #[arg(long, value_name = "DC=N,…", value_delimiter = ',', value_parser = parse_replicas)]
    rf: Vec<(Name, u8)>,
    /// Do not restore passwords, such as in a test cluster
    #[arg(long)]
    no_passwords: bool,
    /// Limit the bytes per second, such as 10MB [default: no limit]
    #[arg(long, value_name = "SIZE", value_parser = parse_rate)]
    rate: Option<u64>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) async fn restore(args: RestoreArgs, console: &mut Console) -> Result<(), Error> {
    let (repository, terminal) = args.repository.open()?;
    let manifest = match &args.backup {
        Some(id) => repository.manifest(id).await?,
        None => repository.latest(&args.keyspaces).await?,
    };
    terminal.report(Event::Notice(&format!(
        "restoring from backup {} of cluster `{}`",
        manifest.id, manifest.cluster
    )));
    terminal.warn(&manifest.warnings);
    let options = RestoreOptions {
        keyspaces: args.keyspaces,
        rename: args.rename,
        prefix: key_bytes(args.prefix.unwrap_or_default()).into(),
        factors: args.rf,
        skips_passwords: args.no_passwords,
        bytes_per_second: args.rate,
    };
    let report = args
        .cluster
        .with(&terminal, args.repository.timeout, async |cluster| {
            atoll_backup::restore(cluster, &repository, &manifest, &options).await
        })
        .await?;
    terminal.warn(&report.warnings);
    let printed =
        if args.repository.is_json() { console.json(&report) } else { print(&report, console) };
    let truncated @ 1.. =
        report.keyspaces.iter().map(|keyspace| keyspace.truncated_keys).sum::<u64>()
    else {
        return printed;
    };
    let cause = format!(
        "the restore is finished, but left out the oldest siblings of {}",
        counted(truncated, "key")
    );
    Err(atoll_backup::Error::new(ErrorKind::Damaged, cause, "check the keys that are named above")
        .into())
}

fn print(report: &RestoreReport, console: &mut Console) -> Result<(), Error> {
    for keyspace in &report.keyspaces {
        let notes = [
            (keyspace.resumed_keys, "were already written"),
            (keyspace.expired_keys, "more had expired"),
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
    if report.passwords > 0 {
        console.data(format!(
            "restored {}; any that was revoked after the backup is valid again",
            counted(report.passwords, "password")
        ))?;
    }
    Ok(())
}
