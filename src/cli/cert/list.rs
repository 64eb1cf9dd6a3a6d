//! `atoll cert list`.

use atoll_node::control::pki::issue::CertificateSummary;
use atoll_protocol::time::WallTime;
use clap::Args;
use serde::Serialize;

use super::inventory::{self, CaLocation, Entry};
use crate::cli::common::ReportArg;
use crate::cli::exit::Error;
use crate::cli::output::{Align, Columns, Console, ReportFormat, escape};

/// 86,400 seconds.
const DAY_MICROS: u64 = 86_400_000_000;

/// The period in which `atoll status` warns too.
const EXPIRING_DAYS: u64 = 30;

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    ca: CaLocation,
    #[command(flatten)]
    output: ReportArg,
}

#[derive(Serialize)]
struct Row {
    file: String,
    kind: String,
    status: &'static str,
    not_after: String,
    days_left: u64,
    /// The identity, a gateway's hosts, or the subject.
    names: Vec<String>,
    issuer: String,
    serial: String,
}

pub(super) fn list(args: &ListArgs, now: WallTime, console: &mut Console) -> Result<(), Error> {
    let mut entries: Vec<Entry> = inventory::current(&args.ca.find()?, console)?;
    entries.sort_by_key(|entry| entry.certificate.summary().not_after);
    let rows: Vec<Row> = entries.iter().map(|entry| row(entry, now)).collect();
    if args.output.output == ReportFormat::Json {
        return console.json(&rows);
    }
    let mut table = Columns::new(&[
        ("FILE", Align::Left),
        ("KIND", Align::Left),
        ("STATUS", Align::Left),
        ("EXPIRES", Align::Left),
        ("DAYS", Align::Right),
        ("ISSUED TO", Align::Left),
    ]);
    for Row { file, kind, status, not_after, days_left, names, .. } in rows {
        let cells: [String; 6] =
            [file, kind, status.to_owned(), not_after, days_left.to_string(), names.join(", ")];
        table.row(cells.map(|cell| escape(&cell).to_string()));
    }
    console.data(table.render(0))
}

fn row(entry: &Entry, now: WallTime) -> Row {
    let summary: &CertificateSummary = entry.certificate.summary();
    let days_left = summary.not_after.as_micros().saturating_sub(now.as_micros()) / DAY_MICROS;
    let is_gateway = entry.certificate.is_gateway();
    Row {
        file: entry.path.display().to_string(),
        kind: if is_gateway { "gateway".to_owned() } else { summary.kind.to_string() },
        status: match entry.revoked {
            Some(_) => "revoked",
            None if summary.not_after < now => "expired",
            None if now < summary.not_before => "not-yet-valid",
            None if days_left < EXPIRING_DAYS => "expiring",
            None => "valid",
        },
        not_after: summary.not_after_text(),
        days_left,
        names: match &summary.identity {
            Some(identity) => vec![identity.to_string()],
            None if is_gateway => entry.certificate.hosts(),
            None => vec![summary.subject.clone()],
        },
        issuer: summary.issuer.clone(),
        serial: summary.serial.clone(),
    }
}
