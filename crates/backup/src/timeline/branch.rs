//! An unbroken sequence of objects: what it has of each keyspace, and its order among the others.
//!
//! Times order the objects of different branches, except where a follower has recorded an [`Overlap`].

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;

use crate::chain::{Base, Chain};
use crate::clock::CLOCK_TOLERANCE;
use crate::format::Manifest;
use crate::format::changes::{End, Feed, Header, Link, Overlap, Pass};
use crate::history::History;

pub(crate) struct Branch {
    /// Oldest first.
    pub(super) links: Vec<Link>,
    pub(crate) head: Link,
    /// The header of `head`.
    pub(crate) header: Header,
    /// The last state of each feed.
    pub(super) feeds: Vec<Feed>,
    /// Newest first.
    pub(crate) bases: Vec<Base>,
    /// What later followers have recorded about this branch.
    pub(super) overlaps: Vec<Overlap>,
    /// Earlier releases recorded no order, so their times beyond this one rank lowest.
    plausible_until: Option<WallTime>,
}

/// Greater for what was recorded later.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    not_after: WallTime,
    successors: Reverse<usize>,
    pub(super) time: WallTime,
}

/// The part of a feed in which its keyspace had one name.
#[derive(Clone, Copy)]
pub(super) struct Span<'a> {
    pub(super) branch: &'a Branch,
    pub(super) feed: &'a Feed,
    pub(super) name: &'a Name,
    pub(super) from: WallTime,
    pub(super) to: WallTime,
    pub(super) last_pass: Option<&'a Pass>,
}

impl Branch {
    pub(super) fn new(
        chain: &Chain,
        head: &Link,
        headers: &BTreeMap<WallTime, Header>,
        history: &History,
    ) -> Option<Self> {
        let links = chain.path_to(head);
        let mut feeds = BTreeMap::new();
        for header in links.iter().filter_map(|link| headers.get(&link.time)) {
            feeds.extend(header.feeds.iter().map(|feed| (feed.id, feed)));
        }
        let mut bases: Vec<_> =
            history.backups.iter().filter_map(|backup| chain.base(&backup.manifest)).collect();
        bases.retain(|base| links.binary_search_by_key(&base.anchor, |link| link.time).is_ok());
        Some(Self {
            links,
            head: head.clone(),
            header: headers.get(&head.time)?.clone(),
            feeds: feeds.into_values().cloned().collect(),
            bases,
            overlaps: Vec::new(),
            plausible_until: None,
        })
    }

    /// Keeps those of all `overlaps` that are about this branch.
    pub(super) fn note_successors(&mut self, overlaps: &[Overlap], now: WallTime) {
        for overlap in overlaps.iter().filter(|overlap| overlap.chain == self.head.chain) {
            if !self.header.follows.contains(overlap) && !self.overlaps.contains(overlap) {
                self.overlaps.push(overlap.clone());
            }
        }
        if self.header.catalog.clock_offset().is_none() {
            self.plausible_until = Some(now.after(CLOCK_TOLERANCE));
        }
    }

    pub(super) fn overlaps_at(&self, time: WallTime) -> impl Iterator<Item = &Overlap> {
        self.overlaps.iter().filter(move |overlap| (overlap.from..=overlap.to).contains(&time))
    }

    pub(super) fn rank(&self, time: WallTime) -> Rank {
        let not_after = match self.plausible_until {
            Some(limit) if time > limit => WallTime::default(),
            _ => self.overlaps_at(time).map(|overlap| overlap.from).min().unwrap_or(time),
        };
        Rank { not_after, successors: Reverse(self.overlaps_at(time).count()), time }
    }

    /// Whether `time`, by the follower's clock, is before the start of `backup`.
    pub(super) fn precedes(&self, time: WallTime, backup: &Manifest) -> bool {
        self.header.catalog.on_cluster_clock(time) < backup.on_cluster_clock(backup.started)
    }

    pub(super) fn has_all_keyspaces(&self) -> bool {
        self.header.catalog.requested().is_empty()
    }

    pub(super) fn contains(&self, link: &Link) -> bool {
        link.chain == self.head.chain
            && self.links.binary_search_by_key(&link.time, |own| own.time).is_ok()
    }

    pub(super) fn spans(&self) -> Vec<Span<'_>> {
        let mut spans = Vec::new();
        for feed in &self.feeds {
            let last_pass = feed.last_pass.as_ref();
            let to = match feed.end {
                None => self.head.time,
                Some(End::Dropped(time)) => time,
                Some(End::Gap) => last_pass.map_or(feed.id, |pass| pass.ended),
            };
            let mut rest =
                Span { branch: self, feed, name: &feed.name, from: feed.id, to, last_pass };
            for former in &feed.former_names {
                let last_pass = former.last_pass.as_ref();
                spans.push(Span {
                    name: &former.name,
                    to: to.min(former.until),
                    last_pass,
                    ..rest
                });
                rest.from = former.until.after(Duration::from_micros(1));
            }
            spans.push(rest);
        }
        spans
    }
}

impl Span<'_> {
    /// The times to which it can restore its keyspace.
    pub(super) fn period(&self) -> Option<RangeInclusive<WallTime>> {
        let bases = self.branch.bases.iter().filter(|base| base.supports(self.feed));
        let from = bases.map(|base| base.finished).min()?.max(self.feed.ready?).max(self.from);
        (from <= self.to).then_some(from..=self.to)
    }

    pub(super) fn restores(&self, time: WallTime) -> bool {
        self.period().is_some_and(|period| period.contains(&time))
    }

    /// The mark of its last whole point, if restores stop there, or else [its own](Self::mark).
    pub(super) fn restorable_mark(&self) -> WallTime {
        self.last_pass.map_or(self.from, |pass| self.feed.restorable_mark(pass))
    }

    /// The mark of its last complete pass, or else its start.
    pub(super) fn mark(&self) -> WallTime {
        self.last_pass.map_or(self.from, |pass| pass.mark)
    }

    /// The rank of its last complete pass, or else of its start.
    pub(super) fn progress(&self) -> Rank {
        self.branch.rank(self.last_pass.map_or(self.from, |pass| pass.ended.max(self.from)))
    }

    /// An upper bound for the rank of its last page.
    pub(super) fn extent(&self) -> Rank {
        match self.feed.open_pass {
            Some(_) => self.branch.rank(self.to).max(self.progress()),
            None => self.progress(),
        }
    }
}
