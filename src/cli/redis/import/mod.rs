//! `atoll redis import`: scans a Redis database, and puts each key with its type and expiry.
//!
//! The shards of a Redis Cluster are copied one after the other. A shard that fails does not stop the others.
//!
//! Invariants
//! - The source is only read.
//! - Every key that the scan returns is copied, kept, gone, or listed with a reason.
//! - The import of a cluster succeeds only if each slot was scanned on a node that owned it before and after the scan.

mod write;
mod read;
mod slots;
mod source;
mod totals;

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use atoll_client::admin::DatabaseReport;
use atoll_client::{Client, Error as ClientError};
use atoll_protocol::units::format_span;
use clap::Args;
use indicatif::ProgressBar;

use crate::cli::common::ReachArgs;
use crate::cli::exit::Error;
use crate::cli::output::{Console, counted, escape};
use read::Reader;
use slots::{Slot, State};
use source::{Address, PERMISSIONS_FIX, Source};
use totals::Totals;
use write::Writer;

/// The timeout without `--deadline`. Bulk writes across regions take longer than a profile's default.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Seconds between progress lines when there is no bar.
const LINE_SECONDS: u64 = 5;

#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    /// Source server or any node of a Redis Cluster, as `redis://USER:PASSWORD@HOST:PORT/NUMBER` or `rediss://…`; the password can also be in REDISCLI_AUTH
    url: String,
    /// Database number in Atoll [default: that of the source]
    #[arg(long, visible_alias = "db", value_name = "NUMBER")]
    database: Option<u16>,
    /// Overwrite keys that exist in Atoll [default: keep them]
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    pub(super) reach: ReachArgs,
}

/// An import in progress.
struct Import<'a> {
    writer: Writer,
    record_bytes_max: usize,
    totals: Totals,
    console: &'a mut Console,
    bar: ProgressBar,
    /// Progress lines printed so far.
    lines: u64,
    /// Warnings printed so far. Shards often have the same ones.
    warnings: BTreeSet<String>,
}

/// Why the copy of a server stopped.
enum Failure {
    Read(io::Error),
    Write(Box<ClientError>),
}

pub(super) async fn import(
    client: &Client,
    databases: &[DatabaseReport],
    args: ImportArgs,
    console: &mut Console,
) -> Result<(), Error> {
    let address = Address::parse(&args.url).ok_or_else(|| {
        Error::usage(
            "the source is not a Redis URL",
            "write redis://USER:PASSWORD@HOST:PORT/NUMBER, with the password percent-encoded",
        )
    })?;
    let number = args.database.unwrap_or(address.database);
    let Some(DatabaseReport { keyspace, .. }) =
        databases.iter().find(|report| report.database.number == number)
    else {
        return Err(Error::usage(
            format!("Atoll has no database {number}"),
            format!(
                "create it with `atoll redis create {number} KEYSPACE`, or name another with --database"
            ),
        ));
    };
    let failed = |error| unreadable(&address, error);
    let mut source = Box::pin(Source::connect(&address)).await.map_err(failed)?;
    let is_cluster = slots::is_cluster(&mut source).await.map_err(failed)?;
    if let Some(ttl) = keyspace.ttl {
        console.talk(format!(
            "warning: keys without a TTL get the database's default of {}",
            format_span(ttl)
        ));
    }
    let timeout = args.reach.connect.deadline.unwrap_or(TIMEOUT);
    let writer = Writer {
        keyspace: client.keyspace(keyspace.name.as_str()).bulk(),
        id: keyspace.id,
        timeout,
        window: Default::default(),
        replaces: args.replace,
    };
    let mut import = Import {
        writer,
        record_bytes_max: keyspace.record_bytes_max as usize,
        totals: Totals::default(),
        console,
        bar: ProgressBar::new(0),
        lines: 0,
        warnings: BTreeSet::new(),
    };
    let result = if is_cluster {
        Box::pin(import.copy_cluster(&mut source, &address)).await
    } else {
        import.copy_server(&mut source, &address).await
    };
    let Import { bar, mut totals, .. } = import;
    bar.finish_and_clear();
    totals.complete = result.is_ok() && totals.check_complete().is_ok();
    totals.print(args.reach.output.output, console)?;
    let Err(failure) = result else { return totals.check_complete() };
    console.talk("the import is incomplete; it is safe to repeat");
    Err(match failure {
        Failure::Read(error) => failed(error),
        Failure::Write(error) => Error::write(*error),
    })
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Read(error)
    }
}

impl Import<'_> {
    async fn copy_cluster(&mut self, seed: &mut Source, address: &Address) -> Result<(), Failure> {
        let mut local = Vec::new();
        let mut remote = Vec::new();
        for (state, slots) in slots::probe(seed, &Slot::all()).await? {
            match state {
                State::Moved(endpoint) => remote.push((endpoint, slots)),
                State::Owned | State::Migrating | State::Failed(_) => local.extend(slots),
            }
        }
        // The connection is reused, because a cluster's DNS name may resolve to another node next time.
        if !local.is_empty() {
            let result = self.copy_shard(seed, address, &local).await;
            self.end_shard(&address.server(), result)?;
        }
        for (endpoint, slots) in remote {
            let copy = async {
                let invalid = || io::Error::other("the cluster announces an invalid address");
                let address = address.redirect(&endpoint).ok_or_else(invalid)?;
                let mut source = Box::pin(Source::connect(&address)).await?;
                self.copy_shard(&mut source, &address, &slots).await
            };
            let result = copy.await;
            self.end_shard(&endpoint, result)?;
        }
        Ok(())
    }

    /// Records a failure of the source. Only a failure of Atoll is returned.
    fn end_shard(&mut self, server: &str, result: Result<(), Failure>) -> Result<(), Failure> {
        let Err(Failure::Read(error)) = result else { return result };
        self.totals.problems.insert(format!("cannot read the shard at {server}: {error}"));
        Ok(())
    }

    async fn copy_shard(
        &mut self,
        source: &mut Source,
        address: &Address,
        slots: &[Slot],
    ) -> Result<(), Failure> {
        let server = address.server();
        self.talk(&format!("copying the Redis Cluster shard at {server}"));
        let epoch = slots::epoch(source).await?;
        self.check_owner(source, &server, slots).await?;
        self.copy_server(source, address).await?;
        self.check_owner(source, &server, slots).await?;
        if slots::epoch(source).await? != epoch {
            self.totals
                .problems
                .insert(format!("{server}: a resharding or failover occurred during the scan"));
        }
        Ok(())
    }

    async fn check_owner(
        &mut self,
        source: &mut Source,
        server: &str,
        slots: &[Slot],
    ) -> io::Result<()> {
        for (state, slots) in slots::probe(source, slots).await? {
            let slots = counted(slots.len(), "slot");
            self.totals
                .problems
                .extend(state.problem().map(|why| format!("{server}: {slots} {why}")));
        }
        Ok(())
    }

    async fn copy_server(&mut self, source: &mut Source, address: &Address) -> Result<(), Failure> {
        let mut reader = Reader::new(source, self.record_bytes_max).await?;
        let (keys, warnings) = reader.survey(address.database).await?;
        for warning in warnings {
            if self.warnings.insert(warning.clone()) {
                self.talk(&format!("warning: {warning}"));
            }
        }
        // Progress is per server: the sizes of later shards are not known yet.
        let earlier = self.totals.keys();
        self.bar.set_length(keys);
        while let Some(entries) = reader.page(&mut self.totals).await? {
            let written = self.writer.write_all(entries, &mut self.totals).await;
            written.map_err(|error| Failure::Write(error.into()))?;
            self.bar.set_position(self.totals.keys() - earlier);
            if self.bar.is_hidden() && self.bar.elapsed().as_secs() / LINE_SECONDS >= self.lines {
                self.lines += 1;
                self.talk(&format!("{} of {keys} keys", self.bar.position()));
            }
        }
        self.totals.shards += 1;
        Ok(())
    }

    fn talk(&mut self, line: &str) {
        self.bar.suspend(|| self.console.talk(escape(line)));
    }
}

fn unreadable(address: &Address, error: io::Error) -> Error {
    let action = format!("read from Redis at {}", address.server());
    if error.kind() == io::ErrorKind::PermissionDenied && error.raw_os_error().is_none() {
        return Error::usage(format!("cannot {action}: {error}"), PERMISSIONS_FIX);
    }
    Error::io(action)(error)
}
