//! `atoll batch`: runs the operations of a file, and prints a line of JSON for each.
//!
//! Invariants
//! - No operation is sent unless the whole input is valid.
//! - A single signal loses no result.
//! - An unknown outcome decides the exit code, whatever else fails.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::pin::pin;

use atoll_client::{Level, RequestId};
use atoll_gateway::{LineBatch, LineResult};
use clap::Args;
use encoding_rs::Encoding;

use crate::cli::common::{ConnectArgs, KeyspaceArg};
use crate::cli::context::connect_for_all;
use crate::cli::exit::Error;
use crate::cli::node::Stops;
use crate::cli::output::Console;

const NOTHING_WRITTEN: &str = "nothing was written";

#[derive(Debug, Args)]
pub(in crate::cli) struct BatchArgs {
    /// File with up to 1000 operations and 4 MiB, or - for stdin. The elements of a JSON array count as lines
    #[arg(value_name = "FILE", default_value = "-")]
    file: PathBuf,
    #[command(flatten)]
    keyspace: KeyspaceArg,
    /// Consistency level of every operation [default: from the profile]
    #[arg(long, value_name = "LEVEL")]
    level: Option<Level>,
    /// Run all operations as one transaction: up to 100 gets, or up to 100 sets, deletes, adds and checks. With "keyspace", they can use up to four serial keyspaces
    #[arg(long)]
    atomic: bool,
    /// Request ID that makes the transaction safe to repeat for ten minutes: a version 7 UUID
    #[arg(long, value_name = "ID", requires = "atomic")]
    once: Option<RequestId>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// `atoll batch`.
pub(in crate::cli) async fn batch(args: BatchArgs, console: &mut Console) -> Result<(), Error> {
    let input: Vec<u8> = read_input(&args.file, console)?;
    let named = LineBatch::named_keyspaces(&input);
    if let Some((line, _)) = named.first().filter(|_| !args.atomic) {
        let what = format!(
            "line {line}: only an atomic batch takes `keyspace`; add --atomic, or run one batch for each keyspace"
        );
        return Err(Error::usage(what, NOTHING_WRITTEN));
    }
    let mut used: Vec<_> = named.into_iter().map(|(_, name)| name).collect();
    used.push(args.keyspace.keyspace.clone());
    let client = connect_for_all(&args.connect, &used).await?;
    let keyspace = client.keyspace(args.keyspace.keyspace.as_str());
    let batch = LineBatch::parse(&input, &keyspace, args.level)
        .map_err(|what| Error::usage(what, NOTHING_WRITTEN))?;
    let results = if args.atomic {
        let id = args.once.unwrap_or_else(RequestId::new);
        finish(batch.run_atomically(id), console)
            .await?
            .map_err(|(line, error)| not_committed(id, line, error))?
    } else {
        finish(batch.run(), console).await?
    };
    client.close().await;
    if results.is_empty() {
        console.talk("warning: the input has no operations");
    }
    let printed: Result<(), Error> = results.iter().try_for_each(|result| console.line(result));
    let printed: Result<(), Error> = printed.and_then(|()| console.flush());
    if printed.as_ref().is_err_and(|error| !error.is_broken_pipe()) {
        console.talk("the batch has run, but its results could not be printed; do not repeat it");
    }
    check_results(&results).and(printed)
}

/// Runs the batch to its end, unless a second signal arrives.
async fn finish<T>(batch: impl Future<Output = T>, console: &mut Console) -> Result<T, Error> {
    let mut stops = Stops::listen(None)?;
    let mut running = pin!(batch);
    tokio::select! {
        results = &mut running => return Ok(results),
        _ = stops.next_signal() => {}
    }
    console.talk("finishing the batch, so that its results are known; a second Ctrl-C stops it");
    tokio::select! {
        results = running => Ok(results),
        signal = stops.next_signal() => Err(Error::Timeout {
            what: format!("stopped by {signal}; any write of the batch may have been applied"),
            details: vec!["read the keys before writing again".to_owned()],
        }),
    }
}

fn read_input(path: &Path, console: &mut Console) -> Result<Vec<u8>, Error> {
    let limit = u64::try_from(LineBatch::BYTES_MAX + 1).unwrap_or(u64::MAX);
    let mut input: Vec<u8> = Vec::new();
    let read: io::Result<usize> = if path == Path::new("-") {
        if io::stdin().is_terminal() {
            console.talk("reading operations from the terminal; Ctrl-D ends them");
        }
        io::stdin().lock().take(limit).read_to_end(&mut input)
    } else {
        File::open(path).and_then(|file| file.take(limit).read_to_end(&mut input))
    };
    read.map_err(|error| {
        Error::usage(format!("cannot read {}: {error}", path.display()), NOTHING_WRITTEN)
    })?;
    if input.len() > LineBatch::BYTES_MAX {
        let what = format!("a batch has at most {} bytes; split it", LineBatch::BYTES_MAX);
        return Err(Error::usage(what, NOTHING_WRITTEN));
    }
    let Some((encoding, mark)) = Encoding::for_bom(&input) else { return Ok(input) };
    let text = encoding.decode_without_bom_handling_and_without_replacement(input.split_at(mark).1);
    let what = format!("the input is not valid {}; save it again as UTF-8", encoding.name());
    text.map(|text| text.into_owned().into()).ok_or_else(|| Error::usage(what, NOTHING_WRITTEN))
}

/// Fails with the first unknown outcome, or else with the first failure.
fn check_results(results: &[LineResult]) -> Result<(), Error> {
    let failures: Vec<(&LineResult, &atoll_client::Error)> =
        results.iter().filter_map(|result| Some((result, result.failure.as_ref()?))).collect();
    let unknown = failures.iter().find(|(result, _)| result.may_have_applied());
    let Some(&(result, error)) = unknown.or(failures.first()) else { return Ok(()) };
    let (failed, all): (usize, usize) = (failures.len(), results.len());
    let others = if failed < all { "; the others succeeded, so do not repeat them" } else { "" };
    let place = format!(
        "{failed} of {all} operations failed{others}\nthe operation on line {}",
        result.line
    );
    if unknown.is_some() {
        let advice = "where `may_have_applied` is true, read the key before writing again";
        let details: Vec<String> = vec![advice.to_owned()];
        return Err(Error::Timeout { what: format!("{place}: {error}"), details });
    }
    // The error of a write would add "nothing was written", which is not true of the batch.
    Err(Error::Row { place, cause: Box::new(Error::read(error.clone())) })
}

/// The error of the transaction `id`, which the operation on `line` may have caused.
fn not_committed(id: RequestId, line: Option<usize>, error: atoll_client::Error) -> Error {
    if error.may_have_applied() {
        let retry =
            format!("to learn its result, repeat the command within ten minutes with --once {id}");
        let details = (error.code() != Some(atoll_client::ErrorCode::RequestExpired))
            .then_some(retry)
            .into_iter()
            .collect();
        return Error::Timeout {
            what: format!("the transaction may have committed: {error}"),
            details,
        };
    }
    match line {
        Some(line) => Error::Row {
            place: format!("the transaction wrote nothing\nthe operation on line {line}"),
            cause: Box::new(Error::read(error)),
        },
        None => Error::write(error),
    }
}
