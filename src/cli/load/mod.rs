//! `atoll load`: a file of rows into a keyspace, all of it or, after a stop, the rest of it.
//!
//! ```text
//! input.rs ─▶ text.rs ─▶ layout.rs ─▶ records/, table.rs or json/ ─▶ survey.rs ─▶ order.rs ─▶ write.rs
//! bytes       UTF-8      which way    rows                           any wrong?   one key     puts
//!                                                                                 in turn     progress.rs
//! ```
//!
//! 1. Connect, and learn the keyspace's limits.
//! 2. Read everything once (`source.rs`). If a row cannot be stored, say which and why, and load nothing.
//! 3. Find out whether an earlier run of the same load got somewhere.
//! 4. Read it again, and write every row that is not done.
//!
//! Invariants
//! - Nothing is written unless every row can be, or the others go to a file.
//! - Afterwards each key has the value of its last row. Loading a file again changes nothing that reads show.

mod input;
mod json;
mod layout;
mod lines;
mod names;
mod order;
mod progress;
mod records;
mod redis;
mod row;
mod source;
mod survey;
mod table;
mod text;
mod write;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use atoll_client::{
    Client, Error as ClientError, Invalid, KeyspaceDefinition, Level, ProfileFile, find_profile,
};
use atoll_protocol::ids::Name;
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use tokio::task::block_in_place;

use super::common::{ConnectArgs, KeyspaceArg};
use super::context::connect_for;
use super::exit::Error;
use super::output::counted;
use super::output::{Console, span};
use input::{Lasting, is_stdin};
use layout::{FileFormat, Hint, Wanted};
use names::Names;
use progress::{Fingerprint, LoadIdentity, ProgressFile, Start};
use source::{Extra, Reading, Source};
use text::Charset;
use write::{Loader, read_ahead};

/// Deadline of a put unless the command line says otherwise: a load can wait longer than a person.
const DEADLINE_DEFAULT: Duration = Duration::from_secs(10);

/// What the progress bar shows, without colour.
const BAR: &str = "{bar:40} {human_pos}/{human_len} rows  {per_sec}  {eta} left";

/// Load rows from a file or a pipe: CSV, TSV, JSON, or an export of another store
#[derive(Debug, Args)]
pub(super) struct LoadArgs {
    /// Input file with `key` and `value` columns or fields, or - for stdin; may be compressed with gzip or zstd
    file: PathBuf,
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

/// How the input is read, where that cannot be seen from it.
#[derive(Debug, Args)]
#[command(next_help_heading = "Reading")]
struct ReadingArgs {
    /// Input format [default: detected from the content]
    #[arg(long, value_enum, ignore_case = true)]
    format: Option<FileFormat>,
    /// Text encoding, such as windows-1252, or `bytes` to load values unchanged [default: detected from the content]
    #[arg(long, value_name = "NAME")]
    encoding: Option<Charset>,
    /// Column or field that contains the key
    #[arg(long, value_name = "NAME", default_value = "key")]
    key_field: String,
    /// Column or field that contains the value
    #[arg(long, value_name = "NAME", default_value = "value")]
    value_field: String,
    /// Column names for a file without a header, such as key,value
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    columns: Option<Vec<String>>,
    /// Reject files with columns or fields other than key and value
    #[arg(long)]
    strict: bool,
    /// Write rejected rows to this file, with line number and reason, and load the rest
    #[arg(long, value_name = "FILE")]
    rejects: Option<PathBuf>,
}

/// `atoll load`.
pub(super) async fn load(args: LoadArgs, console: &mut Console) -> Result<(), Error> {
    let LoadArgs { file, reading, keyspace, level, concurrency, progress, connect: mut how } = args;
    how.deadline.get_or_insert(DEADLINE_DEFAULT);
    let client = connect_for(&how, &keyspace.keyspace).await?;
    let (cluster, definition) = find_keyspace(&client, &keyspace.keyspace).await?;
    let reading = reading.into_reading(file.clone());
    let record_bytes_max = definition.record_bytes_max;
    let source = block_in_place(|| Source::prepare(&reading, record_bytes_max))?;
    for remark in &source.remarks {
        console.talk(remark);
    }
    let identity = LoadIdentity {
        cluster: cluster.to_string(),
        ca: fingerprint_ca(&how)?,
        keyspace: definition.name.to_string(),
        content: source.content.clone(),
        manner: Fingerprint::of(source.manner().as_bytes())
            .map_err(Error::io("hash a text"))?
            .hash()
            .to_owned(),
    };
    let keyspace = client.keyspace(definition.name.as_str());
    let (progress, first) = match begin_progress(progress, &file, &source, &identity, console)? {
        Some((progress, rows)) => {
            let first = confirm(rows, &source, &keyspace, console).await?;
            (Some(progress), first)
        }
        None => (None, 0),
    };
    let total = source.found.rows;
    let bar = progress_bar(total)?;
    let rows = source.rows().map_err(Error::io(format!("read {}", file.display())))?;
    let loader = Loader { keyspace, level, concurrency: usize::from(concurrency) };
    let loaded = loader.run(read_ahead(rows, first), first, progress.as_ref(), &bar).await;
    bar.finish_and_clear();
    client.close().await;
    let siblings = loaded?;
    progress.map_or(Ok(()), ProgressFile::finish)?;
    report(&definition, (total, first), siblings, bar.elapsed(), console);
    Ok(())
}

impl ReadingArgs {
    fn into_reading(self, path: PathBuf) -> Reading {
        let names = Names { key: self.key_field, value: self.value_field };
        let hint = Hint::of(&path);
        Reading {
            path,
            charset: self.encoding,
            wanted: Wanted { format: self.format, names, hint, columns: self.columns },
            extra: if self.strict { Extra::Refused } else { Extra::Ignored },
            rejects: self.rejects,
        }
    }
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
    let is_lasting = source.lasting() == Lasting::File && !is_stdin(file);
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

/// The row to continue with, given that `rows` are said to be done: the first one if the last of them is not there.
async fn confirm(
    rows: u64,
    source: &Source,
    keyspace: &atoll_client::Keyspace,
    console: &mut Console,
) -> Result<u64, Error> {
    let Some(last) = rows.checked_sub(1) else { return Ok(0) };
    let mut reading = source.rows().map_err(Error::io("read the input"))?;
    let last = usize::try_from(last).unwrap_or(usize::MAX);
    let row = block_in_place(|| reading.nth(last));
    let Some(Ok(Ok(row))) = row else { return Ok(0) };
    if keyspace.get(&row.key).await.map_err(Error::read)?.is_none() {
        console.talk(format!(
            "the row of line {}, loaded earlier, is gone: loading from the first row on",
            row.line
        ));
        return Ok(0);
    }
    console.talk(format!("continuing after {rows} of {} rows", source.found.rows));
    Ok(rows)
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
    keyspace: &KeyspaceDefinition,
    (rows, first): (u64, u64),
    siblings: u64,
    took: Duration,
    console: &mut Console,
) {
    let name = &keyspace.name;
    let mut line =
        format!("loaded {} into keyspace `{name}` in {}", counted(rows, "row"), span(took));
    if first > 0 {
        line.push_str(&format!(", {} of them in this run", rows - first));
    }
    console.talk(line);
    if siblings > 0 {
        console.talk(format!(
            "warning: {siblings} key(s) were written by others at the same time, and have siblings now"
        ));
    }
}

#[cfg(test)]
mod tests;
