//! `atoll status --storage`: what each node's storage engine holds, does in the background, and waits for.
//!
//! Three tables, and a fourth if there are secondary indexes, with a line per node in each; the JSON document has the same facts and more of them.
//!
//! Invariants
//! - Counters are since the start of the node; a node that does not answer says why in the first table.

use std::time::Duration;

use atoll_admin::documents::storage::value_sizes_of;
use atoll_client::Name;
use atoll_client::admin::{ActivityReport, NodeIndexes, NodeReply, StorageReport, StorageStatus};
use atoll_protocol::wire::{CacheUsageStatus, FilesStatus, SyncKind, SyncSpans, WorkStatus};

use super::super::output::{Align, Columns, NOTHING, columns, round_trip, size};

/// The tables.
pub(super) fn lines(
    reports: &[StorageReport],
    activity: &[ActivityReport],
    indexes: &[NodeReply<NodeIndexes>],
) -> Vec<String> {
    let mut lines = Vec::new();
    for (title, table) in [
        ("what it holds", holdings(reports, activity)),
        ("what it did since it started", work(reports)),
        ("what it waited for: misses of the cache, syncs of the log", waits(reports)),
    ] {
        if !lines.is_empty() {
            lines.push(String::new());
        }
        lines.push(title.to_owned());
        lines.extend(table.lines(2));
    }
    let indexed =
        indexes.iter().filter_map(|reply| Some((&reply.node, reply.result.as_ref().ok()?)));
    let indexed: Vec<_> = indexed.filter(|(_, own)| !own.indexes.is_empty()).collect();
    if !indexed.is_empty() {
        lines.extend([String::new(), "secondary indexes".to_owned()]);
        lines.extend(index_sizes(&indexed).lines(2));
    }
    lines
}

fn index_sizes(nodes: &[(&Name, &NodeIndexes)]) -> Columns {
    let mut table = columns(&["NODE"], &["INDEXES", "BUILDING", "SIZE"]);
    for (node, own) in nodes {
        let building = own.indexes.iter().filter(|index| index.built < index.partitions).count();
        table.row([
            node.to_string(),
            own.indexes.len().to_string(),
            building.to_string(),
            size(own.bytes),
        ]);
    }
    table
}

fn holdings(reports: &[StorageReport], activity: &[ActivityReport]) -> Columns {
    let mut table = Columns::new(&[
        ("NODE", Align::Left),
        ("DC", Align::Left),
        ("LEVELS", Align::Left),
        ("TABLES", Align::Right),
        ("VALUES", Align::Right),
        ("GARBAGE", Align::Right),
        ("MEMTABLES", Align::Right),
        ("SEALED", Align::Right),
        ("LOG", Align::Right),
        ("CACHE", Align::Right),
        ("SPACE AMP", Align::Right),
        ("COMPRESSION", Align::Right),
        ("UNSORTED", Align::Right),
        ("NOTE", Align::Left),
    ]);
    for report in reports {
        let names = [report.node.to_string(), report.dc.to_string()];
        let facts = match &report.told {
            Ok(status) => {
                let values = value_sizes_of(&report.node, activity);
                let garbage = status.value_files.bytes.saturating_sub(status.value_live_bytes);
                [
                    levels(&status.levels),
                    size(status.levels.iter().map(|level| level.bytes).sum()),
                    size(status.value_files.bytes),
                    size(garbage),
                    size(status.memtable_bytes),
                    status.memtables_sealed.to_string(),
                    size(status.wal_bytes),
                    size(status.cache_bytes),
                    thousandths(status.space_amplification_per_mille),
                    values.map_or(NOTHING.to_owned(), |values| {
                        format!("{:.2}", values.compression_ratio())
                    }),
                    values.map_or(NOTHING.to_owned(), |values| size(values.unsorted_bytes)),
                    note(status),
                ]
            }
            Err(reason) => {
                let mut facts = [(); 12].map(|()| NOTHING.to_owned());
                if let Some(last) = facts.last_mut() {
                    last.clone_from(reason);
                }
                facts
            }
        };
        table.row(names.into_iter().chain(facts));
    }
    table
}

fn work(reports: &[StorageReport]) -> Columns {
    let mut table = Columns::new(&[
        ("NODE", Align::Left),
        ("ENTRIES", Align::Right),
        ("WRITTEN", Align::Right),
        ("GROUPS", Align::Right),
        ("FLUSHES", Align::Right),
        ("COMPACTIONS", Align::Right),
        ("RELOCATIONS", Align::Right),
        ("WRITE AMP", Align::Right),
        ("STALLS", Align::Right),
    ]);
    for (report, status) in told(reports) {
        table.row([
            report.node.to_string(),
            status.entries.to_string(),
            size(status.written_bytes),
            status.groups.to_string(),
            units(status.flushes),
            units(status.compactions),
            units(status.relocations),
            thousandths(status.write_amplification_per_mille),
            status.stalls.to_string(),
        ]);
    }
    table
}

fn waits(reports: &[StorageReport]) -> Columns {
    let mut table = Columns::new(&[
        ("NODE", Align::Left),
        ("BLOCK HITS", Align::Right),
        ("VALUE HITS", Align::Right),
        ("SYNCS", Align::Right),
        ("P50", Align::Right),
        ("P99", Align::Right),
        ("MAX", Align::Right),
        ("LAST MINUTE", Align::Right),
        ("P50", Align::Right),
        ("P99", Align::Right),
        ("MAX", Align::Right),
    ]);
    for (report, status) in told(reports) {
        let log = status.syncs.iter().find(|syncs| syncs.kind == SyncKind::Log);
        let hits = [share(status.cache_blocks), share(status.cache_values)];
        let all = spans(log.map(|syncs| syncs.since_start).unwrap_or_default());
        let last = spans(log.map(|syncs| syncs.last_minute).unwrap_or_default());
        let node = report.node.to_string();
        table.row(std::iter::once(node).chain(hits).chain(all).chain(last));
    }
    table
}

fn told(reports: &[StorageReport]) -> impl Iterator<Item = (&StorageReport, &StorageStatus)> {
    reports.iter().filter_map(|report| Some((report, report.told.as_ref().ok()?)))
}

/// Tables by level, from level 0, without the empty levels at the end.
fn levels(levels: &[FilesStatus]) -> String {
    let used = levels.iter().rposition(|level| level.files > 0).map_or(1, |last| last + 1);
    let counts = levels.iter().take(used).map(|level| level.files.to_string());
    counts.collect::<Vec<_>>().join("/")
}

fn units(work: WorkStatus) -> String {
    format!("{}, {}", work.units, size(work.bytes))
}

fn thousandths(number: u64) -> String {
    let hundredths = number.saturating_add(5) / 10;
    format!("{}.{:02}", hundredths / 100, hundredths % 100)
}

fn share(usage: CacheUsageStatus) -> String {
    let all = u128::from(usage.hits) + u128::from(usage.misses);
    match (u128::from(usage.hits) * 1_000).checked_div(all) {
        Some(per_mille) => format!("{}.{}%", per_mille / 10, per_mille % 10),
        None => NOTHING.to_owned(),
    }
}

fn spans(spans: SyncSpans) -> [String; 4] {
    if spans.count == 0 {
        return ["0", NOTHING, NOTHING, NOTHING].map(str::to_owned);
    }
    let shown = |micros| round_trip(Duration::from_micros(micros));
    [spans.count.to_string(), shown(spans.p50_us), shown(spans.p99_us), shown(spans.max_us)]
}

/// Warnings for the operator.
pub(super) fn note(status: &StorageStatus) -> String {
    let findings = [
        (status.scrub.damaged, "damaged file(s)"),
        (status.scrub.unmendable, "damaged file(s) that no other replica can repair"),
        (status.scrub.mended, "damaged file(s) repaired"),
        (status.damaged_values, "damaged value(s)"),
        (status.merge_failures, "key(s) not joined"),
        (status.removals_pending, "file(s) to remove"),
        (status.torn_bytes, "torn byte(s) of log cut off"),
    ];
    let found = findings.iter().filter(|(count, _)| *count > 0);
    found.map(|(count, what)| format!("{count} {what}")).collect::<Vec<_>>().join(", ")
}
