//! `atoll export`: writes keys with all their values as rows that `atoll load` reads back.
//!
//! Invariants
//! - Rows are written page by page, so memory does not grow with the keyspace.
//! - If a page fails, stdout has only complete rows and the error says how to resume. A `--file` stays unchanged.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use atoll_client::{Cursor, Item, Scan, Value};
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::shell::shell_word;
use atoll_rows::{AtomicFile, ExpiringValue, ExportError, ExportFormat, Exporter, has_extension};
use clap::{Args, ValueEnum};

use super::scan::WhichArgs;
use super::slices::Slices;
use crate::cli::common::ConnectArgs;
use crate::cli::context::connect_for;
use crate::cli::exit::Error;
use crate::cli::output::{Console, brief, counted};
use crate::cli::retry;

/// A prefix with one of these extensions that matches no key was meant as the output file.
const FILE_EXTENSIONS: [&str; 5] = ["jsonl", "ndjson", "json", "csv", "tsv"];

/// Write keys and values as rows that `atoll load` reads back, siblings and expiry included
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "one for each flag")]
pub(in crate::cli) struct ExportArgs {
    #[command(flatten)]
    which: WhichArgs,
    /// Output file, replaced atomically when the export is complete [default: stdout]
    #[arg(long, value_name = "FILE", conflicts_with = "after")]
    file: Option<PathBuf>,
    /// Output format [default: jsonl, or csv for a --file that ends in .csv]
    #[arg(long, value_enum, ignore_case = true)]
    format: Option<FormatArg>,
    /// Put an apostrophe before CSV cells that a spreadsheet would run as formulas; `atoll load` removes it
    #[arg(long)]
    escape_formulas: bool,
    /// Write such cells unchanged, for readers other than spreadsheets [default: the export fails]
    #[arg(long, conflicts_with = "escape_formulas")]
    raw: bool,
    /// Resume an earlier export from this cursor
    #[arg(long, value_name = "CURSOR")]
    after: Option<Cursor>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// How rows are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum FormatArg {
    /// One JSON object per line.
    Jsonl,
    /// Comma-separated values with a header.
    Csv,
}

/// An export in progress.
struct Export {
    scan: Scan,
    exporter: Exporter,
    /// The position after the last complete page.
    cursor: Option<Cursor>,
    /// The keyspace, if the pages after the first may be read concurrently.
    concurrent: Option<KeyspaceId>,
}

/// `atoll export`.
pub(in crate::cli) async fn export(args: ExportArgs, console: &mut Console) -> Result<(), Error> {
    // Redis clients see the newest sibling, so a load must write it last.
    let exporter = Exporter::new(args.format()?).keeping_order();
    let ExportArgs { which, file, after, connect: how, .. } = args;
    let name = which.keyspace.keyspace.clone();
    let prefix = which.prefix.clone().filter(|_| after.is_none());
    let client = connect_for(&how, &name).await?;
    let view = if which.fast && after.is_none() { client.cluster().await.ok() } else { None };
    let concurrent = view.and_then(|view| Some(view.keyspaces.by_name(&name)?.id));
    let scan = which.into_scan(&client.keyspace(name.as_str())).with_types();
    let mut export = Export { scan, exporter, cursor: after, concurrent };
    let result = match file.as_deref().filter(|path| path.as_os_str() != "-") {
        Some(path) => export.write_file(path).await,
        None => export.print(console).await,
    };
    client.close().await;
    result?;
    let rows = export.exporter.rows();
    if let Some(prefix) = prefix.filter(|_| rows == 0) {
        let what = format!("found no key with the prefix `{}`", prefix.display());
        if file.is_none() && has_extension(Path::new(&prefix), &FILE_EXTENSIONS) {
            let fix = format!("to write to that file, pass --file {}", shell_word(&prefix));
            return Err(Error::usage(what, fix));
        }
        console.talk(format!("warning: {what}"));
    }
    console.talk(format!("exported {} of keyspace `{name}`", counted(rows, "row")));
    Ok(())
}

impl ExportArgs {
    fn format(&self) -> Result<ExportFormat, Error> {
        let is_named_csv = self.file.as_deref().is_some_and(|file| has_extension(file, &["csv"]));
        let is_csv = self.format.map_or(is_named_csv, |format| format == FormatArg::Csv);
        match (is_csv, self.escape_formulas) {
            (true, true) => Ok(ExportFormat::EscapedCsv),
            (true, false) if self.raw => Ok(ExportFormat::RawCsv),
            (true, false) => Ok(ExportFormat::Csv),
            (false, false) => Ok(ExportFormat::Jsonl),
            (false, true) => {
                Err(Error::usage("--escape-formulas applies only to CSV", "add --format csv"))
            }
        }
    }
}

impl Export {
    async fn write_file(&mut self, path: &Path) -> Result<(), Error> {
        let failed = |error| Error::io(format!("write {}", path.display()))(error);
        let mut file = AtomicFile::create(path).map_err(failed)?;
        self.write(&mut file, failed).await?;
        file.commit().map_err(failed)
    }

    async fn print(&mut self, console: &mut Console) -> Result<(), Error> {
        let result = self.write(console.writers().0, Error::Output).await;
        console.flush()?;
        if let (Err(Error::Client { .. }), Some(cursor)) = (&result, &self.cursor) {
            let rows = counted(self.exporter.rows(), "row");
            console.talk(format!("{rows} written; the rest: --after {cursor}"));
        }
        result
    }

    async fn write(
        &mut self,
        out: &mut dyn Write,
        failed: impl Fn(io::Error) -> Error,
    ) -> Result<(), Error> {
        if self.cursor.is_none() {
            out.write_all(self.exporter.header()).map_err(&failed)?;
        }
        let mut slices: Option<Slices> = None;
        loop {
            if let Some(cursor) = &self.cursor {
                self.scan = self.scan.clone().after(cursor.clone());
            }
            let page = match &mut slices {
                Some(slices) => slices.page().await,
                None => retry::page(&self.scan).await.map(|page| {
                    let cursor = page.cursor().cloned();
                    (page.into_items(), cursor)
                }),
            };
            let (items, cursor) = page.map_err(Error::read)?;
            for item in &items {
                match self.exporter.write(out, item.key(), values(item)?) {
                    Ok(()) => {}
                    Err(ExportError::Io(error)) => return Err(failed(error)),
                    Err(ExportError::Formula) => return Err(refuse_formula(item.key())),
                }
            }
            self.cursor = cursor;
            let Some(cursor) = &self.cursor else { return Ok(()) };
            if let Some(keyspace) = self.concurrent.take() {
                slices = Slices::after_first_page(&self.scan, keyspace, cursor);
            }
        }
    }
}

fn refuse_formula(key: &[u8]) -> Error {
    Error::Usage {
        what: format!("a spreadsheet would run the key `{}` or its value as a formula", brief(key)),
        fixes: vec![
            "for a spreadsheet or `atoll load`, export again with --escape-formulas".to_owned(),
            "for other readers, keep such cells unchanged with --raw".to_owned(),
        ],
    }
}

/// All values of a key.
fn values(item: &Item) -> Result<Vec<ExpiringValue>, Error> {
    let mut values = item.versions().values().to_vec();
    values.sort_by_key(|value| (value.written_at(), value.dot()));
    if values.iter().map(|value| value.bytes().len() as u64).sum::<u64>() < item.value_bytes() {
        let what = format!("the siblings of `{}` are too long for one answer", brief(item.key()));
        return Err(Error::usage(
            what,
            "merge them with `atoll get` and `atoll put --context`, and export again",
        ));
    }
    let convert = |sibling: &Value| ExpiringValue {
        value: sibling.bytes().clone(),
        value_type: sibling.value_type(),
        expires_at: sibling.expires_at(),
    };
    Ok(values.iter().map(convert).collect())
}
