//! Reads the records of the keys that replicas have listed as changed for one page of a feed.
//!
//! 1. If the replicas that listed a key agree but are too few for a quorum, the other replicas are asked which revision of the
//!    record they have, in one batch per node.
//! 2. A record that a quorum holds is fetched from the nearest replica that has it, in one batch per node.
//! 3. All other keys are reconciled individually (`reconcile.rs`), as many at once as their sizes allow.
//!
//! The page ends early when it is full, or before a key that cannot be read.

use std::time::Duration;

use atoll_protocol::collections::{VecMap, sort};
use atoll_protocol::feed::peer::{Answer, Query};
use atoll_protocol::feed::{Candidate, Hidden, Step};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::merkle::record_digest;
use atoll_protocol::record::Record;
use atoll_protocol::transaction::BYTES_MAX;
use atoll_protocol::wire::Failure;
use bytes::Bytes;
use futures_util::stream::{self, StreamExt};

use super::listing::Lists;
use super::parts::is_hidden;
use super::plan::Plan;
use super::reconcile::is_decided;
use super::{Changed, Feeds};
use crate::request::coordinator::Target;
use crate::runtime::join::join_all;
use crate::store::replica::StoredKey;

/// The maximum size of the keys and records in a page. A page exceeds it only if it has a single record.
const PAGE_BYTES_MAX: usize = 1_024 * 1_024;

/// The most keys that are reconciled concurrently. With large records, there are fewer.
const READS_AT_ONCE: usize = 64;

/// The limit on the total size of the records that are read concurrently because their replicas differ. A single record may
/// exceed it.
const READ_BYTES_MAX: usize = 4 * PAGE_BYTES_MAX;

/// The time added to the timeout of a revision lookup for each key, enough for a disk read. If the lookup times out, its keys are
/// delivered even though the consumer may already have them.
const LOOKUP_ALLOWANCE: Duration = Duration::from_millis(2);

/// The result of a page.
#[derive(Default)]
pub(super) struct Resolved {
    pub(super) changed: Vec<Changed>,
    /// For each node, the lowest sequence number of a listed record that the page does not cover.
    pub(super) missed: VecMap<NodeIndex, u64>,
    /// The first listed key that this page does not include. The next page starts there.
    pub(super) next: Option<Bytes>,
}

/// A listed key.
pub(super) struct Item {
    pub(super) candidate: Candidate,
    pub(super) target: Target,
    pub(super) step: Step,
    /// The record with a part that a lister of a hidden key has returned (`parts.rs`).
    pub(super) sifted: Option<Bytes>,
}

/// The result of fetching an item from one replica that has it.
struct Fetched {
    /// The key with its record; `None` if it has to be read from all replicas instead (`reconcile.rs`).
    changed: Option<Changed>,
    /// The size of the fetched record. If none was fetched, this is the keyspace's maximum record size.
    bytes: usize,
}

impl Feeds<'_> {
    pub(super) async fn resolve(
        &self,
        plan: &Plan<'_>,
        lists: &Lists,
        candidates: Vec<Candidate>,
    ) -> Result<Resolved, Failure> {
        let locate = |candidate: Candidate| {
            let target = plan.target(StoredKey::parse(candidate.key.clone())?);
            let step = candidate.step(|counts| plan.is_quorum(&target.replicas, counts));
            Some(Item { candidate, target, step, sifted: None })
        };
        let items: Option<Vec<Item>> = candidates.into_iter().map(locate).collect();
        let mut items = items.ok_or_else(|| Failure::Storage {
            detail: "a replica listed a malformed key".to_owned(),
        })?;
        let unsifted = self.sift(plan, lists, &mut items).await;
        self.look_up(plan, lists, &mut items).await;
        items.retain(|item| item.step != Step::Skip);
        // A replica with a newer topology refuses the lookup above. Keys that have only moved would then look changed and be
        // delivered again, so fail with an error that allows a retry under the new topology.
        let is_outdated = self.deps.peers.is_outdated(plan.epoch());
        if is_outdated && items.iter().any(|item| item.step == Step::Reconcile) {
            return Err(self.coordinator.not_serving("the topology changed during the request"));
        }
        let fetched = self.fetch(plan, lists, &items).await;

        let env = &self.deps.env;
        let until = env.mono().after(plan.deadline.since(env.mono()) / 2);
        let differing = items.iter().zip(&fetched).filter(|(_, fetched)| fetched.changed.is_none());
        let fitting = reads_at_once(differing.clone().map(|(_, fetched)| fetched.bytes).collect());
        let reads: Vec<_> = differing.map(|(item, _)| self.reconcile(plan, lists, item)).collect();
        let mut reads = stream::iter(reads).buffered(fitting);
        let mut resolved = Resolved::default();
        let mut bytes = 0;
        for fetched in fetched {
            let is_first = resolved.changed.is_empty();
            let read = match fetched.changed {
                Some(changed) => Some((changed, Vec::new())),
                None if is_first => reads.next().await.transpose()?,
                None => env.until(until, reads.next()).await.flatten().and_then(Result::ok),
            };
            let Some((changed, missed)) = read else { break };
            bytes += changed.stored.as_bytes().len() + changed.record.encoded_len();
            if bytes > PAGE_BYTES_MAX && !is_first {
                break;
            }
            resolved.changed.push(changed);
            for (node, sequence) in missed {
                let lowest = resolved.missed.entry(node).or_insert(sequence);
                *lowest = sequence.min(*lowest);
            }
        }
        let unread = items.get(resolved.changed.len()).map(|item| item.candidate.key.clone());
        resolved.next = unread.or(unsifted);
        let mut read = items.iter().map(|item| &item.target);
        resolved.changed.retain(|Changed { record, .. }| {
            let hidden = read.next().filter(|target| is_hidden(target));
            hidden.is_none_or(|target| Hidden::of(&target.key, record) != Hidden::Nothing)
        });
        Ok(resolved)
    }

    /// Asks the replicas that did not list a key for their revisions, where that may save reading it.
    async fn look_up(&self, plan: &Plan<'_>, lists: &Lists, items: &mut [Item]) {
        let is_wanted = |item: &Item, node: NodeIndex| {
            item.step == Step::Reconcile
                && item.candidate.digest().is_some()
                && !item.candidate.is_held_by(node)
                && item.target.replicas.nodes.iter().any(|(replica, _)| *replica == node)
        };
        let now = self.deps.env.mono();
        let reading = LOOKUP_ALLOWANCE * u32::try_from(items.len()).unwrap_or(u32::MAX);
        let deadline =
            self.patience(plan).after(reading).min(now.after(plan.deadline.since(now) / 3));
        let mut lookups = Vec::new();
        for (&node, list) in lists {
            let wanted = items.iter().filter(|item| is_wanted(item, node));
            let keys: Vec<Bytes> = wanted.map(|item| item.candidate.key.clone()).collect();
            if !keys.is_empty() {
                let query = Query::Revisions { listed: list.position, keys };
                lookups.push(async move {
                    (
                        node,
                        list.since,
                        self.ask_if_in_time(node, query, plan.epoch(), deadline).await,
                    )
                });
            }
        }
        for (node, since, answer) in join_all(lookups).await {
            let Some(Answer::Revisions(revisions)) = answer else { continue };
            for (item, revision) in
                items.iter_mut().filter(|item| is_wanted(item, node)).zip(revisions)
            {
                if let Some(revision) = revision {
                    item.candidate.note(node, revision, since);
                }
            }
        }
        for item in items.iter_mut().filter(|item| item.step == Step::Reconcile) {
            item.step = item.candidate.step(|counts| plan.is_quorum(&item.target.replicas, counts));
        }
    }

    /// Fetches the records of the first items, as many as fit in the replies.
    async fn fetch(&self, plan: &Plan<'_>, lists: &Lists, items: &[Item]) -> Vec<Fetched> {
        let bytes_max = plan.feed.keyspace.record_bytes_max as usize;
        // Records on which replicas differ are fetched here only to learn their sizes. That is needed only if assuming the
        // maximum size for each would let fewer of them be reconciled concurrently.
        let differing = items.iter().filter(|item| item.step == Step::Reconcile).count();
        let needs_sizes = differing.min(READS_AT_ONCE) * bytes_max > READ_BYTES_MAX;
        let nearest = self.nearest(lists);
        let source = |item: &Item| {
            let holder = nearest.iter().copied().find(|node| item.candidate.is_held_by(*node));
            holder
                .filter(|_| item.sifted.is_none() && (needs_sizes || item.step != Step::Reconcile))
        };
        let mut wanted = VecMap::<NodeIndex, Vec<Bytes>>::new();
        for item in items {
            if let Some(node) = source(item) {
                wanted.entry(node).or_default().push(item.candidate.key.clone());
            }
        }
        let mut replies = self.records(plan, wanted).await;
        let take = |item: &Item| {
            let record = match source(item).and_then(|node| replies.get_mut(&node)) {
                Some(records) => records.next()?,
                None => item.sifted.clone(),
            };
            let bytes_max = if is_hidden(&item.target) { BYTES_MAX } else { bytes_max };
            let bytes = record.as_ref().map_or(bytes_max, Bytes::len);
            Some(Fetched { changed: record.and_then(|record| agreed(item, record)), bytes })
        };
        items.iter().map_while(take).collect()
    }

    /// The nodes of `lists`, nearest first.
    pub(super) fn nearest(&self, lists: &Lists) -> Vec<NodeIndex> {
        let mut nearest: Vec<NodeIndex> = lists.keys().copied().collect();
        sort::by_cached_key(&mut nearest, |node| {
            (*node != self.deps.cluster.own(), self.deps.peers.rtt(*node))
        });
        nearest
    }

    /// The first records of the `wanted` keys of each node that answers in time.
    pub(super) async fn records(
        &self,
        plan: &Plan<'_>,
        wanted: VecMap<NodeIndex, Vec<Bytes>>,
    ) -> VecMap<NodeIndex, std::vec::IntoIter<Option<Bytes>>> {
        let deadline = self.patience(plan);
        let fetches = wanted.into_iter().map(|(node, keys)| async move {
            match self.ask_if_in_time(node, Query::Records(keys), plan.epoch(), deadline).await? {
                Answer::Records(records) if !records.is_empty() => {
                    Some((node, records.into_iter()))
                }
                _ => None,
            }
        });
        join_all(fetches).await.into_iter().flatten().collect()
    }
}

/// How many records of these sizes can be read concurrently, even if the largest ones coincide.
pub(super) fn reads_at_once(mut sizes: Vec<usize>) -> usize {
    sort::ascending(&mut sizes);
    let mut bytes = 0;
    let fitting = sizes.into_iter().rev().take(READS_AT_ONCE).take_while(|size| {
        bytes += size;
        bytes <= READ_BYTES_MAX
    });
    fitting.count().max(1)
}

/// Decodes the record fetched for `item`. Returns `None` if it differs from the one that the quorum listed, or is undecided.
fn agreed(item: &Item, encoded: Bytes) -> Option<Changed> {
    let digest = record_digest(&encoded);
    let record = Record::decode(encoded).ok()?;
    (item.step == Step::Fetch(digest) && is_decided(&item.target, &record)).then(|| Changed {
        stored: item.target.stored.clone(),
        record,
        digest,
    })
}
