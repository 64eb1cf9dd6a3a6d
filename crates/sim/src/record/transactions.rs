//! Recognizes the situations of transactions in the frames of one link.

use std::collections::BTreeSet;

use atoll_protocol::codec::decode_payload;
use atoll_protocol::frame::Frame;
use atoll_protocol::record::{Lock, Operand, PartState, Record};
use atoll_protocol::transaction::{KeyStatus, transaction_of};
use atoll_protocol::wire::Call;
use bytes::Bytes;

use super::Recorder;

#[derive(Default)]
pub(super) struct TransactionWatch {
    /// The last claim that was offered, with its key.
    claim: Option<(Lock, Bytes)>,
    /// The request IDs of the questions to this node's drivers that have no reply yet.
    questions: BTreeSet<u64>,
}

impl TransactionWatch {
    pub(super) fn on_call_received(&mut self, recorder: &Recorder, call: &Call, request: u64) {
        if call.method == "transaction.outcome" {
            self.questions.insert(request);
        } else if call.method == "transaction.drive" && call.params.contains("\"contended\"") {
            recorder.reach("transaction at the common driver");
        }
    }

    pub(super) fn on_call_answered(&mut self, recorder: &Recorder, reply: &Frame) {
        // The number is the variant of the reply.
        let status = || decode_payload::<(u32, KeyStatus)>(&reply.payload);
        if self.questions.remove(&reply.request)
            && matches!(status(), Ok((_, KeyStatus::Kept(_) | KeyStatus::Written(_))))
        {
            recorder.reach("get answered by a driver");
        }
    }

    pub(super) fn on_offer_sent(&mut self, recorder: &Recorder, key: &Bytes, offer: &Bytes) {
        if transaction_of(key).is_none() {
            return;
        }
        let head = Operand::decode(offer.clone()).map(|operand| operand.head().clone());
        let Ok(record) = head.or_else(|_| Record::decode(offer.clone())) else { return };
        if record.verdict().is_some_and(|verdict| verdict.state == PartState::Staged) {
            recorder.reach("staged decision");
            // A resolver's round has a later term.
            if record
                .accepted()
                .zip(record.verdict())
                .is_some_and(|(round, staged)| round.term != staged.attempt)
            {
                recorder.reach("staged decision resolved");
            }
        }
        let Some(lock) = record.claim().map(|claim| claim.holder.lock) else { return };
        let before = self.claim.replace((lock, key.clone()));
        if before.is_some_and(|(group, other)| group == lock && other != *key) {
            recorder.reach("group of several transactions");
        }
        // A round that leaves the claim alone is not listed. The proposer of the claim may only be repeating its own.
        let rounds = record.accepted().zip(record.rounds().first());
        if rounds.is_some_and(|(now, listed)| now.term.incarnation != listed.term.incarnation) {
            recorder.reach("retry met a claim");
        }
    }
}
