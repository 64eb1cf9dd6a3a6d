//! Which backups are kept.
//!
//! The rules are applied several times to each series, and a backup stays if any pass keeps it: to all backups, to the complete and
//! intact ones, and to the intact copies of each keyspace. All passes are repeated without the backups whose date is in doubt.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::time::WallTime;
use time::OffsetDateTime;

use crate::clock::CLOCK_TOLERANCE;
use crate::history::{History, Summary};
use crate::mutants::{Mutant, seeded_bug};

/// A backup is kept if any rule keeps it, and the newest one always. Periods are in UTC, and only those with a backup count, so
/// nothing ages out while backups fail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// The newest backups.
    pub last: usize,
    /// The newest backup of each of this many hours.
    pub hourly: usize,
    /// The same for days.
    pub daily: usize,
    /// The same for weeks, which begin on Monday.
    pub weekly: usize,
    /// The same for months.
    pub monthly: usize,
}

/// Applies a [`Retention`] to the backups of one series, newest first.
struct Selector {
    last: usize,
    /// For hours, days, weeks and months: how many more are kept, and the last one that was.
    periods: [(usize, Option<i64>); 4],
}

impl Retention {
    /// The IDs of the backups that stay.
    pub(super) fn apply(self, history: &History, now: WallTime) -> BTreeSet<&str> {
        let mut all_series = BTreeMap::<_, Vec<&Summary>>::new();
        for backup @ Summary { manifest, cluster, .. } in &history.backups {
            // Backups without keys, and those with a future date, displace only their own kind.
            let key =
                (cluster, manifest.requested(), manifest.keys() == 0, manifest.is_in_future(now));
            all_series.entry(key).or_default().push(backup);
        }
        let mut well_dated: Vec<_> = all_series.values().cloned().collect();
        for series in &mut well_dated {
            series.retain(|backup| backup.manifest.clock_doubt(CLOCK_TOLERANCE).is_none());
        }
        let mut kept = Vec::new();
        for series in all_series.values().chain(&well_dated) {
            kept.extend(self.select(series, |_| true));
            if seeded_bug(Mutant::PartialBackupDisplaces) {
                continue;
            }
            kept.extend(self.select(series, |backup| {
                let is_torn = backup.manifest.keyspaces.iter().any(|keyspace| keyspace.is_torn);
                backup.manifest.partial.is_none() && backup.damaged.is_empty() && !is_torn
            }));
            for name in
                BTreeSet::from_iter(series.iter().flat_map(|backup| backup.manifest.names()))
            {
                let has_it = |backup: &Summary| backup.manifest.keyspace(name).is_some();
                // A complete backup without it counts too, so that a dropped keyspace ages out.
                let counts = |backup: &Summary| has_it(backup) || backup.manifest.partial.is_none();
                let intact =
                    self.select(series, |backup| counts(backup) && !backup.damaged.contains(name));
                // A damaged copy can still be salvaged.
                let newest = series.iter().copied().find(|backup| counts(backup));
                kept.extend(intact.into_iter().chain(newest).filter(|backup| has_it(backup)));
            }
        }
        kept.into_iter().map(|backup| backup.manifest.id.as_str()).collect()
    }

    /// What the rules keep of the backups in `series` that `counts`.
    fn select<'a>(
        self,
        series: &[&'a Summary],
        counts: impl Fn(&Summary) -> bool,
    ) -> Vec<&'a Summary> {
        let mut selector = Selector::new(self);
        series
            .iter()
            .copied()
            .filter(|backup| counts(backup) && selector.keeps(backup.manifest.started))
            .collect()
    }
}

impl Selector {
    fn new(Retention { last, hourly, daily, weekly, monthly }: Retention) -> Self {
        Self {
            last: last.max(1),
            periods: [hourly, daily, weekly, monthly].map(|count| (count, None)),
        }
    }

    /// Whether the next older backup is kept.
    fn keeps(&mut self, started: WallTime) -> bool {
        let mut is_kept = self.last > 0;
        self.last = self.last.saturating_sub(1);
        for ((left, previous), period) in self.periods.iter_mut().zip(periods_of(started)) {
            if *left > 0 && previous.replace(period) != Some(period) {
                *left -= 1;
                is_kept = true;
            }
        }
        is_kept
    }
}

/// The numbers of the hour, day, week and month.
fn periods_of(at: WallTime) -> [i64; 4] {
    let at = OffsetDateTime::from_unix_timestamp_nanos(i128::from(at.as_micros()) * 1_000)
        .unwrap_or(OffsetDateTime::UNIX_EPOCH);
    // Julian day 0 was a Monday.
    let day = i64::from(at.to_julian_day());
    [day * 24 + i64::from(at.hour()), day, day / 7, i64::from(at.year()) * 12 + at.month() as i64]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_keeps_the_newest_backup_of_its_periods() {
        // 2027-01-04 is a Monday.
        let times = [
            "2027-01-05 10:30",
            "2027-01-05 10:00",
            "2027-01-05 09:00",
            "2027-01-04 00:00",
            "2027-01-03 23:59",
            "2026-12-31 12:00",
            "2026-01-31 12:00",
        ];
        let wall = |text| {
            WallTime::default().after(
                atoll_protocol::units::parse_timestamp_or_utc(&format!("{text}:00"))
                    .unwrap()
                    .duration_since(std::time::UNIX_EPOCH)
                    .unwrap(),
            )
        };
        let kept = |retention| {
            let mut selector = Selector::new(retention);
            (0..times.len()).filter(|at| selector.keeps(wall(times[*at]))).collect::<Vec<_>>()
        };
        let none = Retention::default();
        assert_eq!(kept(none), [0]);
        assert_eq!(kept(Retention { hourly: 2, ..none }), [0, 2]);
        assert_eq!(kept(Retention { daily: 4, ..none }), [0, 3, 4, 5]);
        assert_eq!(kept(Retention { weekly: 3, ..none }), [0, 4, 6]);
        assert_eq!(kept(Retention { last: 2, monthly: 2, ..none }), [0, 1, 5]);
    }
}
