//! `atoll set`, `get`, `delete`, `put` and `touch`; `many.rs` reads and deletes several keys, `scan.rs` finds keys, `export.rs` writes them
//! as rows.
//!
//! | | stdout, table | stdout, raw | exit code |
//! |---|---|---|---|
//! | set, delete | how many replicas have it | the context | nothing to delete: 0, and nothing is written |
//! | put | acknowledgements, siblings, context | the context | |
//! | get, one value | value, when, dot | the value's bytes | |
//! | get, siblings | one row each; context | nothing | raw: 6 |
//! | get, nothing there | nothing (JSON: no values, the context) | nothing | 3 |
//!
//! The format is `table` unless `-o` says otherwise, on a terminal or not: what a script reads does not change with where
//! it runs. Only a terminal gets collections without `--types`. `-o context` prints nothing but the context.
//!
//! Invariants
//! - With `-o raw` stdout holds the bytes of exactly one value, or nothing.
//! - With `--session` the file is written before anything is printed.
//! - No more of stdin or a file is read than the largest record plus a byte.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::PathBuf;
use std::time::Duration;

use atoll_client::{
    Client, Context, Deleted, Level, Precondition, RequestId, RequestIdError, TraceContext, Version,
};
use atoll_protocol::limits::RECORD_BYTES_MAX_CEILING;
use atoll_protocol::units::parse_positive_span;
use clap::{ArgAction, Args};

use super::common::{ConnectArgs, KeyspaceArg, key_bytes};
use super::context::connect_for;
use super::exit::Error;
use super::output::{Console, Format};

mod add;
mod batch;
mod edit;
mod export;
mod feed;
mod slices;
mod many;
mod lookup;
mod patch;
mod query;
mod print;
mod scan;
mod session;

#[cfg(test)]
mod tests;

use lookup::{PartArgs, lookup};
use many::{PrefixArgs, delete_many, delete_prefix, get_many};
use print::{failed_write, print_deleted, print_found, print_set, print_written, warn_of_siblings};
use session::{RequestTarget, SessionFile};

pub(super) use add::{AddArgs, add};
pub(super) use batch::{BatchArgs, batch};
pub(super) use edit::{EditArgs, edit};
pub(super) use export::{ExportArgs, export};
pub(super) use feed::{ChangesArgs, WatchArgs, changes, watch};
pub(super) use patch::{PatchArgs, patch};
pub(super) use query::{QueryArgs, query};
pub(super) use scan::{ScanArgs, scan};

/// What all of them have.
#[derive(Debug, Args)]
struct KeyArgs {
    /// The key, 1 to 1024 bytes
    key: OsString,
    #[command(flatten)]
    how: RequestArgs,
}

/// How a request is carried out and its answer printed.
#[derive(Debug, Args)]
struct RequestArgs {
    #[command(flatten)]
    keyspace: KeyspaceArg,
    /// Consistency level: ONE, TWO, THREE, LOCAL_ONE, LOCAL_QUORUM, QUORUM, EACH_QUORUM, ALL or LOCAL_QUORUM+k [default: from the profile]
    #[arg(long, value_name = "LEVEL")]
    level: Option<Level>,
    /// Output format
    #[arg(short, long, value_enum, ignore_case = true, value_name = "FORMAT", default_value_t = Format::Table)]
    output: Format,
    /// Session file, created if missing: gives the commands that share it read-your-writes and monotonic reads in any datacenter
    #[arg(long, value_name = "FILE")]
    session: Option<PathBuf>,
    /// Trace the request on the nodes and print the trace ID; with a W3C traceparent, join that trace
    #[arg(long, value_name = "TRACEPARENT", num_args = 0..=1, require_equals = true)]
    trace: Option<Option<TraceContext>>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Write a value over what is there
#[derive(Debug, Args)]
pub(super) struct SetArgs {
    #[command(flatten)]
    at: KeyArgs,
    #[command(flatten)]
    value: ValueArgs,
}

/// Write a value beside what is there, or over what a context covers
#[derive(Debug, Args)]
pub(super) struct PutArgs {
    #[command(flatten)]
    at: KeyArgs,
    #[command(flatten)]
    value: ValueArgs,
    /// Replace the versions that this causal context covers; without it, the value becomes a sibling of existing ones. A serial or merged key must not have changed since
    #[arg(long, value_name = "CONTEXT")]
    context: Option<Context>,
}

/// What is written, and how long it lives. `-h` is a value like any other; only `--help` is help.
#[derive(Debug, Args)]
struct ValueArgs {
    /// Print help
    #[arg(long, action = ArgAction::Help)]
    help: Option<bool>,
    /// The value; if `-` or omitted, it is read verbatim from stdin
    #[arg(allow_hyphen_values = true)]
    value: Option<OsString>,
    /// Read the value from a file
    #[arg(long, value_name = "FILE", conflicts_with = "value")]
    file: Option<PathBuf>,
    /// Time to live, such as 7d [default: the keyspace's TTL]
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_span)]
    ttl: Option<Duration>,
    #[command(flatten)]
    sloppy: SloppyArg,
    #[command(flatten)]
    only_if: ConditionArgs,
}

/// The condition of a write.
#[derive(Clone, Copy, Debug, Args)]
#[group(multiple = false)]
#[expect(clippy::struct_excessive_bools, reason = "command-line switches")]
struct ConditionArgs {
    /// Write only if the key has no value; otherwise exit with code 9. Needs a serial keyspace
    #[arg(long)]
    if_absent: bool,
    /// Write only if the key has a value; otherwise exit with code 9. Needs a serial keyspace
    #[arg(long)]
    if_present: bool,
    /// Write only if the key has this version; otherwise exit with code 9. Needs a serial keyspace
    #[arg(long, value_name = "VERSION")]
    if_version: Option<Version>,
}

impl ConditionArgs {
    fn condition(self) -> Precondition {
        match (self.if_absent, self.if_version) {
            _ if self.if_present => Precondition::Present,
            (false, None) => Precondition::Always,
            (_, version) => Precondition::unchanged(version),
        }
    }
}

/// The request ID of an addition.
#[derive(Clone, Copy, Debug, Args)]
struct OnceArg {
    /// Request ID that makes additions safe to retry for ten minutes: a version 7 UUID, or `new`. Needs a merged keyspace
    #[arg(long, value_name = "ID", value_parser = parse_request_id)]
    once: Option<RequestId>,
}

impl OnceArg {
    /// Prints the ID before it is sent, so that a failed or interrupted command can be repeated.
    fn announce(self, console: &mut Console) -> Option<RequestId> {
        let id: RequestId = self.once?;
        console.talk(format!("to retry safely, use --once {id}"));
        Some(id)
    }
}

fn parse_request_id(text: &str) -> Result<RequestId, RequestIdError> {
    if text == "new" { Ok(RequestId::new()) } else { text.parse() }
}

/// Whether a read accepts collections.
#[derive(Clone, Copy, Debug, Args)]
struct TypesArg {
    /// Also show maps, sets, sorted sets and lists, instead of exiting with code 2 [default for a table on a terminal]
    #[arg(long)]
    types: bool,
}

/// Whether fallbacks count.
#[derive(Clone, Copy, Debug, Args)]
struct SloppyArg {
    /// Use a sloppy quorum: other nodes in an unreachable replica's datacenter may store the write, and count toward the level
    #[arg(long)]
    sloppy: bool,
}

/// Read a value, or all siblings; of several keys a row for each value
///
/// With `-o json`, one key gives one JSON document, and several keys give JSON Lines: one document on a line for each key.
#[derive(Debug, Args)]
pub(super) struct GetArgs {
    /// One or more keys, 1 to 1024 bytes each
    #[arg(value_name = "KEY", required = true)]
    keys: Vec<OsString>,
    #[command(flatten)]
    shown: TypesArg,
    #[command(flatten)]
    part: PartArgs,
    #[command(flatten)]
    how: RequestArgs,
}

/// Delete what a read sees, or what a context covers
#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// One or more keys, 1 to 1024 bytes each
    #[arg(value_name = "KEY", required_unless_present = "prefix")]
    keys: Vec<OsString>,
    #[command(flatten)]
    all: PrefixArgs,
    #[command(flatten)]
    how: RequestArgs,
    /// Delete the versions that this causal context covers; a serial or merged key must not have changed since [default: those that a read at --level returns]
    #[arg(long, value_name = "CONTEXT")]
    context: Option<Context>,
    /// Delete only if the key has this version; otherwise exit with code 9. Needs a serial keyspace
    #[arg(long, value_name = "VERSION", conflicts_with = "prefix")]
    if_version: Option<Version>,
    /// Delete only if the key has a value; otherwise exit with code 9. Needs a serial keyspace
    #[arg(long, conflicts_with_all = ["prefix", "if_version"])]
    if_present: bool,
    #[command(flatten)]
    sloppy: SloppyArg,
}

/// Have a key live longer
///
/// It only extends: a value that lives longer, or for ever, stays as it is.
#[derive(Debug, Args)]
pub(super) struct TouchArgs {
    #[command(flatten)]
    at: KeyArgs,
    /// Minimum time to live from now, such as 30m
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_span)]
    ttl: Duration,
    /// Has no effect: a touch always accepts collections
    #[arg(long)]
    types: bool,
}

/// `atoll set`.
pub(super) async fn set(args: SetArgs, console: &mut Console) -> Result<(), Error> {
    let SetArgs { at, value: ValueArgs { value, file, ttl, sloppy, only_if, .. } } = args;
    let value = take_value(value.as_deref(), file, console)?;
    let KeyArgs { key, how: at } = at;
    let session = at.session.map(SessionFile::open).transpose()?;
    let client = connect_for(&at.connect, &at.keyspace.keyspace).await?;
    let target = RequestTarget::new(&client, &at.keyspace.keyspace, session);
    let mut set = target.keyspace.set(key_bytes(key), value).only_if(only_if.condition());
    if let Some(ttl) = ttl {
        set = set.ttl(ttl);
    }
    if let Some(level) = at.level {
        set = set.level(level);
    }
    if sloppy.sloppy {
        set = set.sloppy();
    }
    if let Some(trace) = trace(at.trace, &client, console) {
        set = set.trace(trace);
    }
    let written = set.await.map_err(|error| failed_write(error, at.output, console))?;
    target.save()?;
    client.close().await;
    warn_of_siblings(&written, console);
    print_set(&written, at.output, console)
}

/// `atoll put`.
pub(super) async fn put(args: PutArgs, console: &mut Console) -> Result<(), Error> {
    let PutArgs { at, value: ValueArgs { value, file, ttl, sloppy, only_if, .. }, context } = args;
    let value = take_value(value.as_deref(), file, console)?;
    let KeyArgs { key, how: at } = at;
    let session = at.session.map(SessionFile::open).transpose()?;
    let client = connect_for(&at.connect, &at.keyspace.keyspace).await?;
    let target = RequestTarget::new(&client, &at.keyspace.keyspace, session);
    let mut put = target.keyspace.put(key_bytes(key), value).only_if(only_if.condition());
    if let Some(context) = &context {
        put = put.after(context);
    }
    if let Some(ttl) = ttl {
        put = put.ttl(ttl);
    }
    if let Some(level) = at.level {
        put = put.level(level);
    }
    if sloppy.sloppy {
        put = put.sloppy();
    }
    if let Some(trace) = trace(at.trace, &client, console) {
        put = put.trace(trace);
    }
    let written = put.await.map_err(|error| failed_write(error, at.output, console))?;
    target.save()?;
    client.close().await;
    warn_of_siblings(&written, console);
    print_written(&written, at.output, console)
}

/// `atoll get`.
pub(super) async fn get(args: GetArgs, console: &mut Console) -> Result<(), Error> {
    let GetArgs { mut keys, mut shown, part, how } = args;
    if let Some(part) = part.into_part() {
        return lookup(keys, part, how, console).await;
    }
    shown.types |= how.output == Format::Table && io::stdout().is_terminal();
    if keys.len() > 1 {
        return get_many(keys, shown, how, console).await;
    }
    let key = keys.pop().unwrap_or_default();
    let RequestArgs { keyspace, level, output, session, trace: traced, connect: connection } = how;
    let session = session.map(SessionFile::open).transpose()?;
    let client = connect_for(&connection, &keyspace.keyspace).await?;
    let (keyspace, key) = (keyspace.keyspace, key_bytes(key));
    let target = RequestTarget::new(&client, &keyspace, session);
    let mut get = target.keyspace.get(&key);
    if let Some(level) = level {
        get = get.level(level);
    }
    if let Some(trace) = trace(traced, &client, console) {
        get = get.trace(trace);
    }
    if shown.types {
        get = get.with_types();
    }
    let found = get.await.map_err(failed_read)?;
    target.save()?;
    client.close().await;
    print_found(&keyspace, &key, &found, output, console)
}

/// `atoll delete`.
pub(super) async fn delete(args: DeleteArgs, console: &mut Console) -> Result<(), Error> {
    let DeleteArgs { mut keys, all, how: at, context, if_version, if_present, sloppy } = args;
    let condition: Precondition =
        ConditionArgs { if_absent: false, if_present, if_version }.condition();
    if condition != Precondition::Always && keys.len() > 1 {
        return Err(Error::usage(
            "a condition belongs to one key",
            "delete each key with its own command",
        ));
    }
    if all.is_given() {
        return delete_prefix(all, (at, sloppy), console).await;
    }
    if keys.len() > 1 {
        return delete_many(keys, (at, context, sloppy), console).await;
    }
    let key = keys.pop().unwrap_or_default();
    let session = at.session.map(SessionFile::open).transpose()?;
    let client = connect_for(&at.connect, &at.keyspace.keyspace).await?;
    let target = RequestTarget::new(&client, &at.keyspace.keyspace, session);
    let mut delete = target.keyspace.delete(key_bytes(key)).only_if(condition);
    if let Some(context) = &context {
        delete = delete.after(context);
    }
    if let Some(level) = at.level {
        delete = delete.level(level);
    }
    if sloppy.sloppy {
        delete = delete.sloppy();
    }
    if let Some(trace) = trace(at.trace, &client, console) {
        delete = delete.trace(trace);
    }
    let deleted = delete.await.map_err(|error| failed_write(error, at.output, console))?;
    target.save()?;
    client.close().await;
    if matches!(deleted, Deleted::Nothing { .. }) {
        console.talk("nothing to delete: the key has no value; nothing was written");
    }
    print_deleted(&deleted, at.output, console)
}

/// `atoll touch`.
pub(super) async fn touch(args: TouchArgs, console: &mut Console) -> Result<(), Error> {
    let TouchArgs { at: KeyArgs { key, how: at }, ttl, types } = args;
    let session = at.session.map(SessionFile::open).transpose()?;
    let client = connect_for(&at.connect, &at.keyspace.keyspace).await?;
    let target = RequestTarget::new(&client, &at.keyspace.keyspace, session);
    let key = key_bytes(key);
    let mut touch = target.keyspace.touch(&key, ttl);
    if let Some(level) = at.level {
        touch = touch.level(level);
    }
    if let Some(trace) = trace(at.trace, &client, console) {
        touch = touch.trace(trace);
    }
    if types {
        touch = touch.with_types();
    }
    let found = touch.await.map_err(Error::read)?;
    target.save()?;
    client.close().await;
    print_found(&at.keyspace.keyspace, &key, &found, at.output, console)
}

/// The error of a get.
fn failed_read(error: atoll_client::Error) -> Error {
    if error.is_typed_value() {
        // The node's advice, which follows the cause, is for clients that cannot read collections.
        let text = error.to_string();
        let cause = text.rsplit_once("; ").map_or(text.as_str(), |(cause, _)| cause);
        return Error::usage(cause, "add --types to show it");
    }
    Error::read(error)
}

/// The trace of a command, if it was asked for one: the given one, or a new one. Says which, whatever becomes of the request.
fn trace(
    asked: Option<Option<TraceContext>>,
    client: &Client,
    console: &mut Console,
) -> Option<TraceContext> {
    let trace = asked?.unwrap_or_else(|| client.begin_trace());
    console.talk(format!("trace {}", trace.trace));
    Some(trace)
}

/// The value of a put: the argument, a file, or stdin.
fn take_value(
    argument: Option<&OsStr>,
    file: Option<PathBuf>,
    console: &mut Console,
) -> Result<Vec<u8>, Error> {
    use std::os::unix::ffi::OsStrExt;
    if let Some(path) = file {
        let shown = path.display();
        let opened = File::open(&path).map_err(|error| {
            Error::usage(format!("cannot read {shown}: {error}"), "nothing was written")
        })?;
        return read_bounded(opened, &shown.to_string());
    }
    match argument {
        Some(value) if value != "-" => Ok(value.as_bytes().to_vec()),
        _ => {
            if io::stdin().is_terminal() {
                console.talk("reading the value from the terminal; Ctrl-D ends it");
            }
            read_bounded(io::stdin().lock(), "stdin")
        }
    }
}

fn read_bounded(source: impl Read, name: &str) -> Result<Vec<u8>, Error> {
    let most = u64::try_from(RECORD_BYTES_MAX_CEILING).unwrap_or(u64::MAX);
    let mut value = Vec::new();
    source.take(most + 1).read_to_end(&mut value).map_err(Error::io(format!("read {name}")))?;
    if value.len() > RECORD_BYTES_MAX_CEILING {
        let what =
            format!("{name} holds more than {most} bytes, the most that any keyspace can take");
        return Err(Error::usage(what, "nothing was written; split the value"));
    }
    Ok(value)
}
