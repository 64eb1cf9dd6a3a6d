//! Linearizable gets, and touches, of serial keys.
//!
//! A get reads a majority and counts only write-backs that are votes. If it is outvoted, or its result has a pending Paxos
//! promise or an expired value, the proposer decides a change that only reads.

use atoll_protocol::serial::{Action, Change, is_settled, read_level, write_level};
use atoll_protocol::wire::Failure;
use bytes::Bytes;

use crate::request::coordinator::failure::not_applied;
use crate::request::coordinator::{Answer, Coordinator, Decided, Get, GetAnswer, KeyChange};

impl Get {
    /// Whether the get must return a result decided by consensus, including whether the value has expired. Such a result also
    /// satisfies session guarantees.
    pub fn is_linearizable(&self) -> bool {
        self.target.keyspace.id.is_serial()
            && (read_level(self.level) == write_level(self.level)
                || self.at_least.is_some()
                || self.ttl.is_some())
    }
}

impl Coordinator {
    pub(in crate::request::coordinator) fn get_serial(&self, get: Get, answer: Answer<GetAnswer>) {
        let get = Get { level: write_level(get.level), at_least: None, ..get };
        if get.ttl.is_some() {
            return self.read_at_proposer(get, answer);
        }
        match self.enter() {
            Ok(slot) => self.read(slot, get, answer),
            Err(failure) => answer(Err(failure)),
        }
    }

    /// The callback for the quorum read of `get`. For a linearizable get it passes a result to `answer` only if it needs no Paxos
    /// round, that is, if it has no pending promise and no expired value.
    pub(in crate::request::coordinator) fn settling(
        &self,
        get: &Get,
        answer: Answer<GetAnswer>,
    ) -> Answer<GetAnswer> {
        if !get.is_linearizable() {
            return answer;
        }
        let this = self.clone();
        let again = get.clone();
        Box::new(move |read: Result<GetAnswer, Failure>| match read {
            Ok(found) if is_settled(&found.record, this.inner.env.wall()) => answer(Ok(found)),
            Ok(_) | Err(Failure::Unavailable { .. }) => this.read_at_proposer(again, answer),
            Err(failure) => {
                this.report_refused(again.subject(), &failure);
                answer(Err(failure));
            }
        })
    }

    pub(super) fn read_at_proposer(&self, get: Get, answer: Answer<GetAnswer>) {
        let Get { target, level, ttl, deadline, arrival, .. } = get;
        let change = Change::always(ttl.map_or(Action::Read, Action::Touch));
        let found = |Decided { reply, record, .. }| {
            let record = record.ok_or_else(|| Failure::Internal {
                detail: "the proposer returned no record".to_owned(),
            })?;
            Ok(GetAnswer { record, answered: reply.acknowledged.acked, touched_at: None })
        };
        let request =
            KeyChange { target, level, change, value: Bytes::new(), hops: 0, deadline, arrival };
        self.change(
            request,
            Box::new(move |decided| answer(decided.map_err(not_applied).and_then(found))),
        );
    }
}
