//! What a restore to a time reads: a backup and a range of pages for each keyspace.
//!
//! Invariant (I27): each keyspace gets every write that was acknowledged before its mark, and none that began after its time.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::time::WallTime;

use super::Branch;
use super::whole::Candidate;
use crate::choice::{Choice, KeyspaceSource};
use crate::clock::{CLOCK_STEP_MAX, CLOCK_TOLERANCE};
use crate::error::Error;
use crate::format::changes::{Feed, Header, Link, Page, Pass};
use crate::format::{KeyspaceBackup, Manifest, Point};
use crate::mutants::{Mutant, seeded_bug};
use crate::repository::Repository;
use crate::timestamp::format_time;

/// A mark that is this much older than the requested time causes a warning.
pub(super) const LAG_WARNING: Duration = Duration::from_secs(15);

/// What a restore to a time reads.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RestorePoint {
    /// No restored change began after this time.
    pub time: WallTime,
    /// The backups, with the definitions and passwords of that time.
    pub choice: Choice,
    /// The keyspaces to which changes are applied.
    pub keyspaces: Vec<KeyspacePoint>,
    /// Describes the later records of each keyspace that the repository has, but this restore cannot use.
    pub left_out: BTreeMap<Name, String>,
    /// The objects with the changes, oldest first, by the ID of their branch's head.
    pub(crate) links: BTreeMap<String, Vec<Link>>,
    /// The option that chooses this point again, if there is one.
    pub(crate) resume: Option<String>,
}

/// How far one keyspace is restored.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct KeyspacePoint {
    /// Its name.
    pub name: Name,
    /// The writes that were acknowledged before this time are restored.
    pub mark: WallTime,
    /// No restored write began after this time.
    pub time: WallTime,
    /// The datacenters whose `LOCAL_QUORUM` writes the mark does not cover, each with the last mark that did, or zero.
    pub uncovered: BTreeMap<Name, WallTime>,
    /// Whether it stops at a whole point, so that no transaction is torn.
    pub is_whole: bool,
    /// Its key in [`RestorePoint::links`].
    pub(crate) branch: String,
    pub(crate) id: KeyspaceId,
    pub(crate) feed: WallTime,
    /// The times of the pages to apply.
    pub(crate) pages: std::ops::RangeInclusive<WallTime>,
    /// The time of the page with the patch of its whole point.
    pub(super) patch: Option<WallTime>,
    /// The whole points at which it could stop, newest first.
    pub(super) candidates: Vec<Candidate>,
}

/// A time on one branch.
pub(super) struct Position<'a> {
    pub(super) branch: &'a Branch,
    pub(super) time: WallTime,
    /// The header of the last object up to that time.
    before: Header,
    /// The header of the next object, whose first pages may be early enough.
    after: Option<Header>,
}

impl<'a> Position<'a> {
    pub(super) async fn find(
        repository: &Repository,
        branch: &'a Branch,
        time: WallTime,
    ) -> Result<Option<Self>, Error> {
        let count = branch.links.partition_point(|link| link.time <= time);
        let (earlier, later) = branch.links.split_at(count);
        let Some(last) = earlier.last().filter(|_| time <= branch.head.time) else {
            return Ok(None);
        };
        let before = repository.read_changes(last).await?.header;
        let mut after = None;
        if let Some(next) = later.first().filter(|_| last.time < time) {
            after = Some(repository.read_changes(next).await?.header);
        }
        Ok(Some(Self { branch, time, before, after }))
    }

    pub(super) fn catalog(&self) -> &Manifest {
        let after = self.after.as_ref().map(|after| &after.catalog);
        after.filter(|after| after.finished <= self.time).unwrap_or(&self.before.catalog)
    }

    /// `None` if the keyspace existed only between two objects.
    pub(super) fn definition(&self, id: KeyspaceId) -> Option<&KeyspaceBackup> {
        let after = self.after.as_ref().map(|after| &after.catalog);
        let mut catalogs = [self.catalog(), &self.before.catalog].into_iter().chain(after);
        catalogs.find_map(|catalog| catalog.keyspace_by_id(id))
    }

    /// The last complete pass of `feed`, and the time up to which its pages are applied.
    fn progress(&self, feed: &Feed) -> Option<(Pass, WallTime)> {
        let earlier = self.before.feeds.iter().find(|earlier| earlier.id == feed.id);
        let mut pass = earlier.and_then(|earlier| earlier.last_pass.clone());
        let mut is_open = earlier.is_some_and(|earlier| earlier.open_pass.is_some());
        let pages = self.after.iter().flat_map(|after| &after.pages);
        for page in pages.filter(|page| page.feed == feed.id) {
            let has_begun = page.mark.is_some_and(|mark| mark <= self.time);
            if page.time <= self.time || (has_begun && seeded_bug(Mutant::OpenPassRestored)) {
                is_open = page.mark.is_none();
                if let Some(mark) = page.mark {
                    pass = Some(Pass { mark, ended: page.time, uncovered: page.uncovered.clone() });
                }
            }
        }
        let end = if is_open { self.time } else { pass.as_ref()?.ended };
        Some((pass?, end))
    }

    /// The last points of `feed`, some of which may be after this time. `None` if it was not recorded with points.
    pub(super) fn recorded_points<'b>(&'b self, feed: &'b Feed) -> Option<Vec<&'b Point>> {
        let state = |header: &'b Header| header.feeds.iter().find(|own| own.id == feed.id);
        let earlier = state(&self.before).and_then(|earlier| earlier.points.as_ref());
        earlier.or_else(|| state(self.after.as_ref()?)?.points.as_ref())?;
        // The last point of a feed that has ended can be in any later object.
        let last = feed.points.as_ref().filter(|_| feed.end.is_some());
        let patches = self.after.iter().flat_map(|after| &after.pages).flat_map(|page| &page.patch);
        let later = patches.filter(|patch| patch.feed == feed.id).map(|patch| &patch.point);
        Some(earlier.into_iter().chain(last).flat_map(|points| &points.last).chain(later).collect())
    }

    /// The last whole mark that release 0.1.4 has recorded for the feed `id` up to this time.
    pub(super) fn former_mark(&self, id: WallTime) -> Option<WallTime> {
        let earlier = self
            .before
            .feeds
            .iter()
            .filter(|feed| feed.id == id)
            .map(|feed| feed.former_mark.whole);
        let pages = self.after.iter().flat_map(|after| &after.pages).filter(|page| page.feed == id);
        earlier
            .chain(pages.map(|page| page.former_mark))
            .flatten()
            .filter(|mark| *mark <= self.time)
            .max()
    }

    /// Lowers a mark from a clock that was set back later.
    pub(super) fn correct(&self, mark: WallTime) -> WallTime {
        let steps = self.branch.overlaps.iter().filter(|step| step.is_confirmed && mark <= step.to);
        steps.map(|step| self.catalog().earliest(mark).min(step.from)).min().unwrap_or(mark)
    }
}

impl KeyspacePoint {
    /// Whether the restore applies `page` of its branch. The patch follows all other pages.
    pub(crate) fn applies(&self, page: &Page) -> bool {
        match &page.patch {
            Some(patch) => patch.feed == self.feed && self.patch == Some(page.time),
            None => page.feed == self.feed && self.pages.contains(&page.time),
        }
    }
}

impl From<Choice> for RestorePoint {
    /// Backups without any changes.
    fn from(choice: Choice) -> Self {
        Self {
            time: WallTime::default(),
            resume: Some(format!("--backup {}", choice.manifest.id)),
            choice,
            keyspaces: Vec::new(),
            left_out: BTreeMap::new(),
            links: BTreeMap::new(),
        }
    }
}

impl RestorePoint {
    /// A point without keyspaces, with the passwords of `catalog`.
    pub(super) fn new(catalog: &Manifest) -> Self {
        let mut warnings = Vec::new();
        // Above the tolerance, the catalog has its own warning.
        if let (Some(doubt), None) =
            (catalog.clock_doubt(CLOCK_STEP_MAX), catalog.clock_doubt(CLOCK_TOLERANCE))
        {
            warnings.push(format!("the follower's clock was {doubt}, so its times may be wrong"));
        }
        let manifest = Manifest { keyspaces: Vec::new(), ..catalog.clone() };
        Choice { manifest, sources: Vec::new(), unavailable: Vec::new(), warnings }.into()
    }

    /// Adds `keyspace` as `feed` has it at `position`. `None` if it has no backup or no complete pass there.
    pub(super) fn add(
        &mut self,
        position: &Position<'_>,
        feed: &Feed,
        keyspace: KeyspaceBackup,
    ) -> Option<()> {
        let Position { branch, time, .. } = *position;
        let mut bases = branch.bases.iter().filter(|base| base.finished <= time);
        let base = bases.clone().find(|base| base.supports(feed))?;
        let (mut pass, end) = position.progress(feed)?;
        if time > self.time {
            self.choice.manifest.id.clone_from(&bases.next()?.id);
            self.time = time;
            self.resume = Some(format!("--at {}", format_time(time)));
        }
        let (name, candidates) = (keyspace.definition.name.clone(), position.candidates(feed));
        self.choice.manifest.keyspaces.push(KeyspaceBackup {
            // From the end of the feed, so that versions issued after the time are not issued again.
            version_max: feed.version_max.max(keyspace.version_max),
            borrowed_from: (!base.predates(feed)).then(|| base.id.clone()),
            is_torn: candidates.is_some(),
            ..keyspace
        });
        self.choice.sources.push(KeyspaceSource {
            keyspace: name.clone(),
            backup: base.id.clone(),
            passed_over: Vec::new(),
        });
        let mark = position.correct(pass.mark);
        if pass.mark.after(LAG_WARNING) < time {
            self.choice.warnings.push(format!("keyspace `{name}` may lack the writes after {}, because the follower was stopped or behind", format_time(mark)));
        }
        pass.uncovered.values_mut().for_each(|mark| *mark = position.correct(*mark));
        self.links.entry(branch.head.id()).or_insert_with(|| branch.links.clone());
        self.keyspaces.push(KeyspacePoint {
            name,
            mark,
            time,
            uncovered: pass.uncovered,
            is_whole: false,
            branch: branch.head.id(),
            id: feed.keyspace,
            feed: feed.id,
            pages: base.anchor..=end,
            patch: None,
            candidates: candidates.unwrap_or_default(),
        });
        Some(())
    }

    /// Keeps only the objects that can have a page to apply.
    pub(super) fn trim_links(&mut self) {
        for (branch, links) in &mut self.links {
            let own = self.keyspaces.iter().filter(|keyspace| keyspace.branch == *branch);
            let ranges: Vec<_> = own
                .map(|keyspace| {
                    (*keyspace.pages.start(), keyspace.patch.unwrap_or(*keyspace.pages.end()))
                })
                .collect();
            links.retain(|link| {
                ranges.iter().any(|(start, end)| link.time > *start && link.previous < *end)
            });
        }
    }

    /// Gives each keyspace the segments of its backup.
    pub(super) async fn add_saved_keys(&mut self, repository: &Repository) -> Result<(), Error> {
        let mut by_backup = BTreeMap::<String, Vec<&mut KeyspaceBackup>>::new();
        for keyspace in &mut self.choice.manifest.keyspaces {
            if let Some(id) = keyspace.borrowed_from.clone() {
                by_backup.entry(id).or_default().push(keyspace);
            }
        }
        for (id, keyspaces) in by_backup {
            let manifest = repository.manifest(&id).await?;
            for keyspace in keyspaces {
                let saved = manifest.keyspace_by_id(keyspace.definition.id);
                let saved =
                    saved.ok_or_else(|| Error::damaged(&id, "was replaced during the restore"))?;
                keyspace.segments.clone_from(&saved.segments);
                keyspace.version_max = keyspace.version_max.max(saved.version_max);
            }
        }
        Ok(())
    }
}

pub(super) fn is_wanted(wanted: &[Name], name: &Name) -> bool {
    wanted.is_empty() || wanted.contains(name)
}
