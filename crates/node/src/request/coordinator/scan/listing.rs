//! Asks as many replicas of a partition for their keys as the level of a scan needs.
//!
//! 1. The nearest one lists keys with records, the others with digests.
//! 2. If a replica fails or is overdue, others are asked in addition, in other racks and datacenters if possible. After a third of the
//!    time to the deadline all are asked that help the level. Replacements list with records, so that any set of answers that meets
//!    the level has one such list.
//! 3. If the partition has moved, it is replanned once this node has the new topology.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use atoll_protocol::get::{enough, nearness_to_overdue};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::put::{Liveness, Replica as ReplicaSlot};
use atoll_protocol::quorum::{QuorumSpec, Shortfall, Tally};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Failure, PeerReply, PeerRequest, RangeReply, RangeRequest, Told};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::{PageBudget, Scan};
use crate::cluster::net::CallError;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::failure::unavailable;
use crate::request::coordinator::replan::TOPOLOGY_WAIT_MAX;
use crate::request::coordinator::{Coordinator, Target, quorum_spec};

/// The delay before replanning a partition that could not be listed, long enough to learn of a move.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// The extra time for a listing compared with a get: a replica may yield to other requests for up to 200 ms.
const LIST_ALLOWANCE: Duration = Duration::from_millis(200);

/// One replica's listing, and the records that came with its entries.
pub(super) type ReplicaList = (RangeReply, Vec<Bytes>);

/// The replicas of one partition, and the state of the requests to them.
struct Listers {
    spec: QuorumSpec,
    /// Nearest first.
    replicas: Vec<ReplicaSlot>,
    /// The level of detail requested from each replica.
    asked: BTreeMap<NodeIndex, Told>,
    lists: BTreeMap<NodeIndex, ReplicaList>,
    failed: BTreeSet<NodeIndex>,
    /// Those that had not answered when a timer expired.
    overdue: Vec<ReplicaSlot>,
}

impl Listers {
    /// The failure of a scan whose deadline has passed.
    fn too_late(&self, scan: &Scan) -> Failure {
        let short = self.choose(|node| self.lists.contains_key(&node)).err();
        let (needed, answered) = short.map_or((1, 0), |short| (short.needed, short.have));
        Failure::Deadline { level: scan.level, dc: None, needed, answered }
    }

    /// Enough replicas for the level among those that `counts` accepts. Those that were asked come first.
    fn choose(&self, counts: impl Fn(NodeIndex) -> bool) -> Result<Vec<NodeIndex>, Shortfall> {
        let mut replicas = self.replicas.clone();
        for replica in &mut replicas {
            if self.failed.contains(&replica.node) || !counts(replica.node) {
                replica.liveness = Liveness::Down;
            }
        }
        replicas.sort_by_key(|replica| match self.asked.get(&replica.node) {
            Some(told) => (0, u8::from(*told == Told::Digests)),
            None => (1, nearness_to_overdue(replica, &self.overdue)),
        });
        enough(&self.spec, &replicas)
    }

    /// The replicas that must have been asked by now.
    ///
    /// # Errors
    /// The shortfall, if the level cannot be met even with all overdue replicas.
    fn wanted(&self) -> Result<Vec<NodeIndex>, Shortfall> {
        let is_prompt = |node| self.overdue.iter().all(|replica| replica.node != node);
        self.choose(is_prompt).or_else(|_| self.choose(|_| true).map(|_| self.helpful()))
    }

    /// Every live replica that the level can count.
    fn helpful(&self) -> Vec<NodeIndex> {
        let none = Tally::new(&self.spec);
        let counts =
            |of: &&ReplicaSlot| of.liveness == Liveness::Alive && self.spec.wants(&none, *of);
        self.replicas.iter().filter(counts).map(|replica| replica.node).collect()
    }

    fn note_overdue(&mut self) {
        let is_waited_for = |node| {
            self.asked.contains_key(&node)
                && !self.lists.contains_key(&node)
                && !self.failed.contains(&node)
        };
        self.overdue = self.replicas.iter().filter(|of| is_waited_for(of.node)).copied().collect();
    }

    /// Returns the lists once they meet the level. The first has the level of detail `whole`.
    fn complete(&mut self, whole: Told) -> Option<Vec<ReplicaList>> {
        let mut nodes = self.choose(|node| self.lists.contains_key(&node)).ok()?;
        let has_records = |node: &NodeIndex| self.asked.get(node) == Some(&whole);
        let first = nodes.iter().position(has_records)?;
        nodes.swap(0, first);
        Some(nodes.iter().filter_map(|node| self.lists.remove(node)).collect())
    }
}

impl Coordinator {
    /// The lists of `range` from enough replicas; the first one has records.
    pub(super) async fn list_everywhere(
        &self,
        scan: &Scan,
        range: &Range<Vec<u8>>,
        limit: PageBudget,
    ) -> Result<(Target, Vec<ReplicaList>), Failure> {
        let env = &self.inner.env;
        let mut dials_until: Option<MonoTime> = None;
        loop {
            let target = self.target_at(scan, &range.start);
            let is_dialling = self.has_undialled_replica(&target);
            let failure = match self.list_planned(scan, &target, range, limit).await {
                Ok(lists) => return Ok((target, lists)),
                Err(failure) => failure,
            };
            let Failure::Unavailable { level, ref dc, needed, .. } = failure else {
                return Err(failure);
            };
            env.sleep(env.jitter(RETRY_DELAY).min(scan.deadline.since(env.mono()))).await;
            let now = env.mono();
            let until = scan.deadline.min(now.after(TOPOLOGY_WAIT_MAX));
            // A replica that refused may know a later topology, which this node is fetching.
            let is_outdated = self.inner.peers.latest_epoch() > target.planned();
            if now >= scan.deadline && (is_dialling || is_outdated) {
                return Err(Failure::Deadline { level, dc: dc.clone(), needed, answered: 0 });
            }
            if is_dialling && now < *dials_until.get_or_insert(until) {
                continue;
            }
            if !is_outdated {
                return Err(failure);
            }
            env.until(until, self.inner.cluster.later_epoch(target.planned()))
                .await
                .ok_or(failure)?;
        }
    }

    /// Whether the first connection attempt to a replica is still pending, as for a node that this one has just learned of.
    fn has_undialled_replica(&self, target: &Target) -> bool {
        let inner = &self.inner;
        let is_undialled = |node| node != inner.cluster.own() && !inner.peers.was_tried(node);
        target.replicas.nodes.iter().any(|(node, _)| is_undialled(*node))
            && !seeded_bug(Mutant::ScanFailsBeforeDial)
    }

    /// One attempt of [`list_everywhere`](Self::list_everywhere), by the topology of `target`.
    async fn list_planned(
        &self,
        scan: &Scan,
        target: &Target,
        range: &Range<Vec<u8>>,
        limit: PageBudget,
    ) -> Result<Vec<ReplicaList>, Failure> {
        let (env, began) = (&self.inner.env, self.inner.env.mono());
        let mut listers = Listers {
            spec: quorum_spec(target, scan.level, scan.local)?,
            replicas: self.nearest_first(target, began),
            asked: BTreeMap::new(),
            lists: BTreeMap::new(),
            failed: BTreeSet::new(),
            overdue: Vec::new(),
        };
        let allowed = scan.deadline.since(began);
        let patience = self.patience(&listers.replicas, &[], allowed) + LIST_ALLOWANCE;
        let ask_all_at = began.after(allowed / 3);
        let (mut timer, mut pending) =
            (began.after(patience).min(ask_all_at), FuturesUnordered::new());
        let whole = scan.told();
        loop {
            let mut wanted =
                listers.wanted().map_err(|short| unavailable(target, scan.level, short))?;
            if env.mono() >= ask_all_at && !seeded_bug(Mutant::ScanWaitsForSilent) {
                wanted = listers.helpful();
            }
            let is_first_round = listers.asked.is_empty();
            wanted.retain(|node| !listers.asked.contains_key(node));
            for (index, node) in wanted.into_iter().enumerate() {
                let told = if is_first_round && index > 0 { Told::Digests } else { whole };
                listers.asked.insert(node, told);
                let request = request(scan, range, told, limit);
                pending.push(async move {
                    (node, self.list((node, target), request, scan.deadline).await)
                });
            }
            match env.until(timer, pending.next()).await {
                Some(Some((node, Some(list)))) => {
                    listers.overdue.retain(|replica| replica.node != node);
                    listers.lists.insert(node, list);
                }
                Some(Some((node, None))) if env.mono() < scan.deadline => {
                    listers.failed.insert(node);
                }
                None if timer < scan.deadline => {
                    if !seeded_bug(Mutant::ScanWaitsForSilent) {
                        listers.note_overdue();
                    }
                    timer = if timer < ask_all_at {
                        timer.after(patience).min(ask_all_at)
                    } else {
                        scan.deadline
                    };
                }
                _ => return Err(listers.too_late(scan)),
            }
            if let Some(lists) = listers.complete(whole) {
                return Ok(lists);
            }
        }
    }

    /// Requests a listing from `node`, which may be this node. Returns `None` on a failure or timeout.
    async fn list(
        &self,
        (node, target): (NodeIndex, &Target),
        request: RangeRequest,
        deadline: MonoTime,
    ) -> Option<ReplicaList> {
        let inner = &self.inner;
        if node == inner.cluster.own() {
            let listed = inner.env.until(deadline, inner.replica.list(request, deadline)).await?;
            return listed.ok().filter(|_| self.admits_own(target));
        }
        let (told, request) = (request.told, PeerRequest::Range(request));
        let planned = (node, target.planned());
        let call = || inner.peers.call_planned(planned, &request, Bytes::new(), deadline);
        let answer = match call().await {
            // After a restart the peer has another link.
            Err(CallError::Lost) => call().await,
            answer => answer,
        };
        let Ok((PeerReply::Range(reply), mut payload)) = answer else { return None };
        let lengths = reply.entries.iter().filter_map(|entry| Some(entry.bytes? as usize));
        let record = |length| (length <= payload.len()).then(|| payload.split_to(length));
        let records =
            lengths.filter(|_| told == Told::Records).map(record).collect::<Option<_>>()?;
        Some((reply, records))
    }
}

fn request(scan: &Scan, range: &Range<Vec<u8>>, told: Told, limit: PageBudget) -> RangeRequest {
    let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    RangeRequest {
        keyspace: scan.keyspace.id,
        start: Bytes::copy_from_slice(&range.start),
        end: Bytes::copy_from_slice(&range.end),
        keys: scan.keys.clone(),
        told,
        keys_max: number(limit.items),
        bytes_max: number(limit.bytes),
        pace: scan.pace,
    }
}
