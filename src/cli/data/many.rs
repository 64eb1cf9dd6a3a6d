//! Several keys at once: `atoll get A B C`, `atoll delete A B C` and `atoll delete --prefix`.
//!
//! Invariant: without `--yes`, the keys of a prefix are only shown.

use std::ffi::OsString;

use atoll_client::{
    Batch, BatchResult, BatchResults, Client, Context, Delete, Deleted, Error as ClientError,
    ErrorCode, Get, Item, Keyspace, Scan,
};
use clap::Args;
use serde_json::json;

use super::print::{item_json, items_table};
use super::scan::Shown;
use super::{RequestArgs, SloppyArg, TypesArg, failed_read};
use crate::cli::common::key_bytes;
use crate::cli::context::connect_for;
use crate::cli::exit::Error;
use crate::cli::output::counted;
use crate::cli::output::{Console, Format, brief};
use crate::cli::retry;

/// Keys that are shown before they are deleted.
const SHOWN_MAX: usize = 10;

/// All keys that begin alike.
#[derive(Debug, Args)]
pub(super) struct PrefixArgs {
    /// Delete all keys with this prefix; without --yes, only show them (dry run)
    #[arg(long, value_name = "PREFIX", conflicts_with_all = ["keys", "context", "session"])]
    prefix: Option<OsString>,
    /// Confirm deletion by --prefix
    #[arg(long, requires = "prefix")]
    yes: bool,
}

impl PrefixArgs {
    pub(super) fn is_given(&self) -> bool {
        self.prefix.is_some()
    }
}

/// Refuses what only makes sense for one key.
async fn connected(how: &RequestArgs) -> Result<(Client, Keyspace), Error> {
    if how.session.is_some()
        || how.trace.is_some()
        || matches!(how.output, Format::Raw | Format::Context)
    {
        let what = "--session, --trace, -o raw and -o context are for one key";
        return Err(Error::usage(what, "leave them out, or name one key"));
    }
    let client = connect_for(&how.connect, &how.keyspace.keyspace).await?;
    let keyspace = client.keyspace(how.keyspace.keyspace.as_str());
    Ok((client, keyspace))
}

/// `atoll get A B C`: a row for each value, or a line of JSON for each key that has one.
pub(super) async fn get_many(
    keys: Vec<OsString>,
    shown: TypesArg,
    how: RequestArgs,
    console: &mut Console,
) -> Result<(), Error> {
    let (client, keyspace) = connected(&how).await?;
    let keys: Vec<Vec<u8>> = keys.into_iter().map(key_bytes).collect();
    let mut gets = keyspace.get_many(&keys);
    if let Some(level) = how.level {
        gets = gets.level(level);
    }
    let mut results = Vec::with_capacity(keys.len());
    for (key, result) in keys.iter().zip(gets.await) {
        results.push(match result {
            Err(error) if shown.types && error.is_typed_value() => {
                how.level.into_iter().fold(keyspace.get(key).with_types(), Get::level).await
            }
            result => result,
        });
    }
    client.close().await;
    let (mut found, mut missing, mut failed) = (Vec::new(), Vec::new(), None);
    for (key, result) in keys.iter().zip(results) {
        match result {
            Ok(versions) if versions.is_none() => missing.push(brief(key)),
            Ok(versions) => found.push((key, versions)),
            Err(error) => {
                console.talk(format!("`{}`: {error}", brief(key)));
                failed = Some(error);
            }
        }
    }
    let items = || found.iter().map(|(key, versions)| (&key[..], versions));
    if how.output == Format::Json {
        for item in items() {
            console.line(&item_json(&how.keyspace.keyspace, item, Shown::Values))?;
        }
    } else if !found.is_empty() {
        console.data(items_table(items(), Shown::Values))?;
    }
    console.flush()?;
    if let Some(error) = failed {
        return Err(failed_read(error));
    }
    if missing.is_empty() {
        return Ok(());
    }
    let what = format!("no value in keyspace `{}`: {}", how.keyspace.keyspace, missing.join(", "));
    Err(Error::NotFound { what })
}

/// `atoll delete A B C`.
pub(super) async fn delete_many(
    keys: Vec<OsString>,
    (how, context, sloppy): (RequestArgs, Option<Context>, SloppyArg),
    console: &mut Console,
) -> Result<(), Error> {
    if context.is_some() {
        let what = "a context belongs to one key";
        return Err(Error::usage(what, "name that key alone, or leave --context out"));
    }
    let (client, keyspace) = connected(&how).await?;
    let delete = |key| with_options(keyspace.delete(key_bytes(key)), &how, &sloppy);
    let batch = keys.into_iter().map(delete).fold(keyspace.batch(), Batch::with);
    let mut count = 0;
    let ended = tally(batch.await, &mut count);
    client.close().await;
    print_count(count, how.output, console)?;
    ended.map_err(Error::write)
}

/// `atoll delete --prefix`: shows the keys, and deletes them if that was confirmed.
pub(super) async fn delete_prefix(
    which: PrefixArgs,
    (how, sloppy): (RequestArgs, SloppyArg),
    console: &mut Console,
) -> Result<(), Error> {
    let prefix = which.prefix.map(key_bytes).unwrap_or_default();
    let (client, keyspace) = connected(&how).await?;
    let keyspace = keyspace.bulk();
    let mut scan = keyspace.scan().prefix(&prefix);
    if let Some(level) = how.level {
        scan = scan.level(level);
    }
    if !which.yes {
        preview(scan, how.output, console).await?;
        client.close().await;
        return Ok(());
    }
    let mut count = 0;
    loop {
        let page = match retry::page(&scan).await {
            Err(error) if error.is_typed_value() => retry::page(&scan.clone().with_types()).await,
            page => page,
        };
        let page = page.inspect_err(|_| tell_of_rest(count, console)).map_err(Error::read)?;
        let next = page.cursor().cloned();
        let delete = |item: &Item| with_options(keyspace.delete(item.key()), &how, &sloppy);
        if let Err(error) = delete_all(&keyspace, page.items(), delete, &mut count).await {
            tell_of_rest(count, console);
            return Err(Error::write(error));
        }
        match next {
            Some(cursor) => scan = scan.after(cursor),
            None => break,
        }
    }
    client.close().await;
    print_count(count, how.output, console)
}

/// Deletes the versions in `items`, with retries, and adds the keys to `count`. A value that was written meanwhile stays as a
/// sibling. A merged or serial keyspace refuses that, so there the key is deleted whole.
async fn delete_all(
    keyspace: &Keyspace,
    items: &[Item],
    delete: impl Fn(&Item) -> Delete,
    count: &mut u64,
) -> Result<(), ClientError> {
    let mut backoff = retry::Backoff::default();
    let mut left: Vec<(&Item, Delete)> =
        items.iter().map(|item| (item, delete(item).resolves(item.versions()))).collect();
    while !left.is_empty() {
        let batch =
            left.iter().map(|(_, request)| request.clone()).fold(keyspace.batch(), Batch::with);
        let mut failure: Option<ClientError> = None;
        for (result, (item, request)) in batch.await.into_iter().zip(std::mem::take(&mut left)) {
            match result {
                Ok(_) => {
                    *count += 1;
                    backoff = retry::Backoff::default();
                }
                Err(error) if error.code() == Some(ErrorCode::StaleContext) => {
                    left.push((item, delete(item)))
                }
                Err(error) => {
                    failure.get_or_insert(error);
                    left.push((item, request));
                }
            }
        }
        if let Some(error) = failure {
            tokio::time::sleep(backoff.pause(&error).ok_or(error)?).await;
        }
    }
    Ok(())
}

/// Shows the first keys of `scan`, and how many it has.
async fn preview(scan: Scan, format: Format, console: &mut Console) -> Result<(), Error> {
    let (mut shown, mut count) = (Vec::new(), 0);
    let mut items = scan.keys_only().items();
    while let Some(item) = items.next().await.map_err(Error::read)? {
        count += 1;
        if shown.len() < SHOWN_MAX {
            shown.push(brief(item.key()));
        }
    }
    if format == Format::Json {
        console.json(&json!({ "deleted": 0, "matching": count, "first_keys": shown }))?;
    } else {
        let more = (count > SHOWN_MAX).then(|| format!("… and {} more", count - SHOWN_MAX));
        shown.iter().chain(&more).try_for_each(|line| console.data(line))?;
    }
    console.flush()?;
    console.talk(format!("{} would be deleted; add --yes to do that", counted(count, "key")));
    Ok(())
}

fn with_options(mut delete: Delete, how: &RequestArgs, sloppy: &SloppyArg) -> Delete {
    if let Some(level) = how.level {
        delete = delete.level(level);
    }
    if sloppy.sloppy { delete.sloppy() } else { delete }
}

fn print_count(count: u64, format: Format, console: &mut Console) -> Result<(), Error> {
    if format == Format::Json {
        console.json(&json!({ "deleted": count }))
    } else {
        console.data(format!("{count} deleted"))
    }
}

fn tell_of_rest(count: u64, console: &mut Console) {
    console.talk(format!("{count} keys are deleted; repeat the command for the rest"));
}

/// Adds the deletions of a batch to `count`.
///
/// # Errors
/// The first one that failed.
fn tally(results: BatchResults, count: &mut u64) -> Result<(), ClientError> {
    let mut failed = Ok(());
    for result in results {
        match result {
            Ok(BatchResult::Deleted(Deleted::Marked(_))) => *count += 1,
            Ok(_) => {}
            Err(error) if failed.is_ok() => failed = Err(error),
            Err(_) => {}
        }
    }
    failed
}
