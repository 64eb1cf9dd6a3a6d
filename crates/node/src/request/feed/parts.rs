//! Reads the hidden keys of transactions for the page of a reader (`protocol::feed::Hidden`).
//!
//! 1. Most hidden keys have claims. Each record that was listed is fetched once, in one batch per node, and keys without a part are dropped.
//! 2. The others are read like any key. A prepared part is read again until it has changed, and resolved after a while.
//!
//! Invariant: a round runs only on a key in which a part was seen, because it would take the term of a driver that has not decided yet.

use std::time::Duration;

use atoll_protocol::collections::{VecMap, VecSet};
use atoll_protocol::feed::{Hidden, Step};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::record::{Holder, Lock, Record};
use atoll_protocol::transaction::transaction_of;
use atoll_protocol::wire::Failure;
use bytes::Bytes;

use super::Feeds;
use super::listing::Lists;
use super::plan::Plan;
use super::resolve::Item;
use crate::request::coordinator::Target;

/// How much longer a part may stay prepared after the first reads, before it is resolved: many syncs of a busy disk.
const PREPARED_PATIENCE: Duration = Duration::from_millis(500);

/// The pause between the reads of such a part, beside a round trip: a few syncs.
const REREAD_PAUSE: Duration = Duration::from_millis(20);

/// Whether `target` stores a decision or a claim.
pub(super) fn is_hidden(target: &Target) -> bool {
    target.keyspace.id.is_serial() && transaction_of(&target.key).is_some()
}

/// The content of an `encoded` record of `target`; `None` if there is none.
pub(super) fn content(target: &Target, encoded: Option<&Bytes>) -> Option<Hidden> {
    Some(Hidden::of(&target.key, &Record::decode(encoded?.clone()).ok()?))
}

impl Feeds<'_> {
    /// Removes the hidden keys that the page does not need. If the replies end early, it also removes all later items, and returns
    /// the key of the first.
    pub(super) async fn sift(
        &self,
        plan: &Plan<'_>,
        lists: &Lists,
        items: &mut Vec<Item>,
    ) -> Option<Bytes> {
        if plan.feed.reader.is_none() {
            items.retain(|item| !is_hidden(&item.target));
            return None;
        }
        let nearest = self.nearest(lists);
        let mut wanted = VecMap::<NodeIndex, Vec<Bytes>>::new();
        for item in items.iter().filter(|item| is_hidden(&item.target)) {
            for node in sources(item, &nearest) {
                wanted.entry(node).or_default().push(item.candidate.key.clone());
            }
        }
        let mut replies = self.records(plan, wanted).await;
        let mut sift = |item: &mut Item| {
            let mut is_needed = false;
            for node in sources(item, &nearest) {
                let record = match replies.get_mut(&node) {
                    Some(records) => records.next()?,
                    None => None,
                };
                if content(&item.target, record.as_ref()) != Some(Hidden::Nothing) {
                    is_needed = true;
                    item.sifted = item.sifted.take().or(record);
                }
            }
            if !is_needed {
                item.step = Step::Skip;
            }
            Some(())
        };
        let end = items.iter_mut().position(|item| is_hidden(&item.target) && sift(item).is_none());
        items.drain(end?..).next().map(|item| item.candidate.key)
    }

    /// The chosen record of a hidden key that plain reads of all listers have not settled. `group` is that of a part that was seen in it.
    pub(super) async fn settle_hidden(
        &self,
        plan: &Plan<'_>,
        target: &Target,
        mut group: Option<Lock>,
    ) -> Result<Record, Failure> {
        let (env, level) = (&self.deps.env, plan.feed.level);
        let began = env.mono();
        let resolve_at = began.after(PREPARED_PATIENCE.min(plan.deadline.since(began) / 4));
        let pause = REREAD_PAUSE + self.round_trip(plan).unwrap_or_default();
        loop {
            let get = self.get_of(plan, target, level, plan.deadline);
            let mut read = self.coordinator.read_unsettled(get).await.map(|found| found.record);
            let needs_round = match &read {
                Ok(record) => {
                    let hidden = Hidden::of(&target.key, record);
                    group = hidden.group();
                    matches!(hidden, Hidden::Undecided(_))
                }
                Err(failure) => matches!(failure, Failure::Unavailable { .. }),
            };
            if let Some(group) = group.filter(|_| needs_round) {
                read = self.changes.choose_part(target.clone(), group, plan.deadline).await;
            }
            let record = read?;
            match Hidden::of(&target.key, &record) {
                hidden if hidden.is_final() => return Ok(record),
                Hidden::Prepared(group) if env.mono() >= resolve_at => {
                    self.changes.resolve(target.keyspace.id, Holder::new(group, None), None, began);
                }
                _ => {}
            }
            if env.mono().after(pause * 2) >= plan.deadline {
                return Err(Failure::locked(level));
            }
            env.sleep(pause).await;
        }
    }
}

/// For each record of `item` that was listed, the nearest node that has listed it.
fn sources(item: &Item, nearest: &[NodeIndex]) -> Vec<NodeIndex> {
    let mut digests = VecSet::new();
    let has_another = |node: &NodeIndex| {
        let mut listers = item.candidate.listers.iter();
        listers.any(|(lister, revision)| lister == node && digests.insert(revision.digest))
    };
    nearest.iter().copied().filter(has_another).collect()
}
