//! Sums the shards for `atoll top` and for metrics.

use std::cmp::Reverse;
use std::sync::atomic::Ordering::Relaxed;

use atoll_protocol::collections::{sort, tree_of};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::methods::{KeyTraffic, RequestCounts, Traffic};

use super::Accounts;
use super::keys::Estimates;
use super::shard::{PERIOD_NANOS, name_of, period_at};

/// The maximum length of each list in a report: clients, keyspaces and keys.
const ROWS_MAX: usize = 100;

/// The maximum length of a key in a report. Longer keys are truncated.
const KEY_TEXT_BYTES_MAX: usize = 200;

/// The bytes reserved for each row of a report, which covers the JSON of one client, one keyspace and one key.
const ROW_BYTES: usize = 1_000;

impl Accounts {
    /// The busiest clients, keyspaces and keys of the last two periods.
    pub(crate) fn recent(&self, now: MonoTime, bytes_max: usize) -> Traffic {
        let mut traffic: Traffic = self.in_flight();
        let mut estimates = Estimates::default();
        for mut shard in self.shards.each() {
            shard.rotate(now, &self.labels);
            for period in [&shard.current, &shard.previous] {
                period.add_to(&mut traffic);
                estimates.add(&period.keys);
            }
        }
        let rows = (bytes_max / ROW_BYTES).clamp(1, ROWS_MAX);
        traffic.period =
            now.since(MonoTime::from_nanos(period_at(now).saturating_sub(1) * PERIOD_NANOS));
        traffic.clients = tree_of(busiest(traffic.clients, rows, RequestCounts::total));
        traffic.keyspaces = tree_of(busiest(traffic.keyspaces, rows, RequestCounts::total));
        for ((keyspace, key), requests) in busiest(estimates.significant(), rows, |count| *count) {
            let mut row = KeyTraffic::default();
            row.keyspace = keyspace.to_string();
            row.key = printable(&key);
            row.requests = requests;
            traffic.keys.push(row);
        }
        traffic
    }

    /// The counts since the start, by metrics label.
    pub(crate) fn totals(&self) -> Traffic {
        let mut named: Traffic = self.in_flight();
        let mut totals = Traffic::default();
        for shard in self.shards.each() {
            shard.current.add_to(&mut named);
            shard.previous.add_to(&mut named);
            self.labels.lock().add(&shard.totals, &mut totals);
        }
        self.labels.lock().add(&named, &mut totals);
        totals
    }

    fn in_flight(&self) -> Traffic {
        let mut traffic = Traffic::default();
        for (role, account) in self.by_role.lock().iter() {
            if let Some(count @ 1..) =
                account.upgrade().map(|account| account.in_flight.load(Relaxed))
            {
                traffic.clients.entry(name_of(role)).or_default().in_flight = count as u64;
            }
        }
        traffic
    }
}

fn busiest<K, V>(
    all: impl IntoIterator<Item = (K, V)>,
    rows: usize,
    requests: fn(&V) -> u64,
) -> impl Iterator<Item = (K, V)> {
    let mut all: Vec<(K, V)> = all.into_iter().collect();
    sort::by_key(&mut all, |(_, value)| Reverse(requests(value)));
    all.into_iter().take(rows)
}

fn printable(key: &[u8]) -> String {
    let mut text =
        str::from_utf8(key).map_or_else(|_| key.escape_ascii().to_string(), atoll_format::escape);
    if text.len() > KEY_TEXT_BYTES_MAX {
        text.truncate(text.floor_char_boundary(KEY_TEXT_BYTES_MAX));
        text.push('…');
    }
    text
}
