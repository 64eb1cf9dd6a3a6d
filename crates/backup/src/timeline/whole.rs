//! Moves the serial keyspaces of a restore back to their last whole points.
//!
//! A point is one that the follower has recorded, on a backup that had finished before its pass began, or that of a backup itself. Linked
//! keyspaces get their latest common one.
//!
//! Invariant (I81): a restore has all of each transaction or none of it, or [names](RestorePoint::may_be_torn) the keyspace.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::time::WallTime;

use super::RestorePoint;
use super::point::Position;
use crate::chain::Base;
use crate::format::changes::{End, Feed};
use crate::format::{KeyspaceBackup, Point, unnamed};
use crate::mutants::{Mutant, seeded_bug};
use crate::timestamp::format_time;

/// The most recorded changes that a point may leave out without saying so.
pub(super) const LEFT_OUT_MAX: Duration = Duration::from_secs(15);

/// Why a restored keyspace may have a part of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Tear {
    /// It was saved by an earlier release, or before the upgrade to cluster version 8 was finalized.
    NotRecorded,
    /// It is not restored to a whole point.
    NoPoint,
    /// It is whole in itself, but has no common point with a restored keyspace with which it shares transactions.
    NoCommonPoint,
    /// It is whole in itself, but was recorded apart from another restored keyspace, so transactions that they share may have gone unnoticed.
    RecordedApart,
}

impl Tear {
    /// Whether the recording shows a problem. Otherwise it only cannot rule one out.
    pub fn is_evident(self) -> bool {
        matches!(self, Self::NoPoint | Self::NoCommonPoint)
    }
}

/// A point to which a keyspace can be restored.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    point: Point,
    /// Its mark, if the follower's clock was set back later.
    mark: WallTime,
    backup: String,
    /// The backup, unless the feed has all keys.
    saved_in: Option<String>,
    /// The times of the pages to apply.
    pages: std::ops::RangeInclusive<WallTime>,
    /// The names of the linked keyspaces; `None` for a dropped one.
    linked: Vec<Option<String>>,
}

impl Position<'_> {
    /// The points of `feed` up to this time, newest first. `None` if it was not recorded with points, or began without them and has none yet.
    pub(super) fn candidates(&self, feed: &Feed) -> Option<Vec<Candidate>> {
        let mut recorded = self.recorded_points(feed)?;
        recorded.retain(|point| point.time <= self.time);
        let mut bases: Vec<_> = self.branch.bases.iter().collect();
        bases.retain(|base| base.finished <= self.time && base.supports(feed));
        let mut candidates = Vec::new();
        for point in recorded {
            let base = bases.iter().find(|base| {
                base.finished <= point.mark
                    || base.predates(feed)
                    || seeded_bug(Mutant::PointDuringScan)
            });
            candidates.extend(base.map(|base| self.candidate(feed, base, point, point.time)));
        }
        for base in bases.iter().filter(|base| !base.predates(feed)) {
            let own = base.point(feed.keyspace);
            candidates.extend(own.map(|point| self.candidate(feed, base, point, base.anchor)));
        }
        if candidates.is_empty() && bases.first().is_some_and(|base| base.precedes_points(feed)) {
            return None;
        }
        candidates.sort_by_key(|candidate| Reverse(candidate.point.rank()));
        Some(candidates)
    }

    fn candidate(&self, feed: &Feed, base: &Base, point: &Point, end: WallTime) -> Candidate {
        Candidate {
            point: point.clone(),
            mark: self.correct(point.mark),
            backup: base.id.clone(),
            saved_in: (!base.predates(feed)).then(|| base.id.clone()),
            pages: base.anchor..=end,
            linked: point.linked.iter().map(|id| self.name_of(*id)).collect(),
        }
    }

    /// How messages call a linked keyspace; `None` if it is dropped at this time.
    fn name_of(&self, id: KeyspaceId) -> Option<String> {
        if let Some(feed) = self.branch.feeds.iter().rfind(|feed| feed.keyspace == id) {
            let is_dropped = matches!(feed.end, Some(End::Dropped(time)) if time <= self.time);
            return (!is_dropped).then(|| feed.name.to_string());
        }
        let catalogs = [self.catalog(), &self.branch.header.catalog];
        let mut known = catalogs.into_iter().flat_map(|catalog| &catalog.unrecorded);
        known
            .find(|(other, _)| *other == id)
            .map_or_else(|| Some(unnamed(id)), |(_, name)| name.clone())
    }
}

impl RestorePoint {
    /// The serial keyspaces that may get a part of a transaction.
    pub fn may_be_torn(&self) -> Vec<(&Name, Tear)> {
        let serial: Vec<_> = self.serial_keyspaces().collect();
        let tear = |backup: &KeyspaceBackup| {
            let id = backup.definition.id;
            let Some(point) = &backup.point else {
                let at_former_mark = self.keyspaces.iter().any(|own| own.id == id && own.is_whole);
                let tear = if backup.is_torn { Tear::NoPoint } else { Tear::NotRecorded };
                return (!at_former_mark).then_some(tear);
            };
            let is_apart = |other: &&KeyspaceBackup| match &other.point {
                Some(theirs) => {
                    !point.agrees_with(other.definition.id, theirs)
                        || !theirs.agrees_with(id, point)
                }
                None => point.linked.contains(&other.definition.id),
            };
            if serial.iter().any(is_apart) {
                return Some(Tear::NoCommonPoint);
            }
            serial
                .iter()
                .any(|other| self.is_recorded_apart(backup, other))
                .then_some(Tear::RecordedApart)
        };
        serial.iter().filter_map(|backup| Some((&backup.definition.name, tear(backup)?))).collect()
    }

    /// Each restored keyspace with a linked keyspace that is neither dropped nor restored.
    pub fn left_behind(&self) -> Vec<(&Name, &str)> {
        let is_restored = |id| self.serial_keyspaces().any(|other| other.definition.id == id);
        let mut pairs = Vec::new();
        for backup in self.serial_keyspaces() {
            let linked = backup.point.iter().flat_map(|point| &point.linked).zip(&backup.linked);
            let left = linked.filter(|(id, _)| !is_restored(**id));
            pairs.extend(
                left.filter_map(|(_, name)| Some((&backup.definition.name, name.as_deref()?))),
            );
        }
        pairs
    }

    /// Stops each keyspace that has points at the chosen one. Its saved keys must not have been added yet.
    pub(super) fn stop_at_points(&mut self) {
        let all = self.keyspaces.iter().filter(|keyspace| !keyspace.candidates.is_empty());
        let chosen = common(all.map(|keyspace| (keyspace.id, &keyspace.candidates[..])).collect());
        let mut chosen: BTreeMap<_, _> =
            chosen.into_iter().map(|(id, own)| (id, own.clone())).collect();
        for keyspace in &mut self.keyspaces {
            let Some(candidate) = chosen.remove(&keyspace.id) else { continue };
            let Candidate { point, mark, backup, saved_in, pages, linked } = candidate;
            if mark.after(LEFT_OUT_MAX) < keyspace.mark {
                let changes = format!(
                    "the changes from {} to {}, which follow its last {} point; --allow-torn applies them",
                    format_time(mark),
                    format_time(keyspace.mark),
                    if keyspace.candidates.iter().any(|own| own.point.rank() > point.rank()) {
                        "common"
                    } else {
                        "whole"
                    },
                );
                let left_out = self.left_out.entry(keyspace.name.clone()).or_default();
                *left_out = if left_out.is_empty() {
                    changes
                } else {
                    format!("{left_out}, and {changes}")
                };
            }
            (keyspace.mark, keyspace.time, keyspace.pages) = (mark, point.time, pages);
            (keyspace.patch, keyspace.is_whole) = (point.patch, true);
            if let Some(source) =
                self.choice.sources.iter_mut().find(|own| own.keyspace == keyspace.name)
            {
                source.backup = backup;
            }
            let mut restored = self.choice.manifest.keyspaces.iter_mut();
            if let Some(own) = restored.find(|own| own.definition.id == keyspace.id) {
                (own.borrowed_from, own.linked) = (saved_in, linked);
                (own.point, own.is_torn) = (Some(point), false);
            }
        }
    }

    /// Whether two keyspaces are from different backups, and no follower has brought them to about the same time.
    fn is_recorded_apart(&self, one: &KeyspaceBackup, other: &KeyspaceBackup) -> bool {
        let source = |backup: &KeyspaceBackup| {
            let name = &backup.definition.name;
            let chosen = self.choice.sources.iter().find(|source| source.keyspace == *name);
            backup.borrowed_from.clone().or_else(|| Some(chosen?.backup.clone()))
        };
        let mark = |backup: &KeyspaceBackup| {
            Some(self.keyspaces.iter().find(|own| own.id == backup.definition.id)?.mark)
        };
        let are_close = mark(one)
            .zip(mark(other))
            .is_some_and(|(one, other)| one.max(other) <= one.min(other).after(LEFT_OUT_MAX));
        source(one) != source(other) && !are_close
    }

    fn serial_keyspaces(&self) -> impl Iterator<Item = &KeyspaceBackup> {
        let sources = self.choice.sources.iter();
        let requested =
            sources.filter_map(|source| self.choice.manifest.keyspace(&source.keyspace));
        requested.filter(|backup| backup.definition.id.is_serial())
    }
}

/// The latest points that agree with each other. A keyspace without a common one gets its own latest.
fn common(all: BTreeMap<KeyspaceId, &[Candidate]>) -> BTreeMap<KeyspaceId, &Candidate> {
    let mut left = all.clone();
    while let Some(id) = too_late(&left) {
        if let Some([_, earlier @ ..]) = left.get(&id).copied()
            && !earlier.is_empty()
        {
            left.insert(id, earlier);
            continue;
        }
        let mut others = all;
        let own = others.remove(&id).and_then(<[_]>::first);
        return common(others).into_iter().chain(Some(id).zip(own)).collect();
    }
    left.into_iter().filter_map(|(id, candidates)| Some((id, candidates.first()?))).collect()
}

/// A keyspace whose first candidate is not common to the keyspaces that are linked with it.
fn too_late(candidates: &BTreeMap<KeyspaceId, &[Candidate]>) -> Option<KeyspaceId> {
    let first = |id: &KeyspaceId| Some(&candidates.get(id)?.first()?.point);
    candidates.keys().find_map(|id| {
        let point = first(id)?;
        point.linked.iter().find_map(|other| {
            let theirs = first(other).filter(|theirs| !point.agrees_with(*other, theirs))?;
            let is_own = point.apart.contains(other) || point.rank() > theirs.rank();
            Some(if is_own { *id } else { *other })
        })
    })
}
