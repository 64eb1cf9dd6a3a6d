//! Waits for a change on any node before a feed starts its next pass over the keys. The wait holds no coordinator slot, and
//! affects only latency.

use std::time::Duration;

use atoll_protocol::feed::Cursor;
use atoll_protocol::feed::peer::Query;
use atoll_protocol::time::MonoTime;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::plan::Plan;
use super::{Feed, Feeds};
use crate::runtime::join::join_all;

/// The polling interval for a live node that cannot be waited on: it has failed, or has a write that the last pass could not cover.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A wait for changes ends once the cursor's age reaches its retention period divided by this number.
const LIFETIME_DIVISOR: u32 = 4;

impl Feeds<'_> {
    /// Waits until the next pass may return a change, but not beyond `until`.
    pub(crate) async fn wait(&self, feed: &Feed, cursor: &mut Cursor, until: MonoTime) {
        let env = &self.deps.env;
        let now = env.mono();
        let Some(stamp) = cursor.stamp().filter(|_| cursor.place().is_none()) else { return };
        let age =
            stamp.monotonic_age(&[self.own_clock()]).unwrap_or_else(|| stamp.wall_age(env.wall()));
        let until = until.min(now.after((stamp.retention / LIFETIME_DIVISOR).saturating_sub(age)));
        let plan = Plan::new(feed, self.deps.cluster.view(), until);
        let Some(plan) = plan.ok().filter(|_| until > now) else { return };
        let id = env.random_u64();
        let replaces = std::mem::replace(&mut cursor.wait, id);
        let cursor = &*cursor;
        let epoch = plan.epoch();
        let live = plan.nodes.iter().copied().filter(|node| self.deps.lives(*node));
        let mut waits = FuturesUnordered::from_iter(live.map(|node| async move {
            let query = Query::Wait {
                selection: feed.selection.clone(),
                since: cursor.position(node),
                id,
                replaces,
            };
            if !cursor.is_current(node) || self.ask(node, query, epoch, until).await.is_none() {
                env.sleep_until(now.after(POLL_INTERVAL)).await;
            }
        }));
        tokio::select! {
            biased;
            _ = env.until(until, waits.next()) => {}
            // Stop waiting when the topology changes: the keys may have moved, or the client's grant may have been revoked.
            _ = self.deps.cluster.later_epoch(epoch) => {}
        }
    }

    /// Ends the abandoned wait `id` on the other nodes. A node that misses the message keeps the wait until its deadline.
    pub(crate) async fn end_wait(&self, feed: &Feed, id: u64) {
        let Ok(plan) = Plan::new(feed, self.deps.cluster.view(), feed.deadline) else { return };
        let deadline = self.patience(&plan);
        let nodes = plan.nodes.iter().copied();
        let nodes = nodes.filter(|node| self.deps.lives(*node));
        join_all(nodes.map(|node| self.ask(node, Query::EndWait(id), plan.epoch(), deadline)))
            .await;
    }
}
