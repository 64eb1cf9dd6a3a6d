//! A flow: a FIFO queue of frames that may be sent together in one batch (a bundle).

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use crate::frame::Frame;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::MonoTime;
use crate::wan::bundle::Fragment;
use crate::wan::{Channel, Class, Scope, Traffic};

/// Requests above this size have their own channel, so that smaller ones do not wait for them.
const LARGE_BYTES: usize = 64 * 1_024;

/// Frames without a payload bypass flow control up to this size, because their senders already limit how many there are.
const SIGNAL_BYTES: usize = 512;

/// How long a write that no client waits for is held for batching.
const REPLICATION_DELAY: Duration = Duration::from_millis(5);

/// How long the acknowledgement of a write that no client waits for is held for batching.
pub(super) const ACK_DELAY: Duration = Duration::from_millis(60);

/// Once this many bytes are queued, they are sent without waiting for the batching delay.
const BATCH_BYTES: usize = 8 * 1_024;

/// The kinds of queues, in priority order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Queue {
    /// Short requests and replies.
    Signal,
    /// Acknowledgements of asynchronous writes.
    Ack,
    Request,
    LargeRequest,
    Replication,
    Bulk,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FlowKey {
    pub(super) queue: Queue,
    pub(super) scope: Scope,
    /// Frames without a payload, such as digests, get their own queue, so that the next page of a transfer can be negotiated
    /// while the records of the current one are sent.
    has_payload: bool,
}

#[derive(Debug, Default)]
pub(super) struct Flow {
    frames: VecDeque<Queued>,
    bytes: usize,
    /// The unsent rest of the first frame, once it is fragmented.
    rest: Option<(Fragment, Bytes)>,
    /// The sequence number of the last bundle sent from this queue. It is used to serve the queues in round-robin order.
    pub(super) served: u64,
}

#[derive(Debug)]
struct Queued {
    frame: Frame,
    since: MonoTime,
    expires: Option<MonoTime>,
}

impl Queue {
    pub(super) fn channel(self) -> Option<Channel> {
        match self {
            Self::Signal | Self::Ack => None,
            Self::Request => Some(Channel::Request),
            Self::LargeRequest => Some(Channel::LargeRequest),
            Self::Replication | Self::Bulk => Some(Channel::Background),
        }
    }

    pub(super) fn class(self) -> Class {
        match self {
            Self::Signal | Self::Ack => Class::Control,
            Self::Request | Self::LargeRequest => Class::Request,
            Self::Replication => Class::Replication,
            Self::Bulk => Class::Bulk,
        }
    }
}

impl FlowKey {
    pub(super) fn of(frame: &Frame, traffic: Traffic) -> Self {
        let has_payload = !frame.payload.is_empty();
        let is_signal = !has_payload && frame.encoded_len() <= SIGNAL_BYTES;
        let queue = match traffic.class {
            Class::Control => Queue::Signal,
            Class::Replication if is_signal => Queue::Ack,
            Class::Request if seeded_bug(Mutant::RequestsQueueBehindBulk) => Queue::Bulk,
            _ if is_signal => Queue::Signal,
            Class::Request if frame.encoded_len() > LARGE_BYTES => Queue::LargeRequest,
            Class::Request => Queue::Request,
            Class::Replication => Queue::Replication,
            Class::Bulk => Queue::Bulk,
        };
        Self { queue, scope: traffic.scope, has_payload }
    }
}

impl Flow {
    pub(super) fn push(&mut self, now: MonoTime, frame: Frame, expires: Option<MonoTime>) {
        self.bytes += frame.encoded_len();
        self.frames.push_back(Queued { frame, since: now, expires });
    }

    /// The number of queued frames and their total bytes, including a frame that is partly sent.
    pub(super) fn size(&self) -> (usize, usize) {
        debug_assert_eq!(self.frames.is_empty(), self.bytes == 0, "every frame is counted once");
        (self.frames.len(), self.bytes)
    }

    /// When its first frame was queued.
    pub(super) fn since(&self) -> Option<MonoTime> {
        self.frames.front().map(|queued| queued.since)
    }

    /// When the batching delay of the oldest queued frame ends, so that it may be sent; `None` if the queue is empty.
    pub(super) fn ready_at(&self, queue: Queue) -> Option<MonoTime> {
        let delay = match queue {
            Queue::Ack if self.bytes < BATCH_BYTES => ACK_DELAY,
            Queue::Replication if self.bytes < BATCH_BYTES => REPLICATION_DELAY,
            _ => Duration::ZERO,
        };
        Some(self.since()?.after(delay))
    }

    /// Removes the body of the bundle `sequence`: whole frames of at most `limit` bytes, or a fragment.
    pub(super) fn take(
        &mut self,
        now: MonoTime,
        sequence: u64,
        limit: usize,
    ) -> (Bytes, Option<Fragment>) {
        assert!(sequence > self.served, "sequence numbers increase");
        self.served = sequence;
        let mut body = BytesMut::new();
        while self.rest.is_none()
            && let Some(Queued { frame, expires, .. }) = self.frames.front()
        {
            if expires.is_none_or(|at| now < at) {
                if !body.is_empty() && body.len() + frame.encoded_len() > limit {
                    break;
                }
                frame.encode_into(&mut body);
            }
            if body.len() > limit {
                let first = Fragment { frame: sequence, offset: 0, total: body.len() };
                self.rest = Some((first, body.split().freeze()));
            } else {
                self.pop();
            }
        }
        let Some((fragment, mut rest)) = self.rest.take() else { return (body.freeze(), None) };
        assert_eq!(fragment.offset + rest.len(), fragment.total, "fragments are contiguous");
        let body = rest.split_to(limit.min(rest.len()));
        if rest.is_empty() {
            self.pop();
        } else {
            self.rest = Some((Fragment { offset: fragment.offset + body.len(), ..fragment }, rest));
        }
        (body, Some(fragment))
    }

    fn pop(&mut self) {
        self.bytes -= self.frames.pop_front().map_or(0, |queued| queued.frame.encoded_len());
    }
}
