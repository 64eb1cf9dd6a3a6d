//! The point for a given time. All keyspaces come from one branch, under the names that they had then.
//!
//! If a clock was set back, several branches have that time. One whose clock agreed with the cluster's wins, and then the later one.

use std::collections::BTreeSet;

use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;

use super::point::{LAG_WARNING, Position, is_wanted};
use super::{KeyspacePoint, RestorePoint, Span, Timeline};
use crate::choice::CHOOSE;
use crate::clock::CLOCK_STEP_MAX;
use crate::error::{Error, ErrorKind};
use crate::format::KeyspaceBackup;
use crate::format::changes::{End, Link};
use crate::repository::Repository;
use crate::timestamp::format_time;

impl Timeline {
    /// `None` if a wanted keyspace cannot be restored to `time`.
    pub(super) async fn at(
        &self,
        repository: &Repository,
        time: WallTime,
        wanted: &[Name],
    ) -> Result<Option<RestorePoint>, Error> {
        let mut branches: Vec<_> =
            self.branches.iter().filter(|branch| !branch.bases.is_empty()).collect();
        if wanted.is_empty() && branches.iter().any(|branch| branch.has_all_keyspaces()) {
            branches.retain(|branch| branch.has_all_keyspaces());
        }
        let is_repeated = branches.iter().any(|branch| branch.overlaps_at(time).count() > 0);
        let mut points = Vec::new();
        for branch in branches {
            if let Some(position) = Position::find(repository, branch, time).await? {
                points.extend(position.point(wanted).map(|point| (position, point)));
            }
        }
        points.sort_by_key(|(position, point)| {
            let is_doubted =
                is_repeated && position.catalog().clock_doubt(CLOCK_STEP_MAX).is_some();
            let mark = point.keyspaces.iter().map(|keyspace| keyspace.mark).min();
            (!is_doubted, position.branch.rank(time), mark)
        });
        let Some((position, mut best)) = points.pop() else { return Ok(None) };
        for (other, point) in &points {
            if !other.catalog().is_of_cluster_of(position.catalog()) {
                return Err(Error::invalid(
                    "the repository has changes of several clusters for that time",
                    CHOOSE,
                ));
            }
            if is_repeated {
                let id = &point.choice.manifest.id;
                best.choice.warnings.push(format!("the follower's clock was set back and passed this time twice; for the other state, add --backup {id}"));
            }
        }
        self.note_unused(&position, &mut best, wanted);
        Ok(Some(best))
    }

    /// Names the nearest times of the keyspaces that cannot be restored to `time`.
    pub(super) fn refuse_time(&self, time: WallTime, wanted: &[Name]) -> Error {
        let mut fixes = Vec::new();
        let mut windows = self.windows();
        windows.retain(|window| is_wanted(wanted, &window.keyspace));
        for name in BTreeSet::from_iter(self.spans().iter().map(|span| span.name)) {
            if wanted.is_empty() && windows.iter().all(|window| window.keyspace != *name) {
                fixes.push(format!("keyspace `{name}` cannot be restored to any time"));
            }
        }
        for windows in windows.chunk_by(|left, right| left.keyspace == right.keyspace) {
            let earlier = windows.iter().rfind(|window| window.from <= time);
            let later = windows.iter().find(|window| window.from > time);
            fixes.push(match (earlier, later) {
                (Some(earlier), _) if time <= earlier.to => continue,
                (Some(earlier), Some(later)) => format!(
                    "keyspace `{}` has a gap between {} and {}; use one of these times",
                    earlier.keyspace,
                    format_time(earlier.to),
                    format_time(later.from)
                ),
                (Some(last), None) => format!(
                    "the latest time for keyspace `{}` is {}",
                    last.keyspace,
                    format_time(last.to)
                ),
                (None, Some(first)) => format!(
                    "the earliest time for keyspace `{}` is {}",
                    first.keyspace,
                    format_time(first.from)
                ),
                (None, None) => continue,
            });
        }
        let cause = format!(
            "the recorded changes do not cover {}; nothing was restored",
            format_time(time)
        );
        Error { kind: ErrorKind::NotFound, cause, fixes }
            .and_fix("`atoll backup list` shows the restorable times of each keyspace; select keyspaces with --keyspace, or use --at latest")
    }

    /// Names what other branches have recorded up to the time of `point`.
    fn note_unused(&self, position: &Position<'_>, point: &mut RestorePoint, wanted: &[Name]) {
        let mut others = self.spans();
        others.retain(|span| {
            span.branch.head != position.branch.head
                && span.branch.header.catalog.is_of_cluster_of(position.catalog())
        });
        for keyspace in &point.keyspaces {
            let unused = self.unused(position, keyspace, &others);
            point.left_out.extend(unused.map(|unused| (keyspace.name.clone(), unused)));
        }
        if wanted.is_empty() && !position.branch.has_all_keyspaces() {
            for span in others.iter().filter(|span| span.restores(position.time)) {
                if point.choice.manifest.keyspace(span.name).is_none() {
                    let unused = "all keys, which another follower has recorded; restore them with --keyspace";
                    point.left_out.insert(span.name.clone(), unused.to_owned());
                }
            }
        }
    }

    fn unused(
        &self,
        position: &Position<'_>,
        keyspace: &KeyspacePoint,
        others: &[Span<'_>],
    ) -> Option<String> {
        let Position { branch, time, .. } = *position;
        let end = *keyspace.pages.end();
        let is_between = |link: &Link, from: WallTime| from < link.time && link.time <= time;
        for span in others.iter().filter(|span| span.feed.keyspace == keyspace.id) {
            let follows = &span.branch.header.follows;
            if let Some(step) =
                branch.overlaps_at(time).find(|step| step.is_confirmed && follows.contains(step))
            {
                return Some(format!(
                    "the changes since the follower's clock was set back to {}",
                    format_time(step.from)
                ));
            }
            // Of two followers that run at once, one is always slightly ahead.
            let from = if span.period().is_some() { end.after(LAG_WARNING) } else { end };
            if span.extent() > branch.rank(from)
                && let Some(link) =
                    span.branch.links.iter().rfind(|link| is_between(link, from.max(span.from)))
                && span.branch.rank(link.time) > branch.rank(from)
                && !branch.contains(link)
            {
                return Some(format!(
                    "the changes up to {} in another part of the change log",
                    format_time(link.time)
                ));
            }
        }
        let mut damaged = self.damaged.iter().filter(|link| link.chain == branch.head.chain);
        let link = damaged.find(|link| is_between(link, end))?;
        Some(format!("the changes in the damaged object {}", link.name()))
    }
}

impl Position<'_> {
    /// `None` if a wanted keyspace has a gap at this time.
    fn point(&self, wanted: &[Name]) -> Option<RestorePoint> {
        let catalog = self.catalog();
        let mut point = RestorePoint::new(catalog);
        let mut unavailable: Vec<_> =
            catalog.missing().iter().map(|missing| missing.name.clone()).collect();
        let mut spans = self.branch.spans();
        spans.retain(|span| span.restores(self.time));
        for span in &spans {
            let Some(mut keyspace) = self.definition(span.feed.keyspace).cloned() else {
                unavailable.push(span.name.clone());
                continue;
            };
            // Earlier releases recorded a former name only in the catalogs.
            if !span.feed.former_names.is_empty() {
                keyspace.definition.name = span.name.clone();
            }
            if is_wanted(wanted, &keyspace.definition.name) {
                point.add(self, span.feed, keyspace)?;
            }
        }
        for KeyspaceBackup { definition, .. } in &catalog.keyspaces {
            if is_wanted(wanted, &definition.name)
                && spans.iter().all(|span| span.feed.keyspace != definition.id)
            {
                let mut feeds = self.branch.feeds.iter();
                let feed =
                    feeds.rfind(|feed| feed.keyspace == definition.id && feed.id <= self.time)?;
                match feed.end {
                    Some(End::Dropped(time)) if time < self.time => {}
                    _ if feed.from_start && feed.ready.is_none_or(|ready| ready > self.time) => {
                        unavailable.push(definition.name.clone());
                    }
                    _ => return None,
                }
            }
        }
        unavailable.retain(|name| is_wanted(wanted, name));
        point.choice.unavailable = unavailable;
        let has_all = wanted.iter().all(|name| point.choice.manifest.keyspace(name).is_some());
        (has_all && !point.keyspaces.is_empty()).then_some(point)
    }
}
