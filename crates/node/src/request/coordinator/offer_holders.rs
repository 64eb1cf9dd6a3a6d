//! Applies the quorum rule of local reads (`holders.rs`) to accepts. Prepares reveal nothing, and hidden keys have no marks.

use std::sync::Arc;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::local_reads::KeyState;
use atoll_protocol::put::Members;
use atoll_protocol::transaction::transaction_of;
use atoll_protocol::wire::{Acknowledged, Failure};
use futures_util::FutureExt;
use tokio::sync::oneshot;

use super::driver::Run;
use super::holders::{Lagging, Revealing};
use super::running_offers::{OfferBatch, RunningOffers};
use crate::mutants::{Mutant, seeded_bug};

/// The holders of the keys of a batch.
#[derive(Default)]
pub(super) struct OfferHolders {
    /// The holders that votes have named for some members.
    named: Vec<(Members, NodeIndex)>,
    /// The holders whose votes a member waits for, although it has a majority.
    awaited: Vec<(usize, NodeIndex, oneshot::Sender<()>)>,
}

impl OfferHolders {
    pub(super) fn note_named(&mut self, members: Members, named: &[NodeIndex]) {
        self.named.extend(named.iter().map(|holder| (members, *holder)));
    }

    /// Takes the receipts that `members` expect from `holder`. Dropping one reports that the holder lacks the offer.
    pub(super) fn take_receipts(
        &mut self,
        members: Members,
        holder: NodeIndex,
    ) -> impl Iterator<Item = oneshot::Sender<()>> {
        let is_meant = move |(index, awaited, _): &mut (usize, NodeIndex, _)| {
            *awaited == holder && has(members, *index)
        };
        self.awaited.extract_if(.., is_meant).map(|(_, _, receipt)| receipt)
    }
}

impl RunningOffers {
    /// Takes over the answers of those `members`, which a majority has `acknowledged`, that must wait for holders.
    pub(super) fn await_holders(
        self: &Arc<Self>,
        run: &mut Run<OfferBatch>,
        members: Members,
        acknowledged: &Acknowledged,
    ) {
        let (inner, OfferBatch { target, params, .. }) = (&self.coordinator.inner, &self.operation);
        if run.state.holders.named.is_empty()
            && !inner.cluster.ever_had_local_reads(target.keyspace.id)
            || seeded_bug(Mutant::WriteSkipsHolder)
        {
            return;
        }
        for index in members.indices() {
            let member = run.state.member(index);
            let is_accept = member.sent.as_ref().is_some_and(|(offer, _)| offer.promise.is_none());
            if !is_accept || transaction_of(&member.key).is_some() {
                continue;
            }
            let (partition, deadline) = (member.partition, member.deadline);
            let key = KeyState::new(member.stored.as_bytes(), None);
            let mut named = inner.leases.named(target.keyspace.id, partition);
            let by_votes = run.state.holders.named.iter().filter(|(of, _)| has(*of, index));
            named.extend(by_votes.map(|(_, holder)| *holder));
            for (_, machine) in run.machine.machines(Members::one(index)) {
                named.retain(|holder| !machine.is_acknowledged_by(*holder));
            }
            let answer = run.state.member_mut(index).answer.take_if(|_| !named.is_empty());
            let Some(answer) = answer else { continue };
            let lagging = named.into_iter().map(|holder| {
                let (sender, receipt) = oneshot::channel();
                run.state.holders.awaited.push((index, holder, sender));
                Lagging::new(holder, Some(Box::pin(receipt.map(|it| it.is_ok()))), key, partition)
            });
            let (acknowledged, unknown) =
                (acknowledged.clone(), Failure::nothing_acked(params.level));
            let then = move |is_clear| {
                drop(answer.send(if is_clear { Ok(acknowledged) } else { Err(unknown) }));
            };
            let request = Revealing::of(target, params.arrival.at, deadline);
            self.coordinator.clear(
                request,
                lagging.collect(),
                Box::new(self.clone()),
                Box::new(then),
            );
        }
    }
}

fn has(members: Members, index: usize) -> bool {
    !(members & Members::one(index)).is_empty()
}
