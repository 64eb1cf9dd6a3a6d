//! `atoll scan`: the keys of a group, a range, a prefix, or a whole keyspace.
//!
//! Invariants
//! - What is printed comes page by page: memory does not grow with the keyspace.
//! - As JSON each key is one line of its own, so that a scan of any length can be read while it goes on.

use std::ffi::OsString;

use atoll_client::{Cursor, Item, Keyspace, Level, Scan};
use atoll_protocol::ids::Name;
use clap::Args;

use super::print::{item_json, items_table};
use crate::cli::common::{ConnectArgs, KeyspaceArg, ReportArg, key_bytes};
use crate::cli::context::connect_for;
use crate::cli::exit::Error;
use crate::cli::output::counted;
use crate::cli::output::{Console, ReportFormat};
use crate::cli::retry;

/// Find keys: a group, a range, a prefix, or all of a keyspace
#[derive(Debug, Args)]
pub(in crate::cli) struct ScanArgs {
    #[command(flatten)]
    which: WhichArgs,
    #[command(flatten)]
    pages: PagesArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Which pages of a scan or query are printed, and how.
#[derive(Debug, Args)]
pub(super) struct PagesArgs {
    /// Print keys without values
    #[arg(long)]
    keys_only: bool,
    #[command(flatten)]
    count: CountArg,
    #[command(flatten)]
    order: OrderArg,
    /// Stop after N keys and print the cursor for resuming to stderr
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Resume an earlier run of the same command from this cursor
    #[arg(long, value_name = "CURSOR")]
    after: Option<Cursor>,
    #[command(flatten)]
    output: ReportArg,
}

/// Whether keys are only counted.
#[derive(Clone, Copy, Debug, Args)]
struct CountArg {
    /// Print only the number of results
    #[arg(long, conflicts_with = "keys_only")]
    count: bool,
}

/// The order of the keys.
#[derive(Clone, Copy, Debug, Args)]
struct OrderArg {
    /// List one group in descending order; --from remains the lower bound
    #[arg(long)]
    reverse: bool,
}

/// What is printed of each key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shown {
    Values,
    Keys,
    /// Nothing: they are counted.
    Count,
}

/// Which keys.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct WhichArgs {
    /// Literal key prefix, not a pattern [default: all keys]
    pub(super) prefix: Option<OsString>,
    #[command(flatten)]
    pub(super) keyspace: KeyspaceArg,
    /// Start key (inclusive)
    #[arg(long, value_name = "KEY")]
    from: Option<OsString>,
    /// End key (exclusive)
    #[arg(long, value_name = "KEY")]
    to: Option<OsString>,
    /// Read segment I of N equal segments, numbered from 0, such as 3/16; for parallel scans
    #[arg(long, value_name = "I/N", value_parser = parse_segment)]
    segment: Option<(u32, u32)>,
    /// Consistency level [default: the profile's read level]
    #[arg(long, value_name = "LEVEL")]
    level: Option<Level>,
    /// Do not give priority to gets and puts; increases their latency during the scan
    #[arg(long)]
    pub(super) fast: bool,
}

impl WhichArgs {
    /// The scan that they describe.
    pub(super) fn into_scan(self, keyspace: &Keyspace) -> Scan {
        let bytes = |key: Option<OsString>| key.map(key_bytes).unwrap_or_default();
        let mut scan = keyspace.scan();
        scan = scan.prefix(bytes(self.prefix)).from(bytes(self.from)).to(bytes(self.to));
        if let Some((index, of)) = self.segment {
            scan = scan.segment(index, of);
        }
        if let Some(level) = self.level {
            scan = scan.level(level);
        }
        if self.fast { scan.fast() } else { scan }
    }
}

/// `atoll scan`.
pub(in crate::cli) async fn scan(args: ScanArgs, console: &mut Console) -> Result<(), Error> {
    let ScanArgs { which, pages, connect } = args;
    let name = which.keyspace.keyspace.clone();
    let client = connect_for(&connect, &name).await?;
    let prefix = which.prefix.clone().unwrap_or_default().to_string_lossy().into_owned();
    let nothing = |examined: u64| {
        let hint = prefix.split_once(['*', '?', '%']).map(|(plain, _)| {
            format!("\na prefix is not a pattern: for all keys that begin with `{plain}`, write only that")
        });
        let examined = counted(examined, "key");
        format!("no such key in keyspace `{name}`; {examined} examined{}", hint.unwrap_or_default())
    };
    pages.print(which.into_scan(&client.keyspace(name.as_str())), &name, nothing, console).await?;
    client.close().await;
    Ok(())
}

impl PagesArgs {
    /// Prints the pages of `scan`. `nothing` describes an empty result, given the number of keys examined.
    pub(super) async fn print(
        self,
        scan: Scan,
        keyspace: &Name,
        nothing: impl FnOnce(u64) -> String,
        console: &mut Console,
    ) -> Result<(), Error> {
        let Self { keys_only, count, order, limit, after, output } = self;
        let shown = match (count.count, keys_only) {
            (true, _) => Shown::Count,
            (false, true) => Shown::Keys,
            (false, false) => Shown::Values,
        };
        let mut scan = scan.with_types();
        if shown != Shown::Values {
            scan = scan.keys_only();
        }
        if order.reverse {
            scan = scan.reverse();
        }
        if let Some(cursor) = after {
            scan = scan.after(cursor);
        }
        let mut left = limit.unwrap_or(u64::MAX);
        let (mut found, mut examined) = (0, 0);
        loop {
            // A page with fewer items than are wanted still ends at its cursor.
            let size = u32::try_from(left).unwrap_or(0);
            scan = scan.page_size(if size <= 10_000 { size } else { 0 });
            // Before anything is found, a failure costs no work and is told at once.
            let page = if examined == 0 { scan.page().await } else { retry::page(&scan).await };
            let page = page.map_err(Error::read)?;
            examined += page.examined();
            let next = page.cursor().cloned();
            let items = page.into_items();
            found += items.len() as u64;
            left = left.saturating_sub(items.len() as u64);
            if shown != Shown::Count {
                print(keyspace, &items, (shown, output.output), console)?;
            }
            match next {
                None => break,
                Some(cursor) if left == 0 => {
                    console.flush()?;
                    let flag = if order.reverse { "--reverse " } else { "" };
                    console.talk(format!("there may be more: {flag}--after {cursor}"));
                    break;
                }
                Some(cursor) => scan = scan.after(cursor),
            }
        }
        if shown == Shown::Count {
            return console.data(found.to_string());
        }
        if found == 0 && output.output == ReportFormat::Table {
            console.talk(nothing(examined));
        }
        Ok(())
    }
}

fn print(
    keyspace: &Name,
    items: &[Item],
    (shown, format): (Shown, ReportFormat),
    console: &mut Console,
) -> Result<(), Error> {
    if format == ReportFormat::Json {
        for item in items {
            console.line(&item_json(keyspace, (item.key(), item.versions()), shown))?;
        }
        return Ok(());
    }
    if !items.is_empty() {
        let items = items.iter().map(|item| (&item.key()[..], item.versions()));
        console.data(items_table(items, shown))?;
    }
    Ok(())
}

/// Reads `I/N`.
pub(super) fn parse_segment(text: &str) -> Result<(u32, u32), String> {
    let wrong = || format!("`{text}` is not I/N; write for example 0/4, 1/4, 2/4 and 3/4");
    let (index, of) = text.split_once('/').ok_or_else(wrong)?;
    let segment =
        (index.trim().parse().map_err(|_| wrong())?, of.trim().parse().map_err(|_| wrong())?);
    if segment.0 < segment.1 { Ok(segment) } else { Err(wrong()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_are_numbers_below_their_count() {
        assert_eq!(parse_segment("3/16"), Ok((3, 16)));
        for wrong in ["3", "16/16", "a/2", "-1/2", "1/0", ""] {
            assert!(parse_segment(wrong).unwrap_err().contains("I/N"), "{wrong}");
        }
    }
}
