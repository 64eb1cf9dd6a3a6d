//! The state of a follower: the object that it is filling, and the last one that it has stored. It performs no I/O.
//!
//! Invariant: a cursor is stored in the same object as the pages before it, or in a later one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::time::{MonoTime, WallTime};

use crate::chain::Base;
use crate::clock::CLOCK_STEP_MAX;
use crate::feed::Received;
use crate::format::changes::{
    Changes, End, Feed, FormerMark, FormerName, Header, Link, Overlap, Page, Pass, Patch, Uncovered,
};
use crate::format::{Entry, Manifest, Part, Point};
use crate::timeline::Branch;
use crate::whole::{FIRST_POINT_WAIT, Points, Whole};

pub(super) struct Log {
    chain: String,
    /// The last time that was assigned.
    clock: WallTime,
    pub(super) header: Header,
    pub(super) body: Vec<u8>,
    /// An object whose write has not succeeded yet. It is retried unchanged.
    sealed: Option<Arc<(Link, Changes)>>,
    pub(super) stored: Option<(Link, Header)>,
    /// The newest backup of each feed, newest first.
    pub(super) bases: Vec<Base>,
    /// The chain is known to be broken before this time.
    intact_from: WallTime,
    pub(super) points: Points,
}

impl Log {
    pub(super) fn new(catalog: Manifest) -> Self {
        Self {
            chain: catalog.id.clone(),
            clock: catalog.started,
            header: Header { catalog, feeds: Vec::new(), pages: Vec::new(), follows: Vec::new() },
            body: Vec::new(),
            sealed: None,
            stored: None,
            bases: Vec::new(),
            intact_from: WallTime::default(),
            points: Points::default(),
        }
    }

    pub(super) fn resume(branch: Branch) -> Self {
        let mut log = Self {
            chain: branch.head.chain.clone(),
            clock: branch.head.time,
            header: branch.header.clone(),
            body: Vec::new(),
            sealed: None,
            stored: Some((branch.head, branch.header)),
            bases: branch.bases,
            intact_from: WallTime::default(),
            points: Points::default(),
        };
        for feed in &log.header.feeds {
            let linked = feed.points.iter().flat_map(|points| points.linked.iter().copied());
            log.points.link(linked.chain([feed.keyspace]));
        }
        log.begin_object();
        log.trim_bases();
        log
    }

    /// The chain, and a time that none of its objects exceeds.
    pub(super) fn end(&self) -> (String, WallTime) {
        (self.chain.clone(), self.clock)
    }

    /// Records that the next objects succeed the chains with these `ends`, where their times do not show it.
    pub(super) fn succeed(
        &mut self,
        ends: Vec<(String, WallTime)>,
        catalog: &Manifest,
        now: WallTime,
    ) {
        let follows = &mut self.header.follows;
        follows.retain(|known| ends.iter().any(|(chain, _)| *chain == known.chain));
        let is_confirmed = catalog.clock_doubt(CLOCK_STEP_MAX).is_none();
        for (chain, to) in ends {
            if to >= now && !follows.iter().any(|known| known.chain == chain && known.to >= to) {
                follows.push(Overlap { chain, from: now, to, is_confirmed });
            }
        }
    }

    /// Whether this chain can continue with a `catalog` that was just read.
    pub(super) fn accepts(&self, catalog: &Manifest, now: WallTime) -> bool {
        let own = &self.header.catalog;
        own.is_of_cluster_of(catalog)
            && own.requested() == catalog.requested()
            && own.level == catalog.level
            && self.clock <= now.after(CLOCK_STEP_MAX)
    }

    /// Ends the feeds of dropped keyspaces, and adds one for each keyspace that has none.
    pub(super) fn set_catalog(&mut self, catalog: Manifest, now: WallTime) {
        let time = self.advance(now);
        for feed in self.header.feeds.iter_mut().filter(|feed| feed.end.is_none()) {
            match catalog.keyspace_by_id(feed.keyspace).map(|keyspace| &keyspace.definition.name) {
                Some(name) if *name == feed.name => {}
                Some(name) => feed.former_names.push(FormerName {
                    name: std::mem::replace(&mut feed.name, name.clone()),
                    until: time,
                    last_pass: feed.last_pass.clone(),
                }),
                None => {
                    feed.end = Some(End::Dropped(time));
                    self.points.close(feed.keyspace);
                }
            }
        }
        for keyspace in catalog.keyspaces.iter().map(|keyspace| &keyspace.definition) {
            if self.feeds().any(|feed| feed.keyspace == keyspace.id) {
                continue;
            }
            let id = self.advance(now);
            let known = &self.header.catalog.keyspaces;
            self.header.feeds.push(Feed {
                id,
                keyspace: keyspace.id,
                name: keyspace.name.clone(),
                from_start: known.iter().all(|known| known.definition.id != keyspace.id),
                cursor: None,
                open_pass: None,
                ready: None,
                last_pass: None,
                version_max: None,
                end: None,
                former_names: Vec::new(),
                points: None,
                former_mark: FormerMark::default(),
            });
        }
        self.header.catalog = Manifest { finished: self.advance(now), ..catalog };
    }

    /// The keyspaces that `catalog` lacks, but that are linked with one that it has.
    pub(super) fn linked_outside(&self, catalog: &Manifest) -> BTreeSet<KeyspaceId> {
        let linked = catalog.keyspaces.iter().flat_map(|own| self.points.linked(own.definition.id));
        linked.filter(|id| catalog.keyspace_by_id(*id).is_none()).collect()
    }

    /// The feeds that have not ended.
    pub(super) fn feeds(&self) -> impl Iterator<Item = &Feed> {
        self.header.feeds.iter().filter(|feed| feed.end.is_none())
    }

    pub(super) fn feed(&mut self, id: WallTime) -> Option<&mut Feed> {
        self.header.feeds.iter_mut().find(|feed| feed.id == id && feed.end.is_none())
    }

    pub(super) fn add_page(&mut self, id: WallTime, page: Received, now: WallTime, mono: MonoTime) {
        let time = self.advance(now);
        let Some(feed) = self.feed(id) else { return };
        feed.cursor = Some(page.cursor);
        feed.version_max = feed.version_max.max(page.version_max);
        feed.open_pass.get_or_insert(page.asked);
        let mark = feed.open_pass.take_if(|_| page.ends_pass);
        let mut uncovered = Uncovered::new();
        for dc in page.uncovered {
            let covered =
                feed.last_pass.as_ref().map(|last| *last.uncovered.get(&dc).unwrap_or(&last.mark));
            uncovered.insert(dc, covered.unwrap_or_default());
        }
        if let Some(mark) = mark {
            let awaits_point = feed.from_start && page.transactions.is_some();
            if !awaits_point || feed.id.after(FIRST_POINT_WAIT) < time {
                feed.ready.get_or_insert(time);
            }
            feed.last_pass = Some(Pass { mark, ended: time, uncovered: uncovered.clone() });
        }
        let keyspace = feed.keyspace;
        feed.points = page.transactions.is_some().then(|| feed.points.take().unwrap_or_default());
        if let Some((versions, parts)) = page.transactions {
            self.points.add_page(keyspace, page.entries.iter().zip(versions), parts, mono);
            if let Some(mark) = mark {
                self.points.end_pass(keyspace, mark);
            }
        } else if keyspace.is_serial() {
            self.points.restart(keyspace);
        }
        let bytes = self.add_entries(&page.entries);
        let page = Page { feed: id, time, mark, uncovered, bytes, patch: None, former_mark: None };
        self.header.pages.push(page);
    }

    /// Ends the round of `keyspace` if it can, and stores the points that this completes. Returns whether the keyspace must wait.
    pub(super) fn end_round(
        &mut self,
        keyspace: KeyspaceId,
        now: WallTime,
        mono: MonoTime,
        patience: Duration,
    ) -> bool {
        if let Some(members) = self.points.complete_round(keyspace, mono, patience) {
            let time = self.advance(now);
            for whole in self.points.end_round(&members, time, mono) {
                self.add_point(whole, now);
            }
        }
        self.points.is_waiting(keyspace)
    }

    fn add_point(&mut self, Whole { keyspace, mut point, patch }: Whole, now: WallTime) {
        let time = self.advance(now);
        let mut live = self.header.feeds.iter_mut().filter(|feed| feed.end.is_none());
        let Some(feed) = live.find(|feed| feed.keyspace == keyspace) else { return };
        point.patch = Some(time);
        feed.ready.get_or_insert(time);
        feed.points.get_or_insert_default().add(point.clone());
        let of = Patch { feed: feed.id, point };
        let bytes = self.add_entries(&patch);
        self.header.pages.push(Page {
            feed: WallTime::default(),
            time,
            mark: None,
            uncovered: Uncovered::new(),
            bytes,
            patch: Some(of),
            former_mark: None,
        });
    }

    /// Returns their encoded size.
    fn add_entries(&mut self, entries: &[Entry]) -> usize {
        let before = self.body.len();
        entries.iter().for_each(|entry| entry.encode(Part::Values, &mut self.body));
        self.body.len() - before
    }

    pub(super) fn add_backup(&mut self, manifest: &Manifest) {
        if manifest.anchor.as_ref().is_some_and(|anchor| anchor.chain == self.chain)
            && let Some(base) = Base::of(manifest).filter(|base| base.anchor >= self.intact_from)
        {
            self.bases.insert(0, base);
            self.trim_bases();
        }
    }

    /// Forgets the `broken` backups, and those that need an object before `intact_from`. Returns whether there were any.
    pub(super) fn discard_bases(&mut self, broken: &[String], intact_from: WallTime) -> bool {
        let count = self.bases.len();
        self.intact_from = intact_from;
        self.bases.retain(|base| base.anchor >= intact_from && !broken.contains(&base.id));
        self.bases.len() < count
    }

    /// Whether a backup waits for the current object, or a write must be retried.
    pub(super) fn is_urgent(&self) -> bool {
        let stored = self.stored.as_ref().map(|(link, _)| link.time);
        let has_new_feed = self.feeds().all(|feed| feed.ready.is_some())
            && self.feeds().any(|feed| feed.ready > stored);
        has_new_feed || self.sealed.is_some()
    }

    /// The next object to write, if there is anything to store.
    pub(super) fn seal(&mut self, now: WallTime) -> Option<Arc<(Link, Changes)>> {
        if self.sealed.is_none() && !self.header.pages.is_empty() {
            for feed in &mut self.header.feeds {
                if let Some(points) = &mut feed.points {
                    points.linked = self.points.linked(feed.keyspace);
                }
            }
            let link = Link {
                chain: self.chain.clone(),
                time: self.advance(now),
                previous: self.stored.as_ref().map(|(link, _)| link.time).unwrap_or_default(),
                ends_feed: self.header.feeds.iter().any(|feed| feed.end.is_some()),
            };
            let body = std::mem::take(&mut self.body);
            self.sealed = Some(Arc::new((link, Changes::new(self.header.clone(), body.into()))));
            self.begin_object();
        }
        self.sealed.clone()
    }

    /// Notes that the object `link` is in the repository.
    pub(super) fn confirm(&mut self, link: &Link) {
        if let Some(sealed) = self.sealed.take_if(|sealed| sealed.0 == *link) {
            self.stored = Some((link.clone(), sealed.1.header.clone()));
        }
    }

    /// Whether a backup that starts now would open a window.
    pub(super) fn needs_backup(&self) -> bool {
        let Some((link, _)) = &self.stored else { return false };
        link.time >= self.intact_from
            && self.feeds().any(|feed| {
                feed.ready.is_some_and(|ready| ready < link.time)
                    && !self.bases.iter().any(|base| base.supports(feed))
            })
    }

    /// The oldest mark of the stored object, if all keyspaces can be restored to its time.
    pub(super) fn mark(&self) -> Option<WallTime> {
        let (link, Header { catalog, feeds, .. }) = self.stored.as_ref()?;
        catalog.keyspaces.iter().try_fold(catalog.started, |oldest, keyspace| {
            let feed = feeds
                .iter()
                .find(|feed| feed.keyspace == keyspace.definition.id && feed.end.is_none())?;
            let base =
                self.bases.iter().find(|base| base.finished <= link.time && base.supports(feed))?;
            let Some(points) = &feed.points else {
                return Some(oldest.min(feed.last_pass.as_ref()?.mark));
            };
            let is_common =
                |point: &&Point| point.apart.iter().all(|id| catalog.keyspace_by_id(*id).is_none());
            let point = points.last.iter().rfind(is_common)?;
            (base.finished <= point.mark || base.predates(feed)).then(|| oldest.min(point.mark))
        })
    }

    /// The datacenters that the stored object does not cover, each with its oldest mark.
    pub(super) fn uncovered(&self) -> Uncovered {
        let feeds = self.stored.iter().flat_map(|(_, header)| &header.feeds);
        let passes = feeds.filter(|feed| feed.end.is_none()).flat_map(|feed| &feed.last_pass);
        let mut uncovered = Uncovered::new();
        for (dc, mark) in passes.flat_map(|pass| &pass.uncovered) {
            let oldest = uncovered.entry(dc.clone()).or_insert(*mark);
            *oldest = (*oldest).min(*mark);
        }
        uncovered
    }

    /// Keeps the backups that a restore to the latest time would use.
    fn trim_bases(&mut self) {
        for base in std::mem::take(&mut self.bases) {
            let is_needed = |feed: &Feed| {
                base.supports(feed) && !self.bases.iter().any(|newer| newer.supports(feed))
            };
            if self.bases.is_empty() || self.feeds().any(is_needed) {
                self.bases.push(base);
            }
        }
    }

    fn begin_object(&mut self) {
        self.header.pages.clear();
        self.header.feeds.retain(|feed| feed.end.is_none());
    }

    fn advance(&mut self, now: WallTime) -> WallTime {
        self.clock = now.max(self.clock.after(Duration::from_micros(1)));
        self.clock
    }
}
