//! Reads a changed key on which the replicas differ. A *lister* is a replica that reported the key as changed.
//!
//! 1. A get reads and repairs *all* replicas that answered the page. They are a quorum, and include the listers, whose writes an
//!    ordinary get could miss.
//! 2. A serial record with a Paxos promise may be undecided. The get is then repeated after a pause, because a linearizable get
//!    would preempt the proposer that is writing the key.
//! 3. If that fails, an ordinary get at the feed's level decides. Hidden keys have their own rules (`parts.rs`).
//!
//! Invariant: every lister whose record the result may not cover is reported, so that it lists the key again.

use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::feed::Hidden;
use atoll_protocol::feed::peer::{Answer, Query};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::merkle::record_digest;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Failure;

use super::listing::Lists;
use super::parts::{content, is_hidden};
use super::plan::Plan;
use super::resolve::Item;
use super::{Changed, Feeds};
use crate::mutants::{Mutant, seeded_bug};
use crate::request::coordinator::{Get, Target, answer_of};
use crate::telemetry::Arrival;

/// The initial delay before an undecided serial key is read again. It gives the proposer about one fsync to complete its write.
const PROPOSER_PAUSE: Duration = Duration::from_millis(2);

/// How many times the read of an undecided serial key waits for its proposer. Each pause is twice as long as the previous one.
const PROPOSER_PAUSES: u32 = 4;

/// How long a locked key is read again before its driver is asked instead. Most locks within a datacenter are gone by then, and a hot key
/// between regions has the next one at once.
const LOCK_PATIENCE: Duration = Duration::from_millis(50);

/// Whether a record that a quorum holds can be delivered, which requires that it has no pending Paxos promise and no lock. Expiry is not
/// checked here, because the feed's consumer does that.
pub(super) fn is_decided(target: &Target, record: &Record) -> bool {
    if is_hidden(target) {
        return Hidden::of(&target.key, record).is_final();
    }
    record.promise().is_none() && record.lock().is_none() || seeded_bug(Mutant::UndecidedDelivered)
}

impl Feeds<'_> {
    /// Returns the state of a key, and the nodes whose listed records that state does not cover, with their sequence numbers.
    pub(super) async fn reconcile(
        &self,
        plan: &Plan<'_>,
        lists: &Lists,
        Item { candidate, target, sifted, .. }: &Item,
    ) -> Result<(Changed, Vec<(NodeIndex, u64)>), Failure> {
        let mut read = restricted(target, lists);
        let record = match self.read_decided(plan, &read).await {
            Some(record) => record,
            None if is_hidden(target) => {
                read.replicas.nodes.clear();
                let group = content(target, sifted.as_ref()).and_then(Hidden::group);
                self.settle_hidden(plan, target, group).await?
            }
            None => {
                read.replicas.nodes.clear();
                let get = self.get_of(plan, target, plan.feed.level, plan.deadline);
                self.coordinator.await_get(get).await?.record
            }
        };
        let digest = record_digest(&record.encode());
        let changed = Changed { stored: target.stored.clone(), record, digest };
        let mut missed = Vec::new();
        for &(node, revision) in &candidate.listers {
            let is_covered = revision.digest == digest
                || read.replicas.nodes.iter().any(|(replica, _)| *replica == node)
                || seeded_bug(Mutant::ListerNotAsked)
                || self.covers(plan, &changed, node).await;
            missed.extend((!is_covered).then_some((node, revision.sequence)));
        }
        Ok((changed, missed))
    }

    /// The record that all replicas of `target` hold after a read repair; `None` if one fails, or if the record stays undecided.
    async fn read_decided(&self, plan: &Plan<'_>, target: &Target) -> Option<Record> {
        let env = &self.deps.env;
        if seeded_bug(Mutant::ListerNotAsked) {
            return None;
        }
        let pause = PROPOSER_PAUSE + self.round_trip(plan).unwrap_or_default() * 2;
        let began = env.mono();
        let latest = began.after(plan.deadline.since(began) / 3);
        for attempt in 0..=PROPOSER_PAUSES {
            let deadline = self.patience(plan);
            if !target.replicas.nodes.iter().all(|(node, _)| self.can_answer_by(*node, deadline)) {
                break;
            }
            let get = self.get_of(plan, target, Level::All, deadline);
            let slot = self.coordinator.enter().ok()?;
            let answer = answer_of(|answer| self.coordinator.begin_get(slot, get, answer));
            let record = answer.await.ok()?.ok().map(|found| found.record);
            let again = env.mono().after(Backoff::new(pause, Duration::MAX).delay(attempt));
            match record {
                // After a topology change the get may have been replanned and read other nodes, so discard its result.
                _ if self.deps.cluster.view().topology.epoch() != plan.epoch() => break,
                Some(record) if is_decided(target, &record) => return Some(record),
                Some(record)
                    if record.holder().is_some_and(|holder| holder.driver.is_some())
                        && again > began.after(LOCK_PATIENCE) =>
                {
                    break;
                }
                _ if !target.keyspace.id.is_serial()
                    || attempt == PROPOSER_PAUSES
                    || again > latest =>
                {
                    break;
                }
                _ => env.sleep_until(again).await,
            }
        }
        None
    }

    /// Whether `changed` covers the record that `node` has now.
    async fn covers(&self, plan: &Plan<'_>, changed: &Changed, node: NodeIndex) -> bool {
        let query = Query::Records(vec![changed.stored.bytes().clone()]);
        let Some(Answer::Records(mut records)) =
            self.ask_if_in_time(node, query, plan.epoch(), self.patience(plan)).await
        else {
            return false;
        };
        match records.pop().flatten().map(Record::decode) {
            Some(Ok(theirs)) if theirs.is_serial() => {
                theirs.accepted() <= changed.record.accepted()
            }
            Some(Ok(theirs)) => changed.record.absorbs(&theirs),
            _ => false,
        }
    }

    pub(super) fn get_of(
        &self,
        plan: &Plan<'_>,
        target: &Target,
        level: Level,
        deadline: MonoTime,
    ) -> Get {
        let arrival = Arrival { at: self.deps.env.mono(), trace: None };
        Get::plain(target.clone(), level, plan.feed.local, deadline, arrival)
    }
}

/// Returns a copy of `target` with only the replicas that have answered in `lists`.
fn restricted(target: &Target, lists: &Lists) -> Target {
    let mut target = target.clone();
    let replicas = &mut target.replicas;
    replicas.nodes.retain(|(node, _)| lists.contains_key(node));
    replicas.handovers.clear();
    replicas.next = None;
    replicas.counts.fill(0);
    for (_, dc) in &replicas.nodes {
        if let Some(count) = replicas.counts.get_mut(usize::from(dc.0)) {
            *count += 1;
        }
    }
    target
}
