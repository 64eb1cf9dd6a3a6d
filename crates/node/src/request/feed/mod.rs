//! Coordinates the pages of change feeds; `protocol::feed` describes the algorithm.
//!
//! ```text
//! wait.rs: until a node has a change ─▶ listing.rs: changed keys ─▶ resolve.rs: their records ─▶ the next cursor
//! ```
//!
//! Invariants
//! - A page uses one topology. A node with a later one does not answer, and the page is then planned again.
//! - A failed page leaves the cursor unchanged.

mod wait;
mod resolve;
mod parts;
mod reconcile;
mod listing;
mod serve;
mod plan;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::feed::peer::Selection;
use atoll_protocol::feed::{Clock, Cursor, CursorError, Mark, Stamp, merge};
use atoll_protocol::ids::{DcIndex, ReaderId};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::time::MonoTime;
use atoll_protocol::transaction::transaction_of;
use atoll_protocol::wire::Failure;
use bytes::Bytes;

use super::changes::KeyChanges;
use super::coordinator::{Coordinator, Lagging, Revealing};
use super::place;
use crate::deps::Deps;
use crate::healing::data_dir::Directory;
use crate::store::replica::StoredKey;
use crate::telemetry::counters::Counter;

use listing::Lists;
use plan::Plan;
pub(super) use plan::QuorumChecks;
pub(super) use serve::AskReplica;

/// Serves change feeds, as a coordinator and as a replica.
pub(crate) struct Feeds<'a> {
    pub(crate) deps: &'a Deps,
    pub(crate) coordinator: &'a Coordinator,
    pub(crate) changes: &'a KeyChanges,
    pub(crate) directory: &'a Directory,
    /// The random boot ID of this process.
    pub(crate) boot: u64,
    /// The minimum delay between all owners storing a deletion and its purge on this node.
    pub(crate) purge_after: Duration,
}

/// A validated feed request.
pub(crate) struct Feed {
    pub(crate) keyspace: Arc<Keyspace>,
    pub(crate) selection: Selection,
    pub(crate) level: Level,
    pub(crate) local: DcIndex,
    /// The maximum number of keys in a page. With 0, the page returns none and moves the cursor past all existing keys.
    pub(crate) states_max: u32,
    /// The backup program that also gets the parts of transactions.
    pub(crate) reader: Option<ReaderId>,
    pub(crate) deadline: MonoTime,
    pub(crate) checks: Arc<QuorumChecks>,
}

/// A changed key and the record to deliver for it, which a quorum of replicas has stored.
pub(crate) struct Changed {
    pub(crate) stored: StoredKey,
    pub(crate) record: Record,
    pub(crate) digest: u64,
}

/// One page of a feed.
pub(crate) struct Page {
    /// For a reader, it includes the hidden keys that have parts.
    pub(crate) changed: Vec<Changed>,
    pub(crate) cursor: Cursor,
    pub(crate) mark: Option<Mark>,
    pub(crate) examined: u64,
}

impl Feeds<'_> {
    /// The page after `cursor`.
    pub(crate) async fn page(&self, feed: &Feed, cursor: &Cursor) -> Result<Page, Failure> {
        let _slot = self.coordinator.enter()?;
        let Deps { env, cluster, .. } = self.deps;
        loop {
            // Cap the deadline at the purge delay, as for a get, so that a deletion made during the page cannot be purged yet.
            let deadline = feed.deadline.min(env.mono().after(self.purge_after));
            let plan = Plan::new(feed, cluster.view(), deadline)?;
            let basis = self.coordinator.plan_basis(&plan.view, plan.nodes.iter().copied());
            let failure = match self.planned_page(&plan, cursor).await {
                Err(failure) if failure.is_retryable() => failure,
                result => return result,
            };
            self.coordinator.wait_to_replan(&basis, failure, feed.deadline).await?;
        }
    }

    async fn planned_page(&self, plan: &Plan<'_>, before: &Cursor) -> Result<Page, Failure> {
        let mut cursor = before.clone();
        let env = &self.deps.env;
        let wall = env.wall();
        let began = env.mono();
        let replacements = self.coordinator.operations().replacements();
        let mut selection = plan.feed.selection.clone();
        selection.range.start =
            selection.range.start.max(cursor.place().cloned().unwrap_or_default());
        let lists = self.list_everywhere(plan, &selection, &cursor).await?;
        let clocks = self.clocks(&lists);
        let retention = lists.values().map(|list| list.purge_after.max(list.keep_deletions)).min();
        let stamp = Stamp::new(
            wall,
            plan.epoch(),
            retention.unwrap_or_default(),
            &clocks,
            env.mono().since(began),
        );

        let (candidates, end) = merge(&lists, plan.feed.states_max as usize);
        let reached = candidates.last().map_or(&selection.range.start, |last| &last.key).clone();
        let resolved = self.resolve(plan, &lists, candidates).await?;
        self.clear_holders(plan, &resolved.changed).await?;
        let replaced = self.coordinator.operations().replaced_since(replacements);
        if replaced.iter().any(|node| lists.contains_key(node)) {
            return Err(self.coordinator.not_serving("a replica lost its data during the request"));
        }
        self.check_expiry(plan, &cursor, &lists, &stamp, began)
            .inspect_err(|_| self.deps.counters.increment(Counter::FeedCursorsExpired))?;

        let is_complete = |node| lists.contains_key(&node) && !resolved.missed.contains_key(&node);
        cursor.retain_nodes(|node| plan.view.topology.has(node));
        let covered = plan.covered(&is_complete);
        cursor.note_page(&lists, &covered, stamp);
        resolved.missed.iter().for_each(|(node, sequence)| cursor.hold(*node, *sequence));
        let next = resolved.next.or_else(|| {
            let next = place::in_keyspace(end?.to_vec(), selection.keyspace, &selection.range.end)?;
            Some(Bytes::from(place::for_client(next, &reached, self.deps.replica.partitions())))
        });
        let mark = cursor.advance(next).zip(cursor.stamp()).map(|(covered, stamp)| {
            Mark::new(
                stamp.wall,
                covered.iter().filter_map(|dc| plan.view.dc_name(*dc).cloned()).collect(),
            )
        });
        cursor.note_latest(before, &lists, plan.view.topology.cluster_version());
        let examined = lists.values().map(|list| list.examined).max().unwrap_or(0);
        Ok(Page { changed: resolved.changed, cursor, mark, examined })
    }

    /// Waits until no holder of local reads can return an older state of a `changed` key.
    async fn clear_holders(&self, plan: &Plan<'_>, changed: &[Changed]) -> Result<(), Failure> {
        let (view, keyspace) = (plan.view.clone(), plan.feed.keyspace.clone());
        let visible = changed.iter().filter(|it| transaction_of(&it.stored.user_key()).is_none());
        let states = visible.map(|changed| (changed.stored.as_bytes(), changed.digest));
        let lagging = Lagging::of_page(&view, &keyspace, plan.feed.level, states);
        let request =
            Revealing { view, keyspace, began: self.deps.env.mono(), deadline: plan.deadline };
        match self.coordinator.clear_page(request, plan.feed.level, lagging)? {
            Some(clearing) => clearing.await,
            None => Ok(()),
        }
    }

    fn own_clock(&self) -> Clock {
        Clock::new(self.boot, self.deps.env.mono().as_nanos())
    }

    fn clocks(&self, lists: &Lists) -> Vec<Clock> {
        let listed = lists.values().map(|list| Clock::new(list.position.progress.boot, list.clock));
        std::iter::once(self.own_clock())
            .chain(listed.filter(|clock| clock.boot != self.boot))
            .collect()
    }

    /// Fails if the cursor is so old that a deletion may have been purged before the consumer saw it. Called at the end of a
    /// page; `began` and `now` both describe the start of that page.
    fn check_expiry(
        &self,
        plan: &Plan<'_>,
        cursor: &Cursor,
        lists: &Lists,
        now: &Stamp,
        began: MonoTime,
    ) -> Result<(), CursorError> {
        let Some(stamp) = cursor.stamp() else { return Ok(()) };
        let age = match stamp.monotonic_age(&self.clocks(lists)) {
            Some(age) => age + self.deps.env.mono().since(began),
            None if self.knows_a_directory(cursor) => stamp.wall_age(self.deps.env.wall()),
            None => return Err(CursorError::OtherCluster),
        };
        let purge_after = lists.values().map(|list| list.purge_after).min().unwrap_or_default();
        let lowered = plan.view.topology.keep_deletions_lowered(plan.feed.keyspace.id, stamp.epoch);
        let lowest = lowered.map_or(Duration::MAX, |lowered| lowered.max(purge_after));
        cursor.check_age(age, lowest.min(now.retention))
    }

    fn knows_a_directory(&self, cursor: &Cursor) -> bool {
        let known = self.directory.directories();
        cursor.all_positions().any(|position| {
            known.iter().any(|(_, directory)| directory.id == position.progress.directory)
        })
    }
}
