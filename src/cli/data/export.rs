//! `atoll export`: keys with all their values as rows, which `atoll load` reads back.
//!
//! Invariants
//! - Rows go out page by page: memory does not grow with the keyspace.
//! - If a page fails, what was printed is whole, and the error says how to go on.

use atoll_client::{Cursor, Item};
use clap::{Args, ValueEnum};

use super::scan::WhichArgs;
use crate::cli::common::ConnectArgs;
use crate::cli::context::connect_for;
use crate::cli::exit::Error;
use crate::cli::exported::ExportedRow;
use crate::cli::output::counted;
use crate::cli::output::{Console, brief};
use crate::cli::retry;

/// Write keys and values as rows that `atoll load` reads back, siblings and expiry included
#[derive(Debug, Args)]
pub(in crate::cli) struct ExportArgs {
    #[command(flatten)]
    which: WhichArgs,
    /// Output format
    #[arg(long, value_enum, ignore_case = true, default_value_t = ExportFormat::Jsonl)]
    format: ExportFormat,
    /// Resume an earlier export from this cursor
    #[arg(long, value_name = "CURSOR")]
    after: Option<Cursor>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// How rows are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ExportFormat {
    /// One JSON object per line.
    Jsonl,
    /// Comma-separated values with a header.
    Csv,
}

/// `atoll export`.
pub(in crate::cli) async fn export(args: ExportArgs, console: &mut Console) -> Result<(), Error> {
    let ExportArgs { which, format, after, connect: how } = args;
    let client = connect_for(&how, &which.keyspace.keyspace).await?;
    let name = which.keyspace.keyspace.clone();
    let mut scan = which.into_scan(&client.keyspace(name.as_str()));
    if format == ExportFormat::Csv && after.is_none() {
        console.data("key,value,atoll")?;
    }
    let (mut cursor, mut rows) = (after, 0_u64);
    loop {
        if let Some(cursor) = &cursor {
            scan = scan.after(cursor.clone());
        }
        let page = match retry::page(&scan).await {
            Ok(page) => page,
            Err(error) => {
                console.flush()?;
                if let Some(cursor) = cursor {
                    console.talk(format!(
                        "{} written; the rest: --after {cursor}",
                        counted(rows, "row")
                    ));
                }
                return Err(Error::read(error));
            }
        };
        cursor = page.cursor().cloned();
        for item in page.items() {
            rows += u64::from(print(item, format, console)?);
        }
        if cursor.is_none() {
            break;
        }
    }
    client.close().await;
    console.flush()?;
    console.talk(format!("exported {} of keyspace `{name}`", counted(rows, "row")));
    Ok(())
}

/// Prints the row of a key; whether it has one.
fn print(item: &Item, format: ExportFormat, console: &mut Console) -> Result<bool, Error> {
    let values = item.versions().values().iter();
    if values.map(|value| value.bytes().len() as u64).sum::<u64>() < item.value_bytes() {
        let what = format!("the siblings of `{}` are too long for one answer", brief(item.key()));
        return Err(Error::usage(
            what,
            "merge them with `atoll get` and `atoll put --context`, and export again",
        ));
    }
    let Some(row) = ExportedRow::of(item.key(), item.versions()) else { return Ok(false) };
    match format {
        ExportFormat::Jsonl => console.line(&row)?,
        ExportFormat::Csv => {
            let rest = row.rest.as_ref().map(serde_json::to_string).transpose();
            let rest = rest.map_err(|error| Error::Output(error.into()))?.unwrap_or_default();
            let line = [row.key, row.value, rest].map(|field| quoted(&field)).join(",") + "\n";
            console.bytes(line.as_bytes())?;
        }
    }
    Ok(true)
}

/// A field of CSV, in quotes unless it is a plain word.
fn quoted(field: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:/@+".contains(&byte);
    if !field.is_empty() && field.bytes().all(is_plain) {
        return field.to_owned();
    }
    format!("\"{}\"", field.replace('"', "\"\""))
}
