//! Asks all live nodes for their changed keys.
//!
//! If a node does not answer, its position in the cursor does not advance, and it must list more keys in the next pass. A page
//! therefore waits briefly for all healthy nodes, even after a quorum has answered.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::feed::peer::{Answer, List, Query, Selection};
use atoll_protocol::feed::{Continuity, Cursor, CursorError};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::quorum::Shortfall;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Failure;
use futures_util::StreamExt;
use futures_util::future::{OptionFuture, join};
use futures_util::stream::FuturesUnordered;

use super::Feeds;
use super::plan::Plan;
use crate::cluster::state::Impairment;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::Coordinator;
use crate::telemetry::counters::Counter;

/// The time for a node's disk reads, on top of the round trip, before a page continues without it.
const DISK_ALLOWANCE: Duration = Duration::from_millis(500);

/// The lists of the nodes that answered.
pub(super) type Lists = BTreeMap<NodeIndex, List>;

impl Feeds<'_> {
    /// Collects the changed keys from enough nodes to meet the consistency level in every partition of the feed. Fails if the
    /// nodes may have lost writes that `cursor` has already passed.
    pub(super) async fn list_everywhere(
        &self,
        plan: &Plan<'_>,
        selection: &Selection,
        cursor: &Cursor,
    ) -> Result<Lists, Failure> {
        let env = &self.deps.env;
        let live = plan.nodes.iter().copied().filter(|node| self.deps.lives(*node));
        let mut awaited: BTreeSet<NodeIndex> =
            live.clone().filter(|node| self.is_healthy(*node)).collect();
        let mut pending = FuturesUnordered::from_iter(
            live.map(|node| async move { (node, self.list(node, plan, selection, cursor).await) }),
        );
        let patience = self.patience(plan);
        let mut lists = Lists::new();
        let mut setbacks = VecMap::new();
        loop {
            let until = if awaited.is_empty() { plan.deadline } else { patience };
            match env.until(until, pending.next()).await.flatten() {
                Some((node, answer)) => {
                    awaited.remove(&node);
                    if let Some((list, continuity)) = answer {
                        lists.insert(node, list);
                        setbacks.extend(
                            (continuity != Continuity::Intact).then_some((node, continuity)),
                        );
                    }
                }
                None => awaited.clear(),
            }
            if !awaited.is_empty() {
                continue;
            }

            let short = plan.shortfall(&|node| lists.contains_key(&node));
            let Some(Shortfall { dc, needed, have }) =
                short.filter(|_| lists.is_empty() || !seeded_bug(Mutant::PassWithoutQuorum))
            else {
                return self.check_history(plan, &setbacks).map(|()| lists);
            };
            let level = plan.feed.level;
            let dc = dc.and_then(|dc| plan.view.dc_name(dc).cloned());
            if env.mono() >= plan.deadline {
                return Err(Failure::Deadline { level, dc, needed, answered: have });
            }
            if pending.is_empty() {
                return Err(Failure::Unavailable { level, dc, needed, alive: have });
            }
        }
    }

    /// The time until which a page waits for nodes whose answers are not needed to meet the consistency level.
    pub(super) fn patience(&self, plan: &Plan<'_>) -> MonoTime {
        let now = self.deps.env.mono();
        let patience = Coordinator::patience_with(self.round_trip(plan)) + DISK_ALLOWANCE;
        now.after(patience.min(plan.deadline.since(now) / 3))
    }

    /// The round-trip time to the farthest node.
    pub(super) fn round_trip(&self, plan: &Plan<'_>) -> Option<Duration> {
        plan.nodes.iter().filter_map(|node| self.deps.peers.rtt(*node)).max()
    }

    /// Asks `node` for its changed keys. If it has restarted since the cursor last saw it, also asks whether it has lost writes.
    async fn list(
        &self,
        node: NodeIndex,
        plan: &Plan<'_>,
        selection: &Selection,
        cursor: &Cursor,
    ) -> Option<(List, Continuity)> {
        let ask = |query| self.ask(node, query, plan.epoch(), plan.deadline);
        let query = Query::List {
            selection: selection.clone(),
            since: cursor.position(node),
            keys_max: plan.feed.states_max,
        };
        let seen = cursor.latest(node);
        let check = |boot: u64| async move {
            let Some(seen) = seen.filter(|seen| seen.progress.boot != boot) else {
                return Some(Continuity::Intact);
            };
            match ask(Query::Continuity(seen)).await? {
                Answer::Continuity(continuity) => Some(continuity),
                _ => None,
            }
        };
        // If the node is known to have restarted, ask about lost writes concurrently with the listing: the page waits only one
        // round trip for slow nodes.
        let peers = &self.deps.peers;
        let expected = if node == self.deps.cluster.own() { None } else { peers.boot(node) };
        let (listed, checked) = join(ask(query), OptionFuture::from(expected.map(check))).await;
        let Answer::List(list) = listed? else { return None };
        let boot = list.position.progress.boot;
        let continuity = match checked.filter(|_| expected == Some(boot)) {
            Some(continuity) => continuity?,
            None => check(boot).await?,
        };
        Some((list, continuity))
    }

    /// Rejects the cursor if a change that was already delivered may be lost. That is the case if a node was rolled back, or if
    /// the nodes that may have lost writes (`setbacks`) form a quorum in some partition.
    fn check_history(
        &self,
        plan: &Plan<'_>,
        setbacks: &VecMap<NodeIndex, Continuity>,
    ) -> Result<(), Failure> {
        if setbacks.values().any(|continuity| *continuity == Continuity::RolledBack)
            || !setbacks.is_empty() && plan.is_quorum_anywhere(&|node| setbacks.contains_key(&node))
        {
            self.deps.counters.increment(Counter::FeedCursorsExpired);
            return Err(CursorError::RolledBack.into());
        }
        Ok(())
    }

    fn is_healthy(&self, node: NodeIndex) -> bool {
        if node == self.deps.cluster.own() {
            !self.deps.cluster.health.has(Impairment::DiskStalled)
        } else {
            !self.deps.peers.is_avoided(node, self.deps.env.mono())
        }
    }
}
