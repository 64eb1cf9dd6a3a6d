//! `atoll load`: a file of rows into a keyspace, all of it or, after a stop, the rest of it.
//!
//! ```text
//! reading.rs ─▶ atoll_rows ─▶ order.rs ─────────▶ write.rs ─▶ progress.rs
//! options       valid rows    one row per key     puts        checkpoint
//! ```
//!
//! 1. Connect, and learn the keyspace's limits.
//! 2. Read everything once. If a row cannot be stored or data would be dropped, say which and why, and load nothing.
//! 3. Find out whether an earlier run of the same load got somewhere.
//! 4. Read it again, and write every row that is not done.
//!
//! Invariants
//! - Nothing is written unless every row can be, or the others go to a file.
//! - Afterwards each key has the value of its last row. Loading a file again changes nothing that reads show.

mod order;
mod progress;
mod reading;
mod write;

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use atoll_client::{
    Client, Error as ClientError, Invalid, KeyspaceDefinition, Level, ProfileFile, find_profile,
};
use atoll_node::runtime::env::Env;
use atoll_protocol::ids::Name;
use atoll_protocol::limits::{KEY_BYTES_MAX, PAYLOAD_BYTES_MAX, SIBLINGS_MAX};
use atoll_protocol::token::Grouping;
use atoll_protocol::types::Kind;
use atoll_protocol::units::parse_positive_span;
use atoll_rows::{Input, Lasting, Limits, LoadOptions, Skip, Source, Target};
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use tokio::task::block_in_place;

use super::common::{ConnectArgs, KeyspaceArg};
use super::context::connect_for;
use super::exit::Error;
use super::output::{Console, counted, escape, span};
use super::retry;
use progress::{Fingerprint, LoadIdentity, ProgressFile, Start};
use reading::ReadingArgs;
use write::{Loader, Totals, now, read_ahead};

/// Longest row in a file, 100 MiB. An export writes a byte of a key's siblings as up to six; the rest is for the key and metadata.
const ROW_TEXT_BYTES_MAX: usize = 6 * PAYLOAD_BYTES_MAX + 4 * 1_024 * 1_024;

/// Deadline of a put unless the command line says otherwise: a load can wait longer than a person.
const DEADLINE_DEFAULT: Duration = Duration::from_secs(10);

/// What the progress bar shows, without colour.
const BAR: &str = "{bar:40} {human_pos}/{human_len} rows  {per_sec}  {eta} left";

/// Load rows from a file or a pipe: CSV, TSV, JSON, or an export of another store
#[derive(Debug, Args)]
pub(super) struct LoadArgs {
    /// Input file with `key` and `value` columns or fields, a Redis append-only directory, or - for stdin; may be compressed with gzip or zstd
    file: PathBuf,
    /// Time to live for values without an expiry of their own, such as 7d [default: the keyspace's TTL]
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_span)]
    ttl: Option<Duration>,
    #[command(flatten)]
    reading: ReadingArgs,
    #[command(flatten)]
    keyspace: KeyspaceArg,
    /// Consistency level of each write [default: from the profile]
    #[arg(long, value_name = "LEVEL")]
    level: Option<Level>,
    /// Maximum number of rows in flight
    #[arg(long, value_name = "N", default_value_t = 512, value_parser = clap::value_parser!(u16).range(1..=1024))]
    concurrency: u16,
    /// Checkpoint file that records the load's progress [default: FILE.atoll-progress]
    #[arg(long, value_name = "FILE")]
    progress: Option<PathBuf>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The rows that an earlier run has dealt with.
#[derive(Clone, Copy, Debug, Default)]
struct Resumed {
    rows: u64,
    /// How many of them have expired.
    expired: u64,
}

/// `atoll load`.
pub(super) async fn load(args: LoadArgs, env: &Env, console: &mut Console) -> Result<(), Error> {
    let LoadArgs { file, reading, keyspace, ttl, level, concurrency, progress, connect: mut how } =
        args;
    let timeout = *how.deadline.get_or_insert(DEADLINE_DEFAULT);
    let client = connect_for(&how, &keyspace.keyspace).await?;
    let (cluster, definition) = find_keyspace(&client, &keyspace.keyspace).await?;
    let target = find_target(&client, &definition).await?;
    let options: LoadOptions = options_for(reading, &definition, console)?;
    let source =
        Arc::new(block_in_place(|| prepare(&file, options, &definition, target, now(env)))?);
    for remark in source.remarks() {
        console.talk(escape(&remark));
    }
    let content = block_in_place(|| source.input().open_raw().and_then(Fingerprint::of));
    let [manner, manner_detected] = source.settings().map(|settings| hash_manner(&settings, ttl));
    let identity = LoadIdentity {
        cluster: cluster.to_string(),
        ca: fingerprint_ca(&how)?,
        keyspace: definition.name.to_string(),
        content: content.map_err(Error::io(format!("read {}", file.display())))?,
        manner: manner?,
        manner_detected: manner_detected?,
    };
    let keyspace = client.keyspace(definition.name.as_str()).bulk();
    let (progress, done) = begin_progress(progress, &file, &source, &identity, console)?.unzip();
    let resumed = confirm(done.unwrap_or(0), &source, &keyspace, now(env), console).await?;
    let bar = progress_bar(source.counts().valid)?;
    let (concurrency, window) = (usize::from(concurrency), Default::default());
    let loader = Loader { env, keyspace, ttl, level, concurrency, window, timeout };
    let batches = read_ahead(Arc::clone(&source), resumed.rows);
    let totals = loader.run(batches, resumed.rows, progress.as_ref(), &bar).await;
    bar.finish_and_clear();
    client.close().await;
    let totals = totals?;
    progress.map_or(Ok(()), ProgressFile::finish)?;
    report(&definition.name, &source, resumed, totals, bar.elapsed(), console);
    Ok(())
}

impl From<atoll_rows::Error> for Error {
    fn from(error: atoll_rows::Error) -> Self {
        match error {
            atoll_rows::Error::Io { action, source } => Self::Io { action, source },
            atoll_rows::Error::Refused { what, fixes } => Self::Usage {
                what: escape(&what),
                fixes: fixes.iter().map(|fix| escape(fix)).collect(),
            },
        }
    }
}

/// Warns if the first field of a compound key will not be its group.
fn options_for(
    reading: ReadingArgs,
    keyspace: &KeyspaceDefinition,
    console: &mut Console,
) -> Result<LoadOptions, Error> {
    let grouping: Grouping = keyspace.id.grouping().unwrap_or_default();
    let options: LoadOptions = reading.options(grouping)?;
    if let Grouping::Before(separator) = grouping
        && separator != options.key_separator
    {
        console.talk(format!(
            "warning: keyspace `{}` groups keys by `{}`, so with this --key-separator the first key field is not the group",
            keyspace.name, separator.escape_ascii()
        ));
    }
    Ok(options)
}

/// Opens the input, and validates all rows against the limits of `keyspace`.
fn prepare(
    file: &Path,
    options: LoadOptions,
    keyspace: &KeyspaceDefinition,
    target: Target,
    now: SystemTime,
) -> Result<Source, Error> {
    let limits = Limits {
        key_bytes: KEY_BYTES_MAX,
        record_bytes: keyspace.record_bytes_max as usize,
        siblings: SIBLINGS_MAX,
        siblings_bytes: PAYLOAD_BYTES_MAX,
        text_bytes: ROW_TEXT_BYTES_MAX,
    };
    let source = Input::begin(file)
        .and_then(|input| Source::prepare_with(input, options, limits, target, now));
    source.map_err(|mut error| {
        if let atoll_rows::Error::Refused { fixes, .. } = &mut error {
            fixes.push("nothing was loaded".to_owned());
        }
        error.into()
    })
}

/// The cluster's name and the keyspace called `name`.
async fn find_keyspace(
    client: &Client,
    name: &Name,
) -> Result<(Name, Arc<KeyspaceDefinition>), Error> {
    let view = client.cluster().await.map_err(Error::read)?;
    match view.keyspaces.by_name(name) {
        Some(keyspace) => Ok((view.topology.cluster().clone(), Arc::clone(keyspace))),
        None => {
            let invalid = Invalid::UnknownKeyspace { name: name.clone() };
            Err(Error::write(ClientError::Invalid(invalid)))
        }
    }
}

async fn find_target(client: &Client, keyspace: &KeyspaceDefinition) -> Result<Target, Error> {
    let databases = retry::run(|| client.databases()).await.map_err(Error::read)?;
    let is_database = databases.iter().any(|database| database.keyspace.id == keyspace.id);
    let settings = retry::run(|| client.keyspace_settings()).await.map_err(Error::read)?;
    let kind: Kind = super::keyspace::kind::of(keyspace, &settings);
    Ok(if is_database { Target::RedisDatabase(kind) } else { Target::Keyspace(kind) })
}

fn hash_manner(settings: &str, ttl: Option<Duration>) -> Result<String, Error> {
    let text = Fingerprint::of(format!("{settings} {ttl:?}").as_bytes());
    Ok(text.map_err(Error::io("hash a text"))?.hash().to_owned())
}

/// Hash of the certificate of the cluster's authority.
fn fingerprint_ca(how: &ConnectArgs) -> Result<String, Error> {
    let ca = ProfileFile::load(&find_profile(how.profile.as_deref())?)?.ca;
    let content = std::fs::File::open(&ca).and_then(Fingerprint::of);
    content
        .map(|content| content.hash().to_owned())
        .map_err(Error::io(format!("read {}", ca.display())))
}

/// Finds how far an earlier run got; `None` if there is no place to note the progress.
fn begin_progress(
    asked: Option<PathBuf>,
    file: &Path,
    source: &Source,
    identity: &LoadIdentity,
    console: &mut Console,
) -> Result<Option<(ProgressFile, u64)>, Error> {
    let is_lasting = source.input().lasting() == Lasting::File;
    let beside = is_lasting.then(|| with_suffix(file, ".atoll-progress"));
    let (progress, start) = match (asked, beside) {
        (Some(path), _) => ProgressFile::begin(&path, identity)?,
        (None, None) => return Ok(None),
        (None, Some(path)) => match ProgressFile::begin(&path, identity) {
            Ok(begun) => begun,
            Err(Error::Io { action, source }) => {
                console.talk(format!(
                    "cannot {action}: {source}; if this load stops, the next one begins anew (--progress FILE notes it elsewhere)"
                ));
                return Ok(None);
            }
            Err(error) => return Err(error),
        },
    };
    let shown = progress.path().display();
    let rows = match start {
        Start::Fresh => 0,
        Start::Resumed { rows } => rows,
        Start::Other { why } => {
            console.talk(format!("{shown} was about {why}: loading from the first row on"));
            0
        }
    };
    Ok(Some((progress, rows)))
}

/// Checks a checkpoint of `rows` rows. If the last unexpired one is not in the keyspace, the load starts over.
async fn confirm(
    rows: u64,
    source: &Source,
    keyspace: &atoll_client::Keyspace,
    now: SystemTime,
    console: &mut Console,
) -> Result<Resumed, Error> {
    let (mut resumed, mut last) = (Resumed::default(), None);
    if rows == 0 || rows > source.counts().valid {
        return Ok(resumed);
    }
    block_in_place(|| {
        source.read(|row| {
            match row.unexpired(now) {
                Some(row) => last = Some(row),
                None => resumed.expired += 1,
            }
            resumed.rows += 1;
            if resumed.rows < rows { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })
    })?;
    if let Some(row) = last
        && !exists(keyspace, &row.key).await?
    {
        console.talk(format!(
            "the row of line {}, loaded earlier, is gone: loading from the first row on",
            row.line
        ));
        return Ok(Resumed::default());
    }
    console.talk(format!("continuing after {rows} of {} rows", source.counts().valid));
    Ok(resumed)
}

async fn exists(keyspace: &atoll_client::Keyspace, key: &[u8]) -> Result<bool, Error> {
    match retry::run(|| keyspace.get(key).into_future()).await {
        Ok(found) => Ok(!found.is_none()),
        Err(error) if error.is_typed_value() => Ok(true),
        Err(error) => Err(Error::read(error)),
    }
}

fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// A bar on stderr; hidden where stderr is not a terminal.
fn progress_bar(rows: u64) -> Result<ProgressBar, Error> {
    let style = ProgressStyle::with_template(BAR).map_err(std::io::Error::other);
    let style = style.map_err(Error::io("draw a progress bar"))?;
    Ok(ProgressBar::new(rows).with_style(style.progress_chars("#>-")))
}

fn report(
    keyspace: &Name,
    source: &Source,
    resumed: Resumed,
    totals: Totals,
    took: Duration,
    console: &mut Console,
) {
    let Totals { written, expired, siblings } = totals;
    let mut counts = source.counts().clone();
    counts.valid = resumed.rows - resumed.expired + written;
    counts.skip(Skip::Expired, resumed.expired + expired);
    assert_eq!(counts.total(), source.counts().total(), "every row is accounted for");
    console.talk(format!("read {}: {counts}", counted(counts.total(), "row")));
    let rows = counted(counts.valid, "row");
    let mut line = format!("loaded {rows} into keyspace `{keyspace}` in {}", span(took));
    if resumed.rows > 0 {
        line.push_str(&format!(", {written} of them in this run"));
    }
    console.talk(line);
    if siblings > 0 {
        console.talk(format!(
            "warning: {siblings} key(s) were written by others at the same time, and have siblings now"
        ));
    }
}
