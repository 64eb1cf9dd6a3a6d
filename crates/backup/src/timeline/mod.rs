//! Finds the times to which each keyspace can be restored.
//!
//! A window opens when a backup that supports a feed has finished, and closes with that feed. Only the heads of the chains and the
//! objects in which a feed ends are read. `list` and `restore` use the same windows.

mod choose;
mod newest;
mod successor;
mod former_marks;
mod whole;
mod latest;
mod at;
mod point;
mod branch;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;

use crate::chain::Chain;
use crate::error::{Error, ErrorKind};
use crate::format::changes::{Header, Link};
use crate::history::History;
use crate::host::Event;
use crate::repository::Repository;
pub(crate) use branch::Branch;
use branch::Span;
pub use point::{KeyspacePoint, RestorePoint};
pub use whole::Tear;

/// A period in which a keyspace can be restored to any time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Window {
    /// The name of the cluster.
    pub cluster: Name,
    /// The name of the keyspace.
    pub keyspace: Name,
    /// The earliest time.
    pub from: WallTime,
    /// The latest time.
    pub to: WallTime,
    /// A restore to the latest time has the writes that were acknowledged before this one.
    pub mark: WallTime,
}

/// The change log of a repository, and its backups.
#[derive(Default)]
pub(crate) struct Timeline {
    history: History,
    /// The one that was written last comes first.
    pub(crate) branches: Vec<Branch>,
    /// The objects that were found unreadable.
    damaged: Vec<Link>,
}

impl Repository {
    /// The periods that can be restored, ordered by cluster, keyspace and time.
    ///
    /// # Errors
    /// The store fails, or the key is wrong.
    pub async fn windows(&self) -> Result<Vec<Window>, Error> {
        Ok(Timeline::read(self).await?.windows())
    }
}

impl Timeline {
    pub(crate) async fn read(repository: &Repository) -> Result<Self, Error> {
        let chains = repository.chains().await?;
        if chains.is_empty() {
            return Ok(Self::default());
        }
        let history = History::read(repository, |_| true).await?;
        let marked = repository.damaged().await?;
        let mut branches = Vec::new();
        let mut damaged = Vec::new();
        for mut chain in chains.into_values() {
            let headers = read_headers(repository, &mut chain, &marked, &mut damaged).await?;
            for head in chain.heads() {
                branches.extend(Branch::new(&chain, head, &headers, &history));
            }
        }
        let overlaps: Vec<_> =
            branches.iter().flat_map(|branch| branch.header.follows.clone()).collect();
        let now = repository.host.wall();
        branches.iter_mut().for_each(|branch| branch.note_successors(&overlaps, now));
        branches.sort_by_key(|branch| Reverse(branch.rank(branch.head.time)));
        Ok(Self { history, branches, damaged })
    }

    fn spans(&self) -> Vec<Span<'_>> {
        self.branches.iter().flat_map(Branch::spans).collect()
    }

    fn windows(&self) -> Vec<Window> {
        let mut windows: Vec<_> = self.spans().iter().filter_map(Window::of).collect();
        windows.sort();
        windows.dedup_by(|next, kept| {
            let overlaps = next.cluster == kept.cluster
                && next.keyspace == kept.keyspace
                && next.from <= kept.to;
            if overlaps && next.to > kept.to {
                kept.to = next.to;
                kept.mark = next.mark;
            }
            overlaps
        });
        windows
    }
}

/// Reads the headers with the last state of a feed, and those that `verify` has `marked`. Unreadable objects move from `chain` to
/// `damaged`, which makes their predecessors heads.
async fn read_headers(
    repository: &Repository,
    chain: &mut Chain,
    marked: &BTreeSet<String>,
    damaged: &mut Vec<Link>,
) -> Result<BTreeMap<WallTime, Header>, Error> {
    let mut headers = BTreeMap::new();
    let is_notable = |link: &Link| link.ends_feed || marked.contains(&link.name());
    loop {
        let mut unread: Vec<_> = chain.heads().into_iter().cloned().collect();
        unread.retain(|link| !is_notable(link));
        unread.extend(chain.links().filter(|link| is_notable(link)).cloned());
        unread.retain(|link| !headers.contains_key(&link.time));
        if unread.is_empty() {
            return Ok(headers);
        }
        for link in unread {
            match repository.read_changes(&link).await {
                Ok(changes) => _ = headers.insert(link.time, changes.header),
                Err(error) if error.kind == ErrorKind::Damaged => {
                    repository
                        .host
                        .report(Event::Notice(&format!("{error}; its changes cannot be restored")));
                    chain.0.remove(&link.time);
                    damaged.push(link);
                }
                Err(error) => return Err(error),
            }
        }
    }
}

impl Window {
    fn of(span: &Span<'_>) -> Option<Self> {
        let (from, to) = span.period()?.into_inner();
        let cluster = span.branch.header.catalog.cluster.clone();
        Some(Self {
            cluster,
            keyspace: span.name.clone(),
            from,
            to,
            mark: span.feed.restorable_mark(span.last_pass?),
        })
    }
}
