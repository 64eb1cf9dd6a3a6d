//! Delivers what waits for one target.
//!
//! 1. While the target is away, or nothing waits, it looks once a second whether anything grew too old.
//! 2. A page of the oldest hints is read, and their keys are in flight from then on; then the records are read, so that
//!    a put that misses the target meanwhile is in the record or touches the hint.
//! 3. Their digests are offered, and what the target asks for is delivered in small messages: one large one would keep its
//!    processors from requests for milliseconds.
//! 4. What the target holds durably is settled; what another node is bringing is offered again soon, and what failed after
//!    a pause that grows.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::merkle::record_digest;
use atoll_protocol::put::Liveness;
use atoll_protocol::record::PIECE_BYTES_MIN;
use atoll_protocol::wire::{
    HandoffReply, HandoffRequest, PeerReply, PeerRequest, RECORDS_BYTES_MAX, RECORDS_MAX,
};
use bytes::Bytes;
use tokio::sync::oneshot;

use super::backlog::Backlog;
use super::store::{Hint, age};
use super::writer::{Change, HintEnd};
use super::{Handoff, POLL_INTERVAL};
use crate::healing::repair::RecordBatch;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::workers::{Next, Report, Worker};
use crate::store::replica::{ReadSource, ReplicaError, StoredKey};

/// How long a record that was just missed may still be on its way.
const STRAGGLE: Duration = Duration::from_millis(500);

/// Longest wait for an answer: the target joins a page on a busy disk, far away.
const CALL_DEADLINE: Duration = Duration::from_secs(5);

/// First and longest pause after a page that was not taken.
const AGAIN_FIRST: Duration = Duration::from_millis(100);
const AGAIN_LONGEST: Duration = Duration::from_secs(5);

/// Anti-entropy with the target waits for this long after a page, for the next one.
const REPAIR_WAITS: Duration = Duration::from_secs(5);

/// Records in one message: they keep a processor of the target for a millisecond or two.
const DELIVERED_AT_ONCE: usize = 64;

/// Pause before what another node is bringing is offered again.
const COMING: Duration = Duration::from_millis(250);

/// Longest rest that a target is granted between two messages, below what anti-entropy waits.
const REST_MAX: Duration = Duration::from_secs(4);

/// A page of hints with what becomes of them, and the records of those that are to be delivered.
#[derive(Default)]
struct Page {
    ends: Vec<(Hint, HintEnd)>,
    records: Vec<Carried>,
    bytes: usize,
}

/// A record, its key, and the place of its hint in the page.
struct Carried {
    place: usize,
    key: Bytes,
    record: Bytes,
}

impl Page {
    fn is_full(&self) -> bool {
        self.records.len() >= RECORDS_MAX || self.bytes >= RECORDS_BYTES_MAX
    }

    fn add(&mut self, hint: Hint, record: Bytes) {
        self.bytes += record.len();
        let (place, key) = (self.ends.len(), hint.key.bytes().clone());
        self.records.push(Carried { place, key, record });
        self.ends.push((hint, HintEnd::Kept));
    }

    /// Notes what the target holds already; what it asks for, by the places in the offer that it answered.
    fn sort(&mut self, lacks: &BTreeSet<usize>, coming: &BTreeSet<usize>) -> Vec<Carried> {
        let mut lacking = Vec::new();
        for (offered, carried) in std::mem::take(&mut self.records).into_iter().enumerate() {
            if lacks.contains(&offered) {
                lacking.push(carried);
            } else if !coming.contains(&offered) || seeded_bug(Mutant::ComingCountsAsHeld) {
                self.held(carried.place);
            }
        }
        lacking
    }

    /// The target holds the record of the hint at `place`.
    fn held(&mut self, place: usize) {
        if let Some((_, end)) = self.ends.get_mut(place) {
            *end = HintEnd::Delivered;
        }
    }
}

/// How a page went.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Delivery {
    /// Hints ended.
    Ended,
    /// Other nodes are bringing all of it.
    Coming,
    /// No hint ended.
    Failed,
}

/// Delivers to one target.
pub(super) struct Deliverer {
    handoff: Handoff,
    target: NodeIndex,
    /// After a page that was not taken.
    pause: Duration,
}

impl Deliverer {
    pub(super) fn new(handoff: Handoff, target: NodeIndex) -> Self {
        Self { handoff, target, pause: AGAIN_FIRST }
    }

    fn is_alive(&self) -> bool {
        self.handoff.inner.peers.liveness(self.target) == Liveness::Alive
    }
}

impl Worker for Deliverer {
    async fn step(&mut self, report: &Report) -> Next {
        let (inner, target) = (&self.handoff.inner, self.target);
        if !inner.cluster.view().topology.has(target) {
            return Next::End;
        }
        let backlog = inner.backlogs.of(target);
        self.handoff.expire(target, backlog).await;
        report.pending(backlog.waiting().hints);
        let pause = std::mem::replace(&mut self.pause, AGAIN_FIRST);
        if !self.is_alive() || backlog.waiting().hints == 0 {
            if backlog.waiting().hints > 0 {
                self.handoff.pass_on_oldest(target).await;
            }
            return Next::Wait(inner.env.jitter(POLL_INTERVAL));
        }
        let delivered = self.handoff.deliver_page(target).await;
        report.pending(backlog.waiting().hints);
        match delivered {
            Delivery::Ended => {
                if backlog.waiting().hints == 0 {
                    inner.repair.defer(target, inner.env.mono());
                }
                Next::Step
            }
            Delivery::Coming => Next::Rest(inner.env.jitter(COMING)),
            Delivery::Failed => {
                let view = inner.cluster.view();
                let name = view.node_name(target).map_or("?", Name::as_str);
                report.error(format!("{name} took none of its hints"));
                self.pause = (pause * 2).min(AGAIN_LONGEST);
                Next::Wait(inner.env.jitter(pause))
            }
        }
    }

    /// Something was missed, which may be on its way still; or an operator wants hints delivered.
    async fn woken(&mut self) -> Duration {
        if self.is_alive() {
            self.handoff.inner.backlogs.of(self.target).woken().await;
            STRAGGLE
        } else {
            self.handoff.inner.peers.changed(self.target).await;
            Duration::ZERO
        }
    }
}

impl Handoff {
    /// Ends what is too old; its partitions are compared instead.
    pub(super) async fn expire(&self, target: NodeIndex, backlog: &Backlog) {
        let inner = &self.inner;
        let is_old = |since| age(since, inner.env.wall()) > inner.limits.age_max;
        while backlog.waiting().oldest.is_some_and(is_old) {
            let Some(page) = self.oldest(target).await else { return };
            let expired: Arc<[Hint]> = page.into_iter().filter(|hint| is_old(hint.since)).collect();
            backlog.note_oldest(expired.first().map(|hint| hint.since));
            expired.iter().for_each(|hint| self.schedule_repair(target, &hint.key));
            if expired.is_empty() || !self.begin(target, &expired).await {
                return;
            }
            let ends = expired.iter().map(|hint| (hint.clone(), HintEnd::Expired));
            self.settle(target, ends.collect()).await;
        }
    }

    /// Delivers a page.
    pub(super) async fn deliver_page(&self, target: NodeIndex) -> Delivery {
        let began = self.inner.env.mono();
        let Some(hints) = self.oldest(target).await else { return Delivery::Failed };
        self.inner.backlogs.of(target).note_oldest(hints.first().map(|hint| hint.since));
        let mut hints: Arc<[Hint]> = hints.into();
        if hints.is_empty() || !self.begin(target, &hints).await {
            return Delivery::Failed;
        }
        if self.inner.cluster.view().topology.has_moved() {
            hints = self.pass_on(target, &hints).await;
            if hints.is_empty() {
                return Delivery::Coming;
            }
        }
        let handoff = self.clone();
        let mut page = self.inner.env.blocking(move || handoff.read(target, &hints)).await;
        let own_rest = self.inner.replica.rest_in_turn_after(began);
        let carried: Vec<usize> = page.records.iter().map(|carried| carried.place).collect();
        let coming = self.offer(target, &mut page, own_rest).await;
        if seeded_bug(Mutant::HintRemovedUnacked) {
            carried.into_iter().for_each(|place| page.held(place));
        }
        let is_any_over = page.ends.iter().any(|(_, end)| *end != HintEnd::Kept);
        self.settle(target, page.ends).await;
        match (is_any_over, coming) {
            (true, _) => Delivery::Ended,
            (false, 0) => Delivery::Failed,
            (false, _) => Delivery::Coming,
        }
    }

    /// Offers what is in `page`, and delivers what the target lacks; how many records other nodes are bringing.
    async fn offer(&self, target: NodeIndex, page: &mut Page, own_rest: Duration) -> usize {
        if page.records.is_empty() {
            self.inner.env.sleep(own_rest).await;
            return 0;
        }
        let keys = page.records.iter().map(|carried| carried.key.clone()).collect();
        let digests = page.records.iter().map(|carried| record_digest(&carried.record)).collect();
        let request = HandoffRequest::Offer { keys, digests };
        let Some(HandoffReply::Wanted { lacks, coming, rest }) =
            self.ask(target, request, Bytes::new()).await
        else {
            return 0;
        };
        let lacking = page.sort(&places(&lacks), &places(&coming));
        self.inner.env.sleep(own_rest.max(rest.min(REST_MAX))).await;
        for some in lacking.chunks(DELIVERED_AT_ONCE) {
            if !self.deliver(target, page, some).await {
                break;
            }
        }
        coming.len()
    }

    /// Delivers `some` of the page, and rests; false if they were not taken.
    async fn deliver(&self, target: NodeIndex, page: &mut Page, some: &[Carried]) -> bool {
        let mut batch = RecordBatch::default();
        for carried in some {
            batch.add(carried.key.clone(), &carried.record);
        }
        let RecordBatch { keys, lengths, payload } = batch;
        let request = HandoffRequest::Deliver { keys, lengths };
        let reply = self.ask(target, request, Bytes::from(payload)).await;
        let Some(HandoffReply::Held { rest }) = reply else { return false };
        some.iter().for_each(|carried| page.held(carried.place));
        self.inner.env.sleep(rest.min(REST_MAX)).await;
        true
    }

    /// The oldest hints for `target`. Hints that cannot be read are dropped: what they cover is compared.
    pub(super) async fn oldest(&self, target: NodeIndex) -> Option<Vec<Hint>> {
        let store = self.inner.store.clone();
        match self.inner.env.blocking(move || store.oldest(target, RECORDS_MAX)).await {
            Ok(hints) => Some(hints),
            Err(error) => {
                tracing::error!(?target, %error, "hints cannot be read and are dropped");
                self.drop_all(target).await;
                None
            }
        }
    }

    /// Reads what `hints` stand for. Blocks on disk.
    fn read(&self, target: NodeIndex, hints: &[Hint]) -> Page {
        let mut page = Page::default();
        for hint in hints {
            let end = if !self.replicates(target, &hint.key) {
                HintEnd::Superseded
            } else if page.is_full() {
                HintEnd::Kept
            } else {
                match self.record_for(target, &hint.key) {
                    Ok(Some(record)) if record.len() >= PIECE_BYTES_MIN => {
                        // It moves in pieces, which hints do not have.
                        self.schedule_repair(target, &hint.key);
                        HintEnd::Expired
                    }
                    Ok(Some(record)) => {
                        page.add(hint.clone(), record);
                        continue;
                    }
                    Ok(None) => HintEnd::Superseded,
                    Err(error) => {
                        tracing::warn!(?target, %error, "a hinted record cannot be read");
                        HintEnd::Kept
                    }
                }
            };
            page.ends.push((hint.clone(), end));
        }
        page
    }

    /// What the holder keeps for `target`, or its own record.
    fn record_for(
        &self,
        target: NodeIndex,
        key: &StoredKey,
    ) -> Result<Option<Bytes>, ReplicaError> {
        let entry = self.inner.store.find(target, key);
        let entry = entry.map_err(|error| ReplicaError::Storage(error.to_string()))?;
        match entry {
            Some(entry) if !entry.record.is_empty() => Ok(Some(entry.record)),
            _ => self.inner.replica.read_encoded(key, ReadSource::Disk),
        }
    }

    /// The target's answer; `None` if there is none that helps. Anti-entropy with it waits while hints make progress.
    async fn ask(
        &self,
        target: NodeIndex,
        request: HandoffRequest,
        payload: Bytes,
    ) -> Option<HandoffReply> {
        let inner = &self.inner;
        let deadline = inner.env.mono().after(CALL_DEADLINE);
        let request = PeerRequest::Handoff(request);
        match inner.peers.call(target, &request, payload, deadline).await {
            Ok((PeerReply::Handoff(HandoffReply::Busy), _)) => None,
            Ok((PeerReply::Handoff(reply), _)) => {
                inner.repair.defer(target, inner.env.mono().after(REPAIR_WAITS));
                Some(reply)
            }
            Ok((PeerReply::Failed(failure), _)) => {
                tracing::warn!(?target, %failure, "hints were refused; trying again");
                None
            }
            Ok(_) | Err(_) => None,
        }
    }

    /// False if the node is stopping.
    pub(super) async fn begin(&self, target: NodeIndex, hints: &Arc<[Hint]>) -> bool {
        let change = Change::Begin { target, hints: hints.clone() };
        self.inner.changes.send(change).await.is_ok()
    }

    /// Resolves once it is written; what has ended is not read again then.
    pub(super) async fn settle(&self, target: NodeIndex, ends: Vec<(Hint, HintEnd)>) {
        let (done, settled) = oneshot::channel();
        // A node that stops keeps its hints, and a disk that refuses has them delivered once more.
        if self.inner.changes.send(Change::Settle { target, ends, done }).await.is_ok() {
            let _ = settled.await;
        }
    }
}

fn places(listed: &[u16]) -> BTreeSet<usize> {
    listed.iter().map(|place| usize::from(*place)).collect()
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::KeyspaceId;
    use atoll_protocol::time::WallTime;

    use super::*;

    /// The node that promised to bring it may be lost before it does.
    #[test]
    fn a_hint_stays_while_another_node_is_bringing_its_record() {
        let hint = |number: u64| {
            let key = StoredKey::new(KeyspaceId(1), &number.to_be_bytes());
            Hint { since: WallTime::from_micros(number), key }
        };
        let mut page = Page::default();
        page.ends.push((hint(0), HintEnd::Superseded));
        for number in 1..4 {
            page.add(hint(number), Bytes::from_static(b"record"));
        }
        let lacking = page.sort(&BTreeSet::from([0]), &BTreeSet::from([1]));
        assert_eq!(lacking.iter().map(|carried| carried.place).collect::<Vec<_>>(), [1]);
        let ends: Vec<HintEnd> = page.ends.iter().map(|(_, end)| *end).collect();
        assert_eq!(ends, [HintEnd::Superseded, HintEnd::Kept, HintEnd::Kept, HintEnd::Delivered]);
    }
}
