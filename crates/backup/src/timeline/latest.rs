//! The latest point of each keyspace.
//!
//! 1. The last restorable changes decide which cluster is meant.
//! 2. Its last catalogs say which keyspaces exist, even if their changes cannot be restored.
//! 3. Each keyspace gets its last span that has a backup, on any branch. Anything later is named.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::ids::{KeyspaceId, Name};

use super::point::{LAG_WARNING, Position, is_wanted};
use super::{Branch, RestorePoint, Span, Timeline};
use crate::error::Error;
use crate::format::changes::End;
use crate::format::{KeyspaceBackup, Manifest};
use crate::mutants::{Mutant, seeded_bug};
use crate::repository::Repository;
use crate::timestamp::format_time;

/// What was recorded of one cluster.
struct Recording<'a> {
    timeline: &'a Timeline,
    /// Newest first.
    branches: Vec<&'a Branch>,
    /// Oldest first.
    spans: Vec<Span<'a>>,
    /// The last catalog with all keyspaces, or else the last one.
    catalog: &'a Manifest,
}

/// One keyspace to restore.
struct Pick<'a> {
    name: &'a Name,
    span: Span<'a>,
    left_out: Option<String>,
}

impl Timeline {
    /// `None` if a wanted keyspace was never recorded, or nothing can be restored.
    pub(super) async fn latest(
        &self,
        repository: &Repository,
        wanted: &[Name],
    ) -> Result<Option<RestorePoint>, Error> {
        let point = self.latest_of(repository, wanted, &|_, _| true).await?;
        Ok(point.filter(|point| {
            wanted.iter().all(|name| point.choice.manifest.keyspace(name).is_some())
        }))
    }

    /// Restores only the spans that `is_used` accepts, and lists the other keyspaces as unavailable. `None` if there are none.
    pub(super) async fn latest_of(
        &self,
        repository: &Repository,
        wanted: &[Name],
        is_used: &(dyn Fn(&Name, &Span<'_>) -> bool + Sync),
    ) -> Result<Option<RestorePoint>, Error> {
        let Some(recording) = Recording::of(self, wanted) else { return Ok(None) };
        let mut point = RestorePoint::new(recording.catalog);
        let mut positions = BTreeMap::new();
        for pick in recording.picks(wanted, &mut point.choice.unavailable) {
            let Pick { name, span, left_out } = pick;
            if !is_used(name, &span) {
                point.choice.unavailable.push(name.clone());
                continue;
            }
            if let Some(other) = point.keyspaces.iter().find(|other| other.id == span.feed.keyspace)
            {
                let cause = format!("`{}` and `{name}` are names of the same keyspace", other.name);
                return Err(Error::invalid(cause, "restore one at a time"));
            }
            let position = match positions.entry((span.branch.head.id(), span.to)) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    new.insert(Position::find(repository, span.branch, span.to).await?)
                }
            };
            let added = position.as_ref().and_then(|position| {
                let mut keyspace = recording.definition(position, span.feed.keyspace)?;
                keyspace.definition.name = name.clone();
                point.add(position, span.feed, keyspace)
            });
            match added {
                Some(()) => point.left_out.extend(left_out.map(|what| (name.clone(), what))),
                None => point.choice.unavailable.push(name.clone()),
            }
        }
        if positions.len() > 1 || !point.left_out.is_empty() || !point.choice.unavailable.is_empty()
        {
            point.resume = Some("--at latest".to_owned());
        }
        Ok((!point.keyspaces.is_empty()).then_some(point))
    }
}

impl<'a> Recording<'a> {
    fn of(timeline: &'a Timeline, wanted: &[Name]) -> Option<Self> {
        let mut spans = timeline.spans();
        spans.sort_by_key(Span::progress);
        let named = spans.iter().filter(|span| is_wanted(wanted, span.name));
        let ids = BTreeSet::from_iter(named.map(|span| span.feed.keyspace));
        let last = spans
            .iter()
            .rfind(|span| ids.contains(&span.feed.keyspace) && span.period().is_some())?
            .branch;
        let is_own = |branch: &Branch| branch.header.catalog.is_of_cluster_of(&last.header.catalog);
        let branches: Vec<_> = timeline.branches.iter().filter(|branch| is_own(branch)).collect();
        spans.retain(|span| branches.iter().any(|branch| branch.head == span.branch.head));
        let complete = branches.iter().copied().find(|branch| branch.has_all_keyspaces());
        Some(Self { timeline, branches, spans, catalog: &complete.unwrap_or(last).header.catalog })
    }

    /// In the order of their feeds, as in a restore to a given time.
    fn picks(&self, wanted: &'a [Name], unavailable: &mut Vec<Name>) -> Vec<Pick<'a>> {
        let mut picks: Vec<Pick<'a>> = Vec::new();
        picks.extend(
            BTreeSet::from_iter(wanted).into_iter().filter_map(|name| self.pick_by_name(name)),
        );
        let existing = if wanted.is_empty() { self.existing() } else { BTreeMap::new() };
        for (&name, &id) in &existing {
            let Some(mut pick) = self.pick(name, |span| Some(span.feed.keyspace) == id) else {
                unavailable.push(name.clone());
                continue;
            };
            // It gets the name that it had at its point, unless another keyspace needs that one.
            let former = pick.span.name;
            if !existing.contains_key(former) && picks.iter().all(|other| other.name != former) {
                pick.name = former;
            }
            picks.push(pick);
        }
        picks.sort_by_key(|pick| pick.span.feed.id);
        picks
    }

    /// The keyspaces at the end of the recording. Those that a follower could not describe have no ID.
    fn existing(&self) -> BTreeMap<&'a Name, Option<KeyspaceId>> {
        let mut existing = BTreeMap::new();
        let mut ids = BTreeSet::new();
        for &branch in &self.branches {
            let catalog = &branch.header.catalog;
            for KeyspaceBackup { definition, .. } in &catalog.keyspaces {
                if ids.insert(definition.id) {
                    existing.entry(&definition.name).or_insert(None).get_or_insert(definition.id);
                }
            }
            for missing in catalog.missing() {
                existing.entry(&missing.name).or_insert(None);
            }
            if branch.has_all_keyspaces() {
                break;
            }
        }
        existing
    }

    /// The keyspace that had `name` last, up to when it lost that name.
    fn pick_by_name(&self, name: &'a Name) -> Option<Pick<'a>> {
        let last = self.spans.iter().rfind(|span| span.name == name)?;
        let mut pick = self.pick(name, |span| {
            span.name == name
                || (span.feed.keyspace == last.feed.keyspace && span.progress() <= last.progress())
        })?;
        // A follower that was behind records earlier writes under the new name.
        let newest = self.spans.iter().rfind(|span| span.feed.keyspace == last.feed.keyspace)?;
        if newest.name != name {
            let renamed = format!("the changes recorded under its later name `{}`", newest.name);
            let other = pick.left_out.map(|other| format!(", and {other}")).unwrap_or_default();
            pick.left_out = Some(renamed + &other);
        }
        Some(pick)
    }

    fn pick(&self, name: &'a Name, is_related: impl Fn(&Span<'_>) -> bool) -> Option<Pick<'a>> {
        let related = self.spans.iter().filter(|span| is_related(span));
        let (usable, unusable): (Vec<Span<'a>>, Vec<Span<'a>>) =
            related.copied().partition(|span| span.period().is_some());
        let span =
            usable.into_iter().max_by_key(|span| (span.progress(), span.branch.rank(span.to)))?;
        let later = unusable.iter().map(Span::extent).max().filter(|later| *later > span.extent());
        let changes = match later {
            Some(_) if seeded_bug(Mutant::OmissionNotReported) => None,
            Some(later) => Some(format!(
                "the changes up to {}, which follow a gap or a lost object, or have no backup",
                format_time(later.time)
            )),
            None if span.feed.end == Some(End::Gap) && *span.name == span.feed.name => {
                Some(format!("the changes in the gap after {}", format_time(span.to)))
            }
            None => self.later_damage(&span),
        };
        let left_out = changes
            .into_iter()
            .chain(self.later_backup(&span))
            .reduce(|changes, backup| format!("{changes}, and {backup}"));
        Some(Pick { name, span, left_out })
    }

    fn later_damage(&self, span: &Span<'_>) -> Option<String> {
        let end = span.branch.rank(span.to);
        let link = self.timeline.damaged.iter().rfind(|link| {
            let mut branches =
                self.branches.iter().filter(|branch| branch.head.chain == link.chain);
            branches.any(|branch| {
                branch.rank(link.time) > end && branch.header.catalog.keyspace(span.name).is_some()
            })
        })?;
        Some(format!("the changes in the damaged object {}", link.name()))
    }

    fn later_backup(&self, span: &Span<'_>) -> Option<String> {
        let mut backups = self.timeline.history.backups.iter().map(|backup| &backup.manifest);
        let newest = backups.find(|backup| {
            backup.keyspace(span.name).is_some() && backup.is_of_cluster_of(self.catalog)
        })?;
        span.branch.precedes(span.to, newest).then(|| {
            format!("the newer backup {}, which a restore without --at can use", newest.id)
        })
    }

    /// The last recorded settings and grants, so that an earlier point revives no revoked grant.
    fn definition(&self, position: &Position<'_>, id: KeyspaceId) -> Option<KeyspaceBackup> {
        let own = position.branch.rank(position.time);
        let mut later = self.branches.iter().filter(|branch| branch.rank(branch.head.time) >= own);
        let last = later.find_map(|branch| branch.header.catalog.keyspace_by_id(id));
        let mut keyspace = last.or_else(|| position.definition(id))?.clone();
        // A follower with only a read grant records an empty list.
        if keyspace.grants.as_ref().is_some_and(BTreeMap::is_empty)
            && self.catalog.finished.after(LAG_WARNING) >= position.time
            && let Some(seen) = self.catalog.keyspace_by_id(id).filter(|seen| seen.grants.is_some())
        {
            keyspace.grants.clone_from(&seen.grants);
        }
        let feeds = self.spans.iter().map(|span| span.feed).filter(|feed| feed.keyspace == id);
        keyspace.version_max = feeds.filter_map(|feed| feed.version_max).max();
        Some(keyspace)
    }
}
