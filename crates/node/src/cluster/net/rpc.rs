//! The registry of calls in flight: requests to peers that await a reply.
//!
//! A call is registered before its frame is queued, completed by the reader of the link, and failed when that link
//! breaks. Its id is unique within the process.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use atoll_protocol::frame::Frame;
use atoll_protocol::report::NO_REPLY;
use atoll_protocol::wire::{Failure, cut_reason};
use tokio::sync::oneshot;

use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Sizing;
use crate::runtime::sharded::Sharded;

/// Number of a link within this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkId(pub(super) u64);

#[cfg(test)]
impl LinkId {
    /// A link that does not exist.
    pub(crate) fn of_test(number: u64) -> Self {
        Self(number)
    }
}

/// Why a call has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The request never left this node.
    #[error("not connected")]
    NotSent,
    /// The link broke after the request was queued: the peer may have carried it out.
    #[error("the connection broke before the reply came")]
    Lost,
    /// The deadline passed: the peer may have carried it out, or may still.
    #[error("{NO_REPLY}")]
    Deadline,
    /// The reply could not be understood.
    #[error("malformed reply")]
    Malformed,
}

/// Why a call has no result.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum InvokeError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("{0}")]
    Failed(Failure),
    #[error("it answered something else")]
    OtherReply,
}

impl From<InvokeError> for String {
    fn from(error: InvokeError) -> Self {
        cut_reason(error.to_string())
    }
}

/// The calls of one node.
#[derive(Default)]
pub(super) struct Calls {
    next: AtomicU64,
    waiting: Sharded<BTreeMap<u64, Waiting>>,
}

struct Waiting {
    link: LinkId,
    then: Then,
}

/// The callback for a reply; it gets `None` if the link broke first. It must not block.
pub(super) type Then = Box<dyn FnOnce(Option<Frame>) + Send>;

impl Calls {
    pub(super) fn new(sizing: Sizing) -> Self {
        Self { waiting: Sharded::new(sizing), ..Self::default() }
    }

    /// Registers a call on `link`. `then` is called once at most: not if the call is forgotten.
    pub(super) fn register(&self, link: LinkId, then: Then) -> u64 {
        let id = self.next.fetch_add(1, Ordering::Relaxed) + 1;
        let id = if seeded_bug(Mutant::RequestIdReused) { id % 16 } else { id };
        // A seeded bug can reuse an ID. Drop the entry that it replaces outside the lock.
        let before = self.waiting.lock(id).insert(id, Waiting { link, then });
        drop(before);
        id
    }

    /// Registers a call and returns a receiver for its reply. The receiver fails if the link breaks.
    pub(super) fn register_waiting(&self, link: LinkId) -> (u64, oneshot::Receiver<Frame>) {
        let (reply, receiver) = oneshot::channel();
        let then = move |frame: Option<Frame>| {
            if let Some(frame) = frame {
                // The caller may have stopped waiting.
                let _ = reply.send(frame);
            }
        };
        (self.register(link, Box::new(then)), receiver)
    }

    /// Gives `frame` to the call that it answers; a reply to a call that has ended is dropped.
    pub(super) fn complete(&self, frame: Frame) {
        let waiting = self.waiting.lock(frame.request).remove(&frame.request);
        if let Some(waiting) = waiting {
            (waiting.then)(Some(frame));
        }
    }

    /// Unregisters a call whose caller stopped waiting. Returns true if it was still in flight.
    pub(super) fn forget(&self, id: u64) -> bool {
        let waiting = self.waiting.lock(id).remove(&id);
        waiting.is_some()
    }

    /// Fails every call on `link`.
    pub(super) fn fail_link(&self, link: LinkId) {
        let failed: Vec<_> = self
            .waiting
            .each()
            .flat_map(|mut calls| {
                calls.extract_if(.., |_, waiting| waiting.link == link).collect::<Vec<_>>()
            })
            .collect();
        for (_, waiting) in failed {
            (waiting.then)(None);
        }
    }
}
