//! The receiving side of hinted handoff.
//!
//! 1. A holder offers keys and digests. A record whose digest matches counts as delivered: another holder or a later put brought
//!    it. Each other record is requested from only one holder, under a lease.
//! 2. The holder sends the requested records, which are joined and made durable before the reply.
//! 3. Each reply tells the holder how long to pause, so that client requests take priority (`runtime/pacer`).
//!
//! Invariants
//! - A lease never blocks a delivery; it only avoids duplicate transfers.
//! - An unreadable key is postponed, and its holder keeps the hint. Without the local record, this node could not tell whether
//!   the hinted write was deleted and purged.
//! - A record that arrives after this node has handed the key over does not count as delivered. Its holder soon learns of the new
//!   owner, and keeps the hint for that node.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::merkle::record_digest;
use atoll_protocol::record::PIECE_BYTES_MIN;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Failure, HandoffReply, HandoffRequest, Invalid, RECORDS_MAX};
use bytes::Bytes;
use parking_lot::Mutex;

use super::Handoff;
use super::ship::{ANY_DIGEST, Keyed};
use crate::healing::repair::split;
use crate::runtime::pacer::Work;
use crate::store::replica::{ReadSource, StoredKey};

/// The maximum number of deliveries merged concurrently. More would crowd out requests.
pub(super) const TAKEN_AT_ONCE: usize = 2;

/// The longest wait for a delivery permit.
const TURN_WAIT_MAX: Duration = Duration::from_secs(4);

/// The maximum number of records that were requested from hint holders and are still awaited. At the limit, further offers of
/// records are answered as busy.
const AWAITED_MAX: usize = 256 * RECORDS_MAX;

/// The time after which a record may be requested from another node that has a hint for it: twice the call timeout.
const LEASE: Duration = Duration::from_secs(10);

/// Leases on the records that were requested but have not arrived.
#[derive(Default)]
pub(super) struct Awaited {
    from: Mutex<BTreeMap<StoredKey, (NodeIndex, MonoTime)>>,
}

/// Which of the nodes that have a hint for a record should deliver it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Holder {
    /// The node that is offering the record now.
    This,
    /// Another node, which was asked for the record earlier and still has time to deliver it.
    Other,
    /// No node should deliver the record for now, because too many requested records are still outstanding.
    None,
}

impl Awaited {
    fn ask(&self, from: NodeIndex, key: &StoredKey, now: MonoTime) -> Holder {
        let mut awaited = self.from.lock();
        if awaited.get(key).is_some_and(|(other, until)| *other != from && *until > now) {
            return Holder::Other;
        }
        if awaited.len() >= AWAITED_MAX {
            awaited.retain(|_, (_, until)| *until > now);
        }
        if awaited.len() >= AWAITED_MAX && !awaited.contains_key(key) {
            return Holder::None;
        }
        awaited.insert(key.clone(), (from, now.after(LEASE)));
        Holder::This
    }

    fn forget<'a>(&self, keys: impl IntoIterator<Item = &'a StoredKey>) {
        let mut awaited = self.from.lock();
        for key in keys {
            awaited.remove(key);
        }
    }
}

impl Handoff {
    /// Handles an offer (keys and digests) or a delivery (records) from the hint holder `from`.
    ///
    /// # Errors
    /// A storage failure, or an invalid request.
    pub async fn answer(
        &self,
        from: NodeIndex,
        request: HandoffRequest,
        payload: Bytes,
    ) -> Result<HandoffReply, Failure> {
        Ok(self.accept(from, request, payload).await?.0)
    }

    /// Like [`answer`](Self::answer), but also returns those of the request's records that this node now has, for relaying.
    pub(super) async fn accept(
        &self,
        from: NodeIndex,
        request: HandoffRequest,
        mut payload: Bytes,
    ) -> Result<(HandoffReply, Vec<Keyed>), Failure> {
        match request {
            HandoffRequest::Offer { keys, digests } => {
                if keys.len() > RECORDS_MAX || keys.len() != digests.len() {
                    let detail = "an offer has at most 256 keys, and a digest for each".to_owned();
                    return Err(Invalid::Message { detail }.into());
                }
                let (handoff, env) = (self.clone(), &self.inner.env);
                let choose = move || handoff.choose(from, &keys, &digests);
                let (mut chosen, worked) = env.blocking(env.timed(choose)).await;
                if let Ok((HandoffReply::Wanted { rest, .. }, _)) = &mut chosen {
                    *rest = self.rest_after(worked);
                }
                chosen
            }
            HandoffRequest::Deliver { keys, mut lengths } => {
                let holds_data = self.inner.cluster.view().topology.holds_data(from);
                if !holds_data && let Some(records) = split(&keys, &lengths, payload.clone()) {
                    let batch = self.without_superseded(records).await?;
                    (lengths, payload) = (batch.lengths, batch.payload.into());
                }
                let reply = self.take(&keys, &lengths, payload.clone()).await?;
                let mut taken: Vec<Keyed> = split(&keys, &lengths, payload).unwrap_or_default();
                taken.retain(|(_, record)| !record.is_empty());
                Ok((reply, taken))
            }
        }
    }

    /// Selects the offered records that this node needs. Blocks on disk.
    fn choose(
        &self,
        from: NodeIndex,
        keys: &[Bytes],
        digests: &[u64],
    ) -> Result<(HandoffReply, Vec<Keyed>), Failure> {
        let mut present = Vec::new();
        let inner = &self.inner;
        let began = inner.env.mono();
        let (mut lacks, mut coming) = (Vec::new(), Vec::new());
        let mut unreadable: usize = 0;
        let keys = keys.iter().map(|key| StoredKey::parse(key.clone()).ok_or_else(malformed));
        let keys: Vec<StoredKey> = keys.collect::<Result<_, _>>()?;
        // Refuse before reserving any key, or other senders of that key would wait for a delivery that never comes.
        if keys.iter().any(|key| self.has_handed_over(key)) {
            return Ok((HandoffReply::Busy, Vec::new()));
        }
        for (place, (key, digest)) in (0u16..).zip(keys.iter().zip(digests)) {
            let held = match inner.replica.read_encoded(key, ReadSource::Disk) {
                Ok(held) => held,
                Err(error) => {
                    unreadable += 1;
                    // Fail if every offered key is unreadable, so that the sender backs off and tries another relay.
                    if unreadable == keys.len() {
                        return Err(Failure::Storage { detail: error.to_string() });
                    }
                    coming.push(place);
                    continue;
                }
            };
            if *digest == ANY_DIGEST
                || held.as_ref().is_some_and(|record| record_digest(record) == *digest)
            {
                // Collect the local record for relaying, unless it may have to be sent in pieces, which only repair supports.
                present.extend(
                    held.filter(|record| record.len() < PIECE_BYTES_MIN)
                        .map(|record| (key.bytes().clone(), record)),
                );
                continue;
            }
            if inner.replica.is_refusing() {
                // This node's disk is full, so most deliveries will fail. Request the record without reserving its key for this
                // sender, because a reservation would only make other senders of the key keep polling.
                lacks.push(place);
                continue;
            }
            match inner.awaited.ask(from, key, began) {
                Holder::This => lacks.push(place),
                Holder::Other => coming.push(place),
                Holder::None => return Ok((HandoffReply::Busy, Vec::new())),
            }
        }
        Ok((HandoffReply::Wanted { lacks, coming, rest: Duration::ZERO }, present))
    }

    /// Joins the delivered records into the replica.
    async fn take(
        &self,
        keys: &[Bytes],
        lengths: &[u32],
        payload: Bytes,
    ) -> Result<HandoffReply, Failure> {
        let inner = &self.inner;
        // Wait, because a rejection would make the peer send the records again. The senders limit the number of waiters.
        let Some(Ok(_turn)) =
            inner.env.until(inner.env.mono().after(TURN_WAIT_MAX), inner.takers.acquire()).await
        else {
            return Ok(HandoffReply::Busy);
        };
        let began = inner.env.mono();
        let work = Work { writes: keys.len(), bytes: payload.len(), ..Work::default() };
        let taken = inner.repair.take_in(keys, lengths, payload).await;
        // Release the reservations even on failure, so that another node with hints can deliver the records.
        let keys: Vec<_> = keys.iter().filter_map(|key| StoredKey::parse(key.clone())).collect();
        inner.awaited.forget(&keys);
        taken?;
        if keys.iter().any(|key| self.has_handed_over(key)) {
            return Ok(HandoffReply::Busy);
        }
        Ok(HandoffReply::Held {
            rest: self.rest_after(work.share_of(inner.env.mono().since(began))),
        })
    }
}

fn malformed() -> Failure {
    Invalid::Message { detail: "an offer has a malformed key".to_owned() }.into()
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::KeyspaceId;

    use super::*;

    const A: NodeIndex = NodeIndex(1);
    const B: NodeIndex = NodeIndex(2);

    fn key(number: usize) -> StoredKey {
        StoredKey::new(KeyspaceId(1), &number.to_be_bytes())
    }

    #[test]
    fn a_record_is_awaited_from_one_holder_until_it_comes_or_is_silent() {
        let awaited = Awaited::default();
        let start = MonoTime::ZERO;
        assert_eq!(awaited.ask(A, &key(1), start), Holder::This);
        assert_eq!(awaited.ask(A, &key(1), start), Holder::This, "asked once more");
        assert_eq!(awaited.ask(B, &key(1), start), Holder::Other);
        assert_eq!(awaited.ask(B, &key(2), start), Holder::This);
        assert_eq!(awaited.ask(B, &key(1), start.after(LEASE)), Holder::This, "A is silent");
        assert_eq!(awaited.ask(A, &key(1), start.after(LEASE)), Holder::Other);
        awaited.forget([&key(1)]);
        assert_eq!(awaited.ask(A, &key(1), start.after(LEASE)), Holder::This);
    }

    #[test]
    fn so_many_are_awaited_and_the_silent_make_room() {
        let awaited = Awaited::default();
        let start = MonoTime::ZERO;
        let all =
            |now| (0..AWAITED_MAX).all(|number| awaited.ask(A, &key(number), now) == Holder::This);
        assert!(all(start));
        assert_eq!(awaited.ask(B, &key(AWAITED_MAX), start), Holder::None);
        assert_eq!(awaited.ask(A, &key(0), start), Holder::This, "it has its place");
        assert_eq!(awaited.ask(B, &key(AWAITED_MAX), start.after(LEASE)), Holder::This);
    }
}
