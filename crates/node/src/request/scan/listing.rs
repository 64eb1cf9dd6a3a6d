//! One round of a scan: lists a window of partitions at as many replicas as the level needs.
//!
//! 1. Partitions with the same replicas form a *part*, which chooses among them (`listers.rs`). After a third of the time to the
//!    deadline, it asks all that help the level.
//! 2. A node gets one request for all parts that have chosen it.  
//! 3. The round ends before the first part that cannot be listed. If that is its first one and has moved, the round is replanned once
//!    this node has the new topology. The round of a query needs every part.
//!
//! Invariant: every partition before the end of the round has lists that meet the level among its own replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::collections::{VecMap, VecSet, sort};
use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::token::Partition;
use atoll_protocol::wire::{ErrorCode, Failure, RangeRequest};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::call::ListRequest;
use super::listers::{Breadth, Listers, ReplicaList};
use super::window::{Entries, Window};
use super::{Filling, Scan, Scans};
use crate::cluster::state::{PerReplica, ReplicaSets, Replicas};
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::{Target, quorum_spec, unavailable};
use crate::runtime::tasks::yield_to_ready;
use crate::store::index::{EntryLists, EntryRequest};
use crate::store::replica::Span;

/// The extra time for a listing compared with a get: a replica may yield to other requests for up to 200 ms.
const LIST_ALLOWANCE: Duration = Duration::from_millis(200);

/// The number of partitions or parts processed before yielding to other requests: less than a millisecond of work.
const STEPS_PER_YIELD: usize = 256;

/// The result of a round.
pub(super) struct Lists {
    /// For each group of partitions with the same replicas: its first partition, and the listings of enough replicas to meet the
    /// level. The first listing includes the records.
    pub(super) parts: Vec<(Partition, Vec<ReplicaList>)>,
    /// The first partition that could not be listed.
    pub(super) failed: Option<Partition>,
    /// In a query, the stored keys that replicas have reported as locked.
    pub(super) locked: Vec<Bytes>,
}

/// The partitions of a window that have the same replicas.
struct Part {
    first: Partition,
    listers: Listers,
    /// Whether a replica has not built the index of a query.
    is_unbuilt: bool,
    /// The replicas' listings, set once enough have answered to meet the consistency level.
    lists: Option<Vec<ReplicaList>>,
}

struct Round<'a> {
    scan: &'a Scan,
    target: &'a Target,
    window: &'a Window,
    /// The groups of partitions that have the same replicas, ordered by their first partitions.
    parts: Vec<Part>,
    /// The partitions of each part.
    sets: ReplicaSets,
    failed: Option<Partition>,
    locked: Vec<Bytes>,
    /// The time after which a replica is overdue.
    patience: Duration,
}

impl Round<'_> {
    /// Removes the partition group at `index`, which cannot be listed, and all later ones from the round. Returns `failure` if
    /// none is left.
    fn end_before(&mut self, index: usize, failure: Failure) -> Result<(), Failure> {
        if self.parts.get(index).is_some_and(|part| part.is_unbuilt) {
            let detail = format!(
                "too few replicas have all of it for {}; retry, and see `atoll index list -k {}` for the progress, or `atoll status` for a node that is stuck",
                self.scan.level, self.scan.keyspace.name
            );
            return Err(Failure::coded(ErrorCode::IndexBuilding, detail));
        }
        if self.window.entries.is_some() && !seeded_bug(Mutant::QueryAnswersInPart) {
            return Err(failure);
        }
        self.failed = self.parts.get(index).map(|part| part.first).or(self.failed);
        self.parts.truncate(index);
        if self.parts.is_empty() { Err(failure) } else { Ok(()) }
    }

    fn unfinished(&self) -> impl Iterator<Item = (u16, &Part)> {
        (0..=u16::MAX).zip(&self.parts).filter(|(_, part)| part.lists.is_none())
    }

    /// Returns the next requests to send for the parts whose indices are in `changed`.
    async fn requests(
        &mut self,
        changed: VecSet<u16>,
        breadth: Breadth,
    ) -> Result<Vec<(NodeIndex, Vec<Span>)>, Failure> {
        let mut requests = VecMap::<_, Vec<Span>>::new();
        for (step, list) in changed.into_iter().enumerate() {
            share_thread(step).await;
            let part = self.parts.get_mut(usize::from(list));
            let Some(part) = part.filter(|part| part.lists.is_none()) else { continue };
            part.lists = part.listers.complete(self.scan.told());
            if part.lists.is_some() {
                continue;
            }
            match part.listers.ask(breadth, self.scan.told()) {
                Ok(asked) => {
                    for (node, told) in asked {
                        let runs = self.sets.get(usize::from(list)).into_iter().flatten();
                        let spans = runs.map(|&(first, last)| Span { first, last, list, told });
                        requests.entry(node).or_default().extend(spans);
                    }
                }
                Err(short) => {
                    self.end_before(list.into(), unavailable(self.target, self.scan.level, short))?;
                }
            }
        }
        requests.values_mut().for_each(|spans| sort::by_key(spans, |span| span.first));
        Ok(requests.into_iter().collect())
    }

    /// The request for the partition ranges `spans`. Its limit is based on the fraction of the page that they should fill.
    fn request(&self, spans: &[Span], filling: &Filling) -> ListRequest {
        let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let first = spans.first().expect("a part has a partition");
        let count = spans.iter().map(|span| span.partitions().len()).sum();
        let limit = filling.limit(count, self.window.numbers.len());
        let (keyspace, keys_max, bytes_max) =
            (self.scan.keyspace.id, number(limit.items), number(limit.bytes));
        match &self.window.entries {
            Some(Entries { index, range, group, lock_wait }) => {
                ListRequest::Entries(EntryRequest {
                    keyspace,
                    index: *index,
                    range: Bytes::copy_from_slice(&range.start)..Bytes::copy_from_slice(&range.end),
                    order: filling.order,
                    group: *group,
                    spans: spans.to_vec(),
                    keys_max,
                    bytes_max,
                    lock_wait: *lock_wait,
                })
            }
            None => ListRequest::Keys(RangeRequest {
                keyspace,
                start: self.window.start_of(first.first).into(),
                end: Bytes::from(self.window.end_of(spans.last().unwrap_or(first).last)),
                keys: self.scan.keys.clone(),
                told: first.told,
                keys_max,
                bytes_max,
                pace: self.scan.pace,
            }),
        }
    }

    /// Passes the reply of `node` to the parts that requested it, and returns those parts.
    fn note_answer(
        &mut self,
        node: NodeIndex,
        spans: &[Span],
        answer: Option<EntryLists>,
    ) -> VecSet<u16> {
        let asked: VecSet<u16> = spans.iter().map(|span| span.list).collect();
        let (mut listed, mut unbuilt) = (None, VecSet::new());
        if let Some(answer) = answer {
            (listed, unbuilt) = (Some(answer.listed), answer.unbuilt.into_iter().collect());
            self.locked.extend(answer.locked);
        }
        for index in &asked {
            let Some(part) = self.parts.get_mut(usize::from(*index)) else { break };
            part.is_unbuilt |= unbuilt.contains(index);
            let list = listed.as_mut().filter(|_| !unbuilt.contains(index)).map(|listed| {
                let (mut reply, records) = listed.lists.remove(index).unwrap_or_default();
                reply.next.clone_from(&listed.next);
                (reply, records)
            });
            part.listers.note_answer(node, list);
        }
        asked
    }
}

impl Scans<'_> {
    /// Lists the partitions of `window` on their replicas. The result ends before the first partition that cannot be listed.
    pub(super) async fn list_everywhere(
        &self,
        scan: &Scan,
        window: &Window,
        filling: &Filling,
    ) -> Result<(Target, Lists), Failure> {
        loop {
            let target = self.target_at(scan, &window.range.start);
            let basis = self.coordinator.basis_of(&target);
            let failure = match self.list_planned(scan, &target, window, filling).await {
                Err(failure @ Failure::Unavailable { .. }) => failure,
                listed => return Ok((target, listed?)),
            };
            self.coordinator.wait_to_replan(&basis, failure, scan.deadline).await?;
        }
    }

    /// Groups the partitions of `window` by their replicas, using the topology of `target`.
    async fn plan_round<'a>(
        &self,
        scan: &'a Scan,
        target: &'a Target,
        window: &'a Window,
    ) -> Result<Round<'a>, Failure> {
        let now = self.deps.env.mono();
        let counts = |dc: DcIndex| !scan.level.is_local() || dc == scan.local;
        let sets = replica_sets(target, window, scan.level.is_local().then_some(scan.local)).await;
        let (mut parts, mut at, mut patience) = (Vec::new(), target.clone(), Duration::ZERO);
        for (step, &(first, _)) in sets.iter().filter_map(|runs| runs.first()).enumerate() {
            share_thread(step).await;
            (at.partition, at.replicas) = (first, target.view.replicas(&scan.keyspace, first));
            let mut replicas = self.coordinator.nearest_first(&at, now);
            patience =
                patience.max(self.coordinator.patience(&replicas, &[], scan.deadline.since(now)));
            replicas.retain(|replica| counts(replica.dc));
            let listers = Listers::new(quorum_spec(&at, scan.level, scan.local)?, replicas);
            parts.push(Part { first, listers, is_unbuilt: false, lists: None });
        }
        let lock_wait = window.entries.as_ref().and_then(|entries| entries.lock_wait);
        let patience = patience + LIST_ALLOWANCE + lock_wait.unwrap_or_default();
        Ok(Round { scan, target, window, parts, sets, failed: None, locked: Vec::new(), patience })
    }

    /// One attempt of [`list_everywhere`](Self::list_everywhere), by the topology of `target`.
    async fn list_planned(
        &self,
        scan: &Scan,
        target: &Target,
        window: &Window,
        filling: &Filling,
    ) -> Result<Lists, Failure> {
        let mut round = self.plan_round(scan, target, window).await?;
        let (env, began) = (&self.deps.env, self.deps.env.mono());
        let ask_all_at = began.after(scan.deadline.since(began) / 3);
        let mut timer = began.after(round.patience).min(ask_all_at);
        let mut pending = FuturesUnordered::new();
        let mut changed: VecSet<u16> = round.unfinished().map(|(index, _)| index).collect();
        loop {
            let is_urgent = env.mono() >= ask_all_at && !seeded_bug(Mutant::ScanWaitsForSilent);
            let breadth = if is_urgent { Breadth::All } else { Breadth::Enough };
            for (node, spans) in round.requests(changed, breadth).await? {
                let request = round.request(&spans, filling);
                pending.push(async move {
                    let (planned, order) = (target.planned(), filling.order);
                    let answer =
                        self.list(node, planned, request, &spans, order, scan.deadline).await;
                    (node, spans, answer)
                });
            }
            let Some((index, waiting)) = round.unfinished().next() else { break };
            changed = match env.until(timer, pending.next()).await {
                Some(Some((node, spans, answer)))
                    if answer.is_some() || env.mono() < scan.deadline =>
                {
                    round.note_answer(node, &spans, answer)
                }
                None if timer < scan.deadline => {
                    if !seeded_bug(Mutant::ScanWaitsForSilent) {
                        round.parts.iter_mut().for_each(|part| part.listers.note_overdue());
                    }
                    timer = if timer < ask_all_at {
                        timer.after(round.patience).min(ask_all_at)
                    } else {
                        scan.deadline
                    };
                    round.unfinished().map(|(index, _)| index).collect()
                }
                _ => {
                    let failure = waiting.listers.too_late(scan);
                    round.end_before(index.into(), failure)?;
                    break;
                }
            };
        }
        let finished = |part: Part| (part.first, part.lists.expect("it has met the level"));
        let parts = round.parts.into_iter().map(finished).collect();
        Ok(Lists { parts, failed: round.failed, locked: round.locked })
    }
}

/// Groups the partitions of `window` by their replicas in the datacenter `local`, or in all. Every query of a whole keyspace needs
/// the same groups, so the view keeps them.
async fn replica_sets(target: &Target, window: &Window, local: Option<DcIndex>) -> ReplicaSets {
    let Target { view, keyspace, .. } = target;
    let is_shared = window.entries.as_ref().is_some_and(|entries| entries.group.is_none());
    if is_shared && let Some(sets) = view.replica_sets.lock().get(&(keyspace.id, local)) {
        return sets.clone();
    }
    let (mut sets, mut places) = (Vec::<Vec<(Partition, Partition)>>::new(), BTreeMap::new());
    for (step, partition) in window.numbers.clone().map(Partition).enumerate() {
        share_thread(step).await;
        let mut roles =
            roles(&view.replicas(keyspace, partition), |dc| local.is_none_or(|local| dc == local));
        if seeded_bug(Mutant::NodesCountedNotReplicas) {
            roles.iter_mut().for_each(|(node, ..)| *node = NodeIndex(0));
        }
        let place = *places.entry(roles).or_insert(sets.len());
        let Some(runs) = sets.get_mut(place) else {
            sets.push(vec![(partition, partition)]);
            continue;
        };
        match runs.last_mut() {
            Some((_, last)) if last.0 + 1 == partition.0 => *last = partition,
            _ => runs.push((partition, partition)),
        }
    }
    let sets = ReplicaSets::from(sets);
    if is_shared {
        view.replica_sets.lock().insert((keyspace.id, local), sets.clone());
    }
    sets
}

/// Returns each replica with its role in a move, for the datacenters that `counts` accepts. Partitions with equal results have
/// the same quorums, and can be listed together.
fn roles(
    replicas: &Replicas,
    counts: impl Fn(DcIndex) -> bool,
) -> PerReplica<(NodeIndex, Option<NodeIndex>, u8)> {
    let counted = replicas.nodes.iter().filter(|(_, dc)| counts(*dc));
    let mut roles: PerReplica<_> = counted
        .map(|&(node, _)| (node, replicas.partner(node), replicas.membership(node) as u8))
        .collect();
    sort::ascending(&mut roles);
    roles
}

/// Lets other requests run during a long loop.
async fn share_thread(step: usize) {
    if (step + 1).is_multiple_of(STEPS_PER_YIELD) {
        yield_to_ready().await;
    }
}
