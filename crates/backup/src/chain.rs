//! Lists and reads the objects of the change log, and relates backups to them.
//!
//! Two followers may continue the same object, so a chain is a tree. Each path through it is a valid history.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::time::WallTime;

use crate::error::{Error, ErrorKind};
use crate::format::changes::{Changes, Feed, Link, VERSION};
use crate::format::{Manifest, Point};
use crate::mutants::{Mutant, seeded_bug};
use crate::repository::{Folder, Repository};
use crate::timestamp::format_time;
use crate::whole::FIRST_POINT_WAIT;

/// Objects that are read at once. Most are small, so the store's latency sets the rate.
pub(crate) const READS_IN_FLIGHT: usize = 8;

/// The objects of one chain by time, with their stored sizes.
#[derive(Default)]
pub(crate) struct Chain(pub(crate) BTreeMap<WallTime, (Link, u64)>);

/// A backup to which changes can be applied.
#[derive(Clone, Debug)]
pub(crate) struct Base {
    pub(crate) id: String,
    /// The time of its anchor. It needs the objects after that one.
    pub(crate) anchor: WallTime,
    pub(crate) finished: WallTime,
    keyspaces: BTreeMap<KeyspaceId, Option<Point>>,
    /// The keyspaces for which it has found no whole point.
    torn: BTreeSet<KeyspaceId>,
}

impl Repository {
    /// All chains by ID.
    pub(crate) async fn chains(&self) -> Result<BTreeMap<String, Chain>, Error> {
        let mut chains = BTreeMap::<String, Chain>::new();
        for (id, listed) in self.list(Folder::Changes).await? {
            if let Some(link) = Link::parse(&id) {
                let chain = chains.entry(link.chain.clone()).or_default();
                chain.0.insert(link.time, (link, listed.bytes));
            }
        }
        Ok(chains)
    }

    pub(crate) async fn read_changes(&self, link: &Link) -> Result<Changes, Error> {
        let name = link.name();
        let content =
            self.read(&name).await.and_then(|content| content.ok_or_else(|| Error::missing(&name)));
        let content = content.map_err(|error| link.explain(error))?;
        if let Some(version) = content.first().filter(|version| **version > VERSION) {
            let cause = format!(
                "object {name} has change log format {version}, which this release cannot read"
            );
            return Err(Error::invalid(cause, "upgrade atoll"));
        }
        Changes::decode(content).ok_or_else(|| link.malformed())
    }
}

impl Link {
    pub(crate) fn name(&self) -> String {
        Folder::Changes.name(&self.id())
    }

    pub(crate) fn malformed(&self) -> Error {
        self.explain(Error::damaged(&self.name(), "is damaged: its content is malformed"))
    }

    fn explain(&self, mut error: Error) -> Error {
        if error.kind == ErrorKind::Damaged {
            error.fixes = vec![format!(
                "restore to {} or earlier, or to a time after the next backup",
                format_time(self.previous)
            )];
        }
        error
    }
}

impl Chain {
    pub(crate) fn links(&self) -> impl Iterator<Item = &Link> {
        self.0.values().map(|(link, _)| link)
    }

    /// The objects without a successor.
    pub(crate) fn heads(&self) -> Vec<&Link> {
        let continued = BTreeSet::from_iter(self.links().map(|link| link.previous));
        self.links().filter(|link| !continued.contains(&link.time)).collect()
    }

    /// The unbroken sequence of objects that ends with `head`.
    pub(crate) fn path_to(&self, head: &Link) -> Vec<Link> {
        let previous = |link: &Link| self.0.get(&link.previous).map(|(link, _)| link.clone());
        let mut path: Vec<_> = std::iter::successors(Some(head.clone()), previous).collect();
        path.reverse();
        path
    }

    /// The backup as a base, if its anchor is in this chain.
    pub(crate) fn base(&self, manifest: &Manifest) -> Option<Base> {
        let anchor = manifest.anchor.as_ref()?;
        self.0.get(&anchor.time).filter(|(link, _)| link.chain == anchor.chain)?;
        Base::of(manifest)
    }
}

impl Base {
    pub(crate) fn of(manifest: &Manifest) -> Option<Self> {
        let anchor = manifest.anchor.as_ref()?.time;
        let torn = manifest.keyspaces.iter().filter(|own| own.is_torn);
        Some(Self {
            id: manifest.id.clone(),
            anchor,
            finished: manifest.finished.max(anchor),
            keyspaces: manifest
                .keyspaces
                .iter()
                .map(|own| (own.definition.id, own.point.clone()))
                .collect(),
            torn: torn.map(|own| own.definition.id).collect(),
        })
    }

    /// Whether the copy of `feed` that starts from this backup was begun without looking for whole points.
    pub(crate) fn precedes_points(&self, feed: &Feed) -> bool {
        if self.predates(feed) {
            // Otherwise it would have waited for its first point.
            return feed.ready.is_some_and(|ready| ready <= feed.id.after(FIRST_POINT_WAIT));
        }
        self.point(feed.keyspace).is_none() && !self.torn.contains(&feed.keyspace)
    }

    /// The whole point at which it has `keyspace`.
    pub(crate) fn point(&self, keyspace: KeyspaceId) -> Option<&Point> {
        self.keyspaces.get(&keyspace)?.as_ref()
    }

    /// Whether this backup and the later pages of `feed` together have all keys.
    pub(crate) fn supports(&self, feed: &Feed) -> bool {
        let was_followed = feed.from_start
            || feed.ready.is_some_and(|ready| ready < self.anchor)
            || seeded_bug(Mutant::GapIgnored);
        self.predates(feed) || (was_followed && self.keyspaces.contains_key(&feed.keyspace))
    }

    /// Whether the later pages of `feed` have all keys by themselves.
    pub(crate) fn predates(&self, feed: &Feed) -> bool {
        feed.from_start && self.anchor < feed.id
    }
}
