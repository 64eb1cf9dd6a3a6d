//! The state of a follower: the object that it is filling, and the last one that it has stored. It performs no I/O.
//!
//! Invariant: a cursor is stored in the same object as the pages before it, or in a later one.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use bytes::Bytes;

use crate::chain::Base;
use crate::clock::CLOCK_STEP_MAX;
use crate::format::Manifest;
use crate::format::changes::{
    Changes, End, Feed, FormerName, Header, Link, Overlap, Page, Pass, Quiet, Uncovered,
};
use crate::mutants::{Mutant, seeded_bug};
use crate::timeline::Branch;

impl Quiet {
    /// Ends the pass in progress at `time`.
    fn end_pass(&mut self, time: WallTime) {
        let previous = std::mem::replace(&mut self.last, self.is_open.then_some(time));
        if self.is_open || seeded_bug(Mutant::WholeAfterOneQuietPass) {
            self.whole = previous.or(self.whole);
        }
    }
}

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
}

/// A page of a feed, with its entries encoded.
#[expect(clippy::struct_excessive_bools, reason = "independent facts about a page")]
pub(super) struct Received {
    /// When it was requested.
    pub(super) asked: WallTime,
    pub(super) entries: Vec<u8>,
    pub(super) cursor: Bytes,
    pub(super) ends_pass: bool,
    /// Whether it is known to have met no transaction.
    pub(super) is_quiet: bool,
    /// The datacenters whose `LOCAL_QUORUM` writes that pass may lack.
    pub(super) uncovered: Vec<Name>,
    pub(super) version_max: Option<u64>,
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
        };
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
                None => feed.end = Some(End::Dropped(time)),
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
                quiet: Quiet::default(),
            });
        }
        self.header.catalog = Manifest { finished: self.advance(now), ..catalog };
    }

    /// The feeds that have not ended.
    pub(super) fn feeds(&self) -> impl Iterator<Item = &Feed> {
        self.header.feeds.iter().filter(|feed| feed.end.is_none())
    }

    pub(super) fn feed(&mut self, id: WallTime) -> Option<&mut Feed> {
        self.header.feeds.iter_mut().find(|feed| feed.id == id && feed.end.is_none())
    }

    pub(super) fn add_page(&mut self, id: WallTime, page: Received, now: WallTime) {
        let time = self.advance(now);
        let Some(feed) = self.feed(id) else { return };
        feed.cursor = Some(page.cursor);
        feed.version_max = feed.version_max.max(page.version_max);
        feed.quiet.is_open = page.is_quiet && (feed.open_pass.is_none() || feed.quiet.is_open);
        feed.open_pass.get_or_insert(page.asked);
        let mark = feed.open_pass.take_if(|_| page.ends_pass);
        let mut uncovered = Uncovered::new();
        for dc in page.uncovered {
            let covered =
                feed.last_pass.as_ref().map(|last| *last.uncovered.get(&dc).unwrap_or(&last.mark));
            uncovered.insert(dc, covered.unwrap_or_default());
        }
        if let Some(mark) = mark {
            feed.ready.get_or_insert(time);
            feed.quiet.end_pass(time);
            feed.last_pass = Some(Pass { mark, ended: time, uncovered: uncovered.clone() });
        }
        let (bytes, whole) = (page.entries.len(), feed.quiet.whole);
        self.header.pages.push(Page { feed: id, time, mark, uncovered, bytes, whole });
        self.body.extend(page.entries);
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
            self.bases.iter().find(|base| base.finished <= link.time && base.supports(feed))?;
            Some(oldest.min(feed.last_pass.as_ref()?.mark))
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
