//! The table of `atoll status` with the keyspaces that have local reads.

use atoll_admin::status::DcLocalReads;
use atoll_admin::text::listed;

use crate::cli::output::{Align, Columns, NOTHING};

/// A row for each keyspace and datacenter; nothing if no keyspace has the option.
pub(super) fn lines(all: &[DcLocalReads]) -> Vec<String> {
    if all.is_empty() {
        return Vec::new();
    }
    let mut table = Columns::new(&[
        ("KEYSPACE", Align::Left),
        ("DC", Align::Left),
        ("GETS", Align::Right),
        ("LOCAL", Align::Right),
        ("LEASES", Align::Right),
        ("HOLDERS", Align::Left),
        ("LEFT OUT", Align::Left),
    ]);
    for reads in all {
        let leases: usize = reads.holders.iter().map(|holder| holder.leases_from.len()).sum();
        let cells = [
            reads.keyspace.to_string(),
            reads.dc.to_string(),
            (reads.local_gets + reads.quorum_gets).to_string(),
            reads.local_share.map(|share| format!("{:.1}%", share * 100.0)).unwrap_or_default(),
            leases.to_string(),
            listed(reads.holders.iter().map(|holder| &holder.node)),
            listed(&reads.left_out),
        ];
        table.row(cells.map(|cell| if cell.is_empty() { NOTHING.to_owned() } else { cell }));
    }
    let mut lines = vec![String::new(), "Local reads".to_owned()];
    lines.extend(table.lines(2));
    lines
}
