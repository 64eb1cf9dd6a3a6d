//! Linearizable gets, and touches, of serial keys.
//!
//! A get reads a majority and counts only write-backs that are votes. If it is outvoted, or its result has a pending Paxos
//! promise, a lock or an expired value, `request::changes` completes it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use atoll_protocol::serial::{is_settled, read_level, write_level};
use atoll_protocol::wire::Failure;

use super::{Answer, Coordinator, Get, GetAnswer, answer_of};

/// Completes the gets that need a change of their key. `request::changes` implements it.
pub(in crate::request) trait ChangingGets: Send + Sync {
    /// Completes a linearizable get, or a touch of a serial key. `found` is the unsettled result of its quorum read, if any.
    fn settle(self: Arc<Self>, get: Get, found: Option<GetAnswer>, answer: Answer<GetAnswer>);

    /// Raises the TTL of a merged key to at least `ttl`, and then reads the key.
    fn touch(self: Arc<Self>, get: Get, ttl: Duration, answer: Answer<GetAnswer>);
}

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
    /// Sets the component that completes the gets which need a change. Later calls are ignored.
    pub(in crate::request) fn set_changing_gets(&self, changes: Weak<dyn ChangingGets>) {
        self.inner.changing_gets.get_or_init(|| changes);
    }

    pub(super) fn changing_gets(&self) -> Option<Arc<dyn ChangingGets>> {
        self.inner.changing_gets.get()?.upgrade()
    }

    /// Reads the replicas, and returns their record even if it has a promise, a lock or an expired value.
    pub(in crate::request) async fn read_unsettled(&self, get: Get) -> Result<GetAnswer, Failure> {
        let slot = self.enter()?;
        answer_of(|answer| self.begin_get(slot, get, answer))
            .await
            .unwrap_or_else(|_| Err(self.stopping()))
    }

    fn settle(&self, get: Get, found: Option<GetAnswer>, answer: Answer<GetAnswer>) {
        match self.changing_gets() {
            Some(changes) => changes.settle(get, found, answer),
            None => answer(Err(self.stopping())),
        }
    }

    pub(super) fn get_serial(&self, get: Get, answer: Answer<GetAnswer>) {
        let get = Get { level: write_level(get.level), at_least: None, ..get };
        if get.ttl.is_some() {
            return self.settle(get, None, answer);
        }
        match self.enter() {
            Ok(slot) => self.read(slot, get, answer),
            Err(failure) => answer(Err(failure)),
        }
    }

    /// The callback for the quorum read of `get`. For a linearizable get it passes a result to `answer` only if it needs no Paxos
    /// round, that is, if it has no pending promise and no expired value.
    pub(super) fn settling(&self, get: &Get, answer: Answer<GetAnswer>) -> Answer<GetAnswer> {
        if !get.is_linearizable() {
            return answer;
        }
        let this = self.clone();
        let again = get.clone();
        Box::new(move |read: Result<GetAnswer, Failure>| match read {
            Ok(found) if is_settled(&found.record, this.inner.env.wall()) => answer(Ok(found)),
            Ok(found) => this.settle(again, Some(found), answer),
            Err(Failure::Unavailable { .. }) => this.settle(again, None, answer),
            Err(failure) => {
                this.report_refused(again.subject(), &failure);
                answer(Err(failure));
            }
        })
    }
}
