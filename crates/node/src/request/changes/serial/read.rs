//! Linearizable gets whose quorum read is not settled, and touches: the proposer decides a change that returns the cell.

use atoll_protocol::serial::{Action, Change};
use atoll_protocol::wire::Failure;
use bytes::Bytes;

use crate::request::changes::{Decided, KeyChange, KeyChanges};
use crate::request::coordinator::{Answer, Get, GetAnswer, not_applied};

impl KeyChanges {
    pub(in crate::request::changes) fn read_at_proposer(
        &self,
        get: Get,
        answer: Answer<GetAnswer>,
    ) {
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
