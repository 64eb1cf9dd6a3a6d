//! Which changes are kept, and which backups they need.
//!
//! The period to keep is stored in the follower's backups, and ends with the newest backup of the series. So nothing ages out while
//! backups fail. A change must be old enough by both the follower's clock and the cluster's.
//!
//! Invariant: a chain loses only objects before the anchor of a backup that stays, or else all objects.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use atoll_protocol::time::WallTime;

use crate::chain::{Base, Chain};
use crate::history::{History, Summary};
use crate::mutants::{Mutant, seeded_bug};

/// How long a chain without a backup stays after its last object. Its first backup may still be running.
const ORPHAN_TTL: Duration = Duration::from_hours(24);

/// What a prune does because of the change log.
#[derive(Default)]
pub(super) struct Plan {
    /// The IDs of the backups that must stay.
    pub(super) bases: BTreeSet<String>,
    /// The obsolete anchors. They are deleted first, so that the rest of an interrupted prune does not look like a damaged chain.
    pub(super) anchors: Vec<String>,
    /// The other obsolete objects.
    pub(super) objects: Vec<String>,
    /// The size of both.
    pub(super) bytes: u64,
}

impl Plan {
    /// With `own`, the chains of other series are left alone.
    pub(super) fn new(
        chains: &BTreeMap<String, Chain>,
        history: &History,
        own: Option<&str>,
        now: WallTime,
    ) -> Self {
        let mut plan = Self::default();
        let confirmed = history.backups.first().map(earliest_start).unwrap_or_default().min(now);
        for chain in chains.values() {
            let bases: Vec<_> = history
                .backups
                .iter()
                .filter_map(|backup| Some((chain.base(&backup.manifest)?, backup)))
                .collect();
            let ends = bases.iter().map(|(base, _)| base.finished);
            let end = ends.chain(chain.0.keys().next_back().copied()).max().unwrap_or_default();
            let Some((_, newest)) = bases.first() else {
                if end.after(ORPHAN_TTL) < confirmed {
                    plan.cut(chain, &bases, None);
                }
                continue;
            };
            let series: Vec<_> = history
                .backups
                .iter()
                .filter(|other| {
                    other.cluster == newest.cluster
                        && other.manifest.series() == newest.manifest.series()
                })
                .collect();
            if own.is_some_and(|own| series.iter().all(|backup| backup.manifest.id != own)) {
                continue;
            }
            let horizon = horizon(&series, now);
            let oldest = bases.iter().position(|(base, backup)| {
                backup.manifest.latest(base.finished) <= horizon && is_complete(backup)
            });
            let kept = bases.iter().take(oldest.map_or(bases.len(), |index| index + 1));
            let first = kept.map(|(base, _)| base.anchor).min();
            plan.cut(chain, &bases, first.filter(|_| newest.manifest.latest(end) >= horizon));
        }
        plan
    }

    /// Keeps the objects of `chain` from the time `first` on, and their backups.
    fn cut(&mut self, chain: &Chain, bases: &[(Base, &Summary)], first: Option<WallTime>) {
        let stays = |time: WallTime| first.is_some_and(|first| time >= first);
        let mut anchors = BTreeSet::new();
        for (base, _) in bases {
            anchors.insert(base.anchor);
            if stays(base.anchor) && !seeded_bug(Mutant::PruneBreaksChain) {
                self.bases.insert(base.id.clone());
            }
        }
        for (link, bytes) in chain.0.values().filter(|(link, _)| !stays(link.time)) {
            let names =
                if anchors.contains(&link.time) { &mut self.anchors } else { &mut self.objects };
            names.push(link.name());
            self.bytes += bytes;
        }
    }
}

/// The earliest time that must stay restorable in a series, whose newest backup comes first.
fn horizon(series: &[&Summary], now: WallTime) -> WallTime {
    let anchor = series.iter().find_map(|backup| backup.manifest.anchor.as_ref());
    let keep =
        anchor.and_then(|anchor| u64::try_from(anchor.keep.as_micros()).ok()).unwrap_or(u64::MAX);
    let newest = series.iter().find(|backup| is_complete(backup));
    let end = newest.map_or(0, |backup| earliest_start(backup).min(now).as_micros());
    WallTime::from_micros(end.saturating_sub(keep))
}

/// The clocks are compared only at the start of a backup, so its end proves nothing.
fn earliest_start(Summary { manifest, .. }: &Summary) -> WallTime {
    if seeded_bug(Mutant::PruneTrustsOwnClock) {
        return manifest.started;
    }
    manifest.earliest(manifest.started)
}

fn is_complete(backup: &Summary) -> bool {
    backup.manifest.partial.is_none() && backup.damaged.is_empty()
}
