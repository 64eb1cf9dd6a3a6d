//! `atoll redis import`: scans a Redis database, and puts each key with its type and expiry.
//!
//! Invariants
//! - The source is only read. A value and its TTL are read in one transaction.
//! - Every key that the scan returns is copied, kept, gone, or listed with a reason.

use std::io;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use atoll_client::admin::DatabaseReport;
use atoll_client::{Client, Error as ClientError, Invalid, Keyspace, Level, ValueType};
use atoll_node::runtime::env::{Env, RealEnv};
use atoll_protocol::redis::{Kind, encode_collection, number};
use bytes::Bytes;
use clap::Args;
use futures_util::stream::{FuturesUnordered, StreamExt};
use indicatif::ProgressBar;
use serde::Serialize;

use super::source::{Address, Source, not_redis};
use crate::cli::common::ReachArgs;
use crate::cli::exit::Error;
use crate::cli::output::{Console, ReportFormat, counted};
use crate::cli::retry;

/// The `COUNT` of a scan.
const PAGE_KEYS: &[u8] = b"256";

/// The values in flight: half of what a node accepts on one connection.
const IN_FLIGHT_BYTES: usize = 8 << 20;

/// The timeout without `--deadline`. Bulk writes across regions take longer than a profile's default.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Seconds between progress lines when there is no bar.
const LINE_SECONDS: u64 = 5;

/// Each type with the command for its length, and the one for its content.
const READERS: [(ValueType, &str, &str); 5] = [
    (ValueType::PLAIN, "STRLEN", "GET"),
    (ValueType::Hash, "HLEN", "HGETALL"),
    (ValueType::Set, "SCARD", "SMEMBERS"),
    (ValueType::List, "LLEN", "LRANGE 0 -1"),
    (ValueType::SortedSet, "ZCARD", "ZRANGE 0 -1 WITHSCORES"),
];

#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    /// Source, as `redis://USER:PASSWORD@HOST:PORT/NUMBER` or `rediss://…`; the password can also be in REDISCLI_AUTH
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

#[derive(Default, Serialize)]
struct Totals {
    copied: u64,
    /// Atoll has them already.
    kept: u64,
    /// Deleted or expired during the import.
    gone: u64,
    skipped: Vec<Skipped>,
}

#[derive(Serialize)]
struct Skipped {
    key: String,
    reason: String,
}

struct Entry {
    key: Bytes,
    value_type: ValueType,
    data: Bytes,
    expires_at: Option<SystemTime>,
}

struct Reader {
    source: Source,
    env: Env,
    record_bytes_max: usize,
    /// `None` after the last page.
    cursor: Option<Bytes>,
}

struct Writer {
    keyspace: Keyspace,
    kind: Kind,
    timeout: Duration,
    replaces: bool,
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
    let unreadable = || Error::io(format!("read from Redis at {}", address.server()));
    let source = Box::pin(Source::connect(&address)).await.map_err(unreadable())?;
    let mut reader = Reader {
        source,
        env: RealEnv::create(),
        record_bytes_max: keyspace.record_bytes_max as usize,
        cursor: Some("0".into()),
    };
    let total = reader.survey(address.database, console).await.map_err(unreadable())?;
    if let Some(ttl) = keyspace.ttl {
        console.talk(format!(
            "warning: keys without a TTL get the database's default of {}",
            humantime::format_duration(ttl)
        ));
    }
    let timeout = args.reach.connect.deadline.unwrap_or(TIMEOUT);
    let writer = Writer {
        keyspace: client.keyspace(keyspace.name.as_str()),
        kind: Kind::of(keyspace),
        timeout,
        replaces: args.replace,
    };
    let (bar, mut totals, mut lines) = (ProgressBar::new(total), Totals::default(), 0);
    let copy = async {
        while let Some(entries) = reader.page(&mut totals).await.map_err(unreadable())? {
            writer.write_all(entries, &mut totals).await.map_err(Error::write)?;
            bar.set_position(
                totals.copied + totals.kept + totals.gone + totals.skipped.len() as u64,
            );
            if bar.is_hidden() && bar.elapsed().as_secs() / LINE_SECONDS >= lines {
                lines += 1;
                console.talk(format!("{} of {total} keys", bar.position()));
            }
        }
        Ok(())
    };
    let result: Result<(), Error> = copy.await;
    bar.finish_and_clear();
    totals.print(args.reach.output.output, console)?;
    result.inspect_err(|_| console.talk("the import is incomplete; it is safe to repeat"))?;
    totals.check_complete()
}

impl Totals {
    fn skip(&mut self, key: &[u8], reason: impl ToString) {
        let key =
            str::from_utf8(key).map_or_else(|_| key.escape_ascii().to_string(), str::to_owned);
        self.skipped.push(Skipped { key, reason: reason.to_string() });
    }

    fn check_complete(&self) -> Result<(), Error> {
        match self.skipped.len() {
            0 => Ok(()),
            count => Err(Error::usage(
                format!("{} could not be imported; all others were", counted(count, "key")),
                "see the reason beside each key",
            )),
        }
    }

    fn print(&self, format: ReportFormat, console: &mut Console) -> Result<(), Error> {
        if format == ReportFormat::Json {
            return console.json(self);
        }
        for Skipped { key, reason } in &self.skipped {
            console.data(format!("skipped `{key}`: {reason}"))?;
        }
        if self.kept > 0 {
            console.data(format!(
                "kept {} that Atoll already had; --replace overwrites them",
                counted(self.kept, "key")
            ))?;
        }
        console.data(format!(
            "copied {}; {} expired or were deleted meanwhile",
            counted(self.copied, "key"),
            self.gone
        ))
    }
}

impl Reader {
    /// Warns of what a scan would miss, and returns the number of keys.
    async fn survey(&mut self, database: u16, console: &mut Console) -> io::Result<u64> {
        let keys =
            number::parse(&self.source.call(&[b"DBSIZE"]).await?.concat()).ok_or_else(not_redis)?;
        self.source.send(&[b"INFO"]);
        for line in
            String::from_utf8_lossy(&self.source.receive().await?.unwrap_or_default().concat())
                .lines()
        {
            let warning = match line.split_once(":keys=") {
                None if line == "cluster_enabled:1" => {
                    "the source is one node of a Redis Cluster; import each of its primaries"
                        .to_owned()
                }
                Some((name, _)) if name != format!("db{database}") => {
                    format!("the source also has keys in {name}, which needs its own import")
                }
                Some((_, counts))
                    if counts.contains("subexpiry=") && !counts.contains("subexpiry=0") =>
                {
                    "the TTLs of single hash fields are not copied".to_owned()
                }
                _ => continue,
            };
            console.talk(format!("warning: {warning}"));
        }
        Ok(keys)
    }

    async fn page(&mut self, totals: &mut Totals) -> io::Result<Option<Vec<Entry>>> {
        let Some(cursor) = self.cursor.take() else { return Ok(None) };
        let page = self.source.call(&[b"SCAN", &cursor, b"COUNT", PAGE_KEYS]).await?;
        let (cursor, keys) = page.split_first().ok_or_else(not_redis)?;
        self.cursor = Some(cursor.clone()).filter(|cursor| cursor != "0");
        let wanted = self.select(keys, totals).await?;
        for (key, _, command) in &wanted {
            let mut words = Vec::from_iter(command.split(' ').map(str::as_bytes));
            words.insert(1, key);
            let commands: [&[&[u8]]; 4] = [&[b"MULTI"], &words, &[b"PTTL", key], &[b"EXEC"]];
            commands.iter().for_each(|words| self.source.send(words));
        }
        let (asked_at, mut entries) =
            (UNIX_EPOCH + Duration::from_micros(self.env.wall().as_micros()), Vec::new());
        for (key, value_type, _) in wanted {
            // The first error says why the transaction failed.
            let mut reply = Ok(Vec::new());
            for _ in 0..4 {
                reply = reply.and(self.source.receive().await?);
            }
            match reply.and_then(|elements| self.entry(key, value_type, elements, asked_at)) {
                Ok(Some(entry)) => entries.push(entry),
                Ok(None) => totals.gone += 1,
                Err(reason) => totals.skip(key, reason),
            }
        }
        Ok(Some(entries))
    }

    /// The keys of a supported type, with their commands. Reading a huge one would block the source.
    async fn select<'a>(
        &mut self,
        keys: &'a [Bytes],
        totals: &mut Totals,
    ) -> io::Result<Vec<(&'a Bytes, ValueType, &'static str)>> {
        keys.iter().for_each(|key| self.source.send(&[b"TYPE", key]));
        let (mut typed, mut wanted) = (Vec::new(), Vec::new());
        for key in keys {
            match self.source.receive().await?.map(|name| name.concat()) {
                Err(reason) => totals.skip(key, reason),
                Ok(name) if name == b"none" => totals.gone += 1,
                Ok(name) => {
                    match READERS.iter().find(|(known, ..)| known.name().as_bytes() == name) {
                        Some(reader) => typed.push((key, reader)),
                        None => totals.skip(
                            key,
                            format!("the type {} is not supported", name.escape_ascii()),
                        ),
                    }
                }
            }
        }
        typed.iter().for_each(|(key, (_, length, _))| self.source.send(&[length.as_bytes(), key]));
        for (key, &(value_type, _, command)) in typed {
            match self
                .source
                .receive()
                .await?
                .and_then(|length| self.check_size(number::parse(&length.concat()).unwrap_or(0)))
            {
                Ok(()) => wanted.push((key, value_type, command)),
                Err(reason) => totals.skip(key, reason),
            }
        }
        Ok(wanted)
    }

    /// The last of `elements` is the TTL. `None` if the key is gone.
    fn entry(
        &self,
        key: &Bytes,
        value_type: ValueType,
        mut elements: Vec<Bytes>,
        asked_at: SystemTime,
    ) -> Result<Option<Entry>, String> {
        let expires_at = elements
            .pop()
            .and_then(|ttl| asked_at.checked_add(Duration::from_millis(number::parse(&ttl)?)));
        let Some(first) = elements.first().cloned() else { return Ok(None) };
        let data = if value_type.is_collection() {
            encode_collection(value_type, elements).ok_or("its content is malformed")?
        } else {
            first
        };
        self.check_size(key.len() + data.len())?;
        Ok(Some(Entry { key: key.clone(), value_type, data, expires_at }))
    }

    fn check_size(&self, bytes: usize) -> Result<(), String> {
        let limit = self.record_bytes_max;
        (bytes <= limit).then_some(()).ok_or_else(|| {
            format!("it is too large: a key with its value has at most {limit} bytes")
        })
    }
}

impl Writer {
    async fn write_all(&self, entries: Vec<Entry>, totals: &mut Totals) -> Result<(), ClientError> {
        let (mut waiting, mut writes, mut bytes) = (entries.iter(), FuturesUnordered::new(), 0);
        loop {
            while bytes < IN_FLIGHT_BYTES
                && let Some(entry) = waiting.next()
            {
                bytes += entry.data.len();
                writes.push(async move { (entry, self.write(entry).await) });
            }
            let Some((entry, result)) = writes.next().await else { return Ok(()) };
            bytes -= entry.data.len();
            match result {
                Ok(()) => totals.copied += 1,
                Err(ClientError::ConditionFailed { .. }) => totals.kept += 1,
                Err(
                    ClientError::Invalid(invalid)
                    | ClientError::Failed {
                        failure: atoll_client::Failure::Invalid(invalid), ..
                    },
                ) if !matches!(
                    invalid,
                    Invalid::UnknownKeyspace { .. } | Invalid::Level { .. }
                ) =>
                {
                    totals.skip(&entry.key, invalid)
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn write(&self, entry: &Entry) -> Result<(), ClientError> {
        let mut attempt = 1;
        while let Err(error) = self.attempt(entry).await {
            tokio::time::sleep(retry::pause(&error, attempt).ok_or(error)?).await;
            attempt += 1;
        }
        Ok(())
    }

    async fn attempt(&self, entry: &Entry) -> Result<(), ClientError> {
        let put = self
            .keyspace
            .put(&entry.key, entry.data.clone())
            .value_type(entry.value_type)
            .level(Level::Quorum)
            .deadline(self.timeout);
        let put = entry.expires_at.into_iter().fold(put, atoll_client::Put::expires_at);
        if self.kind == Kind::Serial {
            return if self.replaces { put } else { put.if_absent() }.await.map(drop);
        }
        let found = self
            .keyspace
            .get(&entry.key)
            .with_types()
            .level(Level::Quorum)
            .deadline(self.timeout)
            .await?;
        if !self.replaces && !found.is_none() {
            return Err(ClientError::ConditionFailed { current: None });
        }
        put.resolves(&found).await.map(drop)
    }
}
