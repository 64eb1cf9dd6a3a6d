//! Reads from peers: calls that are timed, counted while in flight, and can be cancelled remotely.
//!
//! 1. [`Peers::begin_read`] sends the request. The task that receives the reply runs the callback directly.
//! 2. The latency is added to the peer's statistics (`latency`), as is the elapsed time of a cancelled or timed-out read.
//! 3. [`ReadCall::call_off`] forgets the call and sends a cancel frame, which may overtake the request.
//!
//! Invariants
//! - A read counts as in flight exactly while its call is registered: until the reply arrives, the link breaks, or its
//!   [`ReadCall`] is dropped or cancelled. Dropping sends nothing.
//! - The callback runs at most once, and never after the `ReadCall` was dropped.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::frame::Frame;
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{self, Envelope, Extended, PeerNotice, PeerReply, PeerRequest};
use bytes::Bytes;

use super::peers::Peers;
use super::requests::Invocation;
use super::rpc::CallError;
use super::{Link, SendFailure};

/// A read in flight. Dropping it abandons the read.
pub struct ReadCall {
    peers: Arc<Peers>,
    to: NodeIndex,
    id: u64,
    began: MonoTime,
    deadline: MonoTime,
    link: Arc<dyn Link>,
}

/// The result of a read: the reply and its payload, [`CallError::Lost`] or [`CallError::Malformed`].
pub type ReadAnswer = Result<(PeerReply, Bytes), CallError>;

impl Peers {
    /// Sends a read that was planned in epoch `planned`. `then` runs on the task that receives the reply, and must not block. It
    /// also runs after the deadline: the caller has its own timer, and drops the call on timeout.
    ///
    /// # Errors
    /// [`SendFailure`]; the peer was not asked.
    pub fn begin_read(
        self: &Arc<Self>,
        (to, planned): (NodeIndex, Epoch),
        request: &PeerRequest,
        deadline: MonoTime,
        then: impl FnOnce(ReadAnswer) + Send + 'static,
    ) -> Result<ReadCall, SendFailure> {
        self.begin_extended_read(
            self.invoke(to, request, deadline).planned(planned),
            |answer, _| then(answer),
        )
    }

    /// [`begin_read`](Peers::begin_read) with extensions and a payload. `then` also gets the holders that the reply names.
    pub(crate) fn begin_extended_read(
        self: &Arc<Self>,
        request: Invocation<'_>,
        then: impl FnOnce(ReadAnswer, &[NodeIndex]) + Send + 'static,
    ) -> Result<ReadCall, SendFailure> {
        let link = request.link().ok_or(SendFailure::Closed)?;
        let (peers, to, deadline) = (self.clone(), request.to, request.deadline);
        let began = self.env.mono();
        self.reads_of(to).begin(began);
        let complete = move |frame: Option<Frame>| {
            peers.reads_of(to).end();
            let Some(frame) = frame else { return then(Err(CallError::Lost), &[]) };
            peers.note_read(to, began);
            match wire::from_extended_frame(&frame).and_then(Extended::refuse_critical) {
                Ok(Extended { message, extensions, .. }) => then(
                    Ok((message, frame.payload)),
                    extensions.holders.as_deref().unwrap_or_default(),
                ),
                Err(_) => then(Err(CallError::Malformed), &[]),
            }
        };
        let id = self.calls.register(link.id, Box::new(complete));
        let sent = request.send(&link, id, began);
        // After a failure, dropping `call` unregisters it and decrements the in-flight count.
        let call = ReadCall { peers: self.clone(), to, id, began, deadline, link: link.link };
        sent.map(|_| call)
    }

    /// The 99th percentile of the read latency of `peer`; `None` with too few samples.
    pub fn read_p99(&self, peer: NodeIndex) -> Option<Duration> {
        self.reads_of(peer).p99()
    }

    /// Whether reads wait in a queue at `peer`.
    pub(crate) fn has_read_queue(&self, peer: NodeIndex) -> bool {
        self.reads_of(peer).has_queue(|| self.rtt(peer))
    }

    /// The estimated cost of one more read from `peer`, for ranking the peers of one datacenter.
    pub fn read_cost(&self, peer: NodeIndex, now: MonoTime) -> Duration {
        let rtt = self.rtt(peer).unwrap_or(Duration::MAX);
        self.reads_of(peer).cost(rtt, now)
    }
}

impl ReadCall {
    /// Cancels the read and notifies the peer, unless the reply has already arrived.
    pub fn call_off(self) {
        let peers = &self.peers;
        if !self.forget() {
            return;
        }
        peers.note_read(self.to, self.began);
        let notice = PeerNotice::Cancel { request: self.id };
        let envelope = Envelope { request: 0, epoch: peers.epoch(), budget: None };
        let Ok(frame) = wire::to_frame(&notice, Bytes::new(), envelope) else { return };
        if let Err(error) = self.link.send(frame) {
            // Harmless: the peer's reply will be ignored.
            tracing::debug!(peer = %self.to, %error, "cancel not sent");
        }
    }

    /// Unregisters the read. Returns false if it had already ended.
    fn forget(&self) -> bool {
        let was_in_flight = self.peers.calls.forget(self.id);
        if was_in_flight {
            self.peers.reads_of(self.to).end();
        }
        was_in_flight
    }
}

impl Drop for ReadCall {
    fn drop(&mut self) {
        if self.forget() && self.peers.env.mono() >= self.deadline {
            self.peers.note_read(self.to, self.began);
        }
    }
}
