//! Sends requests to peers and awaits their replies, with a deadline.

use atoll_protocol::frame::{Frame, HEADER_BYTES};
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wan::{Class, Traffic};
use atoll_protocol::wire::{
    self, Envelope, Extended, Extensions, PeerReply, PeerRequest, cut_reason,
};
use bytes::Bytes;

use super::PeerLink;
use super::peers::Peers;
use super::rpc::{CallError, Calls};

/// A peer's answer.
#[derive(Clone, Debug)]
pub struct Answered {
    /// The reply message.
    pub reply: PeerReply,
    /// The reply's payload.
    pub payload: Bytes,
    /// The combined size of the request and reply frames.
    pub wire_bytes: usize,
    /// The extensions of the reply.
    pub extensions: Extensions,
}

impl Peers {
    /// Sends a request and waits for its reply and the reply's payload.
    ///
    /// # Errors
    /// [`CallError`]; only `NotSent` says that the peer did nothing.
    ///
    /// # Cancellation
    /// Dropping the future forgets the call; the peer may still carry it out.
    pub async fn call(
        &self,
        to: NodeIndex,
        request: &PeerRequest,
        payload: Bytes,
        deadline: MonoTime,
    ) -> Result<(PeerReply, Bytes), CallError> {
        self.call_planned((to, self.epoch()), request, payload, deadline).await
    }

    /// Makes a call that belongs to a request planned in epoch `planned`.
    ///
    /// # Errors
    /// As [`call`](Peers::call).
    ///
    /// # Cancellation
    /// As [`call`](Peers::call).
    pub async fn call_planned(
        &self,
        (to, planned): (NodeIndex, Epoch),
        request: &PeerRequest,
        payload: Bytes,
        deadline: MonoTime,
    ) -> Result<(PeerReply, Bytes), CallError> {
        self.call_extended(to, planned, request.into(), payload, deadline).await
    }

    /// [`call_planned`](Peers::call_planned) with extensions.
    pub(crate) async fn call_extended(
        &self,
        to: NodeIndex,
        planned: Epoch,
        request: Extended<&PeerRequest>,
        payload: Bytes,
        deadline: MonoTime,
    ) -> Result<(PeerReply, Bytes), CallError> {
        let traffic = Traffic::of_request(request.message, deadline);
        let answered = self.call_as(to, planned, request, payload, traffic, deadline).await?;
        Ok((answered.reply, answered.payload))
    }

    /// Sends `request` and converts the reply with `read`. An error message is truncated to the wire format's limit.
    pub async fn query<T>(
        &self,
        to: NodeIndex,
        request: &PeerRequest,
        deadline: MonoTime,
        read: impl FnOnce(PeerReply) -> Option<T>,
    ) -> Result<T, String> {
        let result = match self.call(to, request, Bytes::new(), deadline).await {
            Ok((PeerReply::Failed(failure), _)) => Err(failure.to_string()),
            Ok((reply, _)) => read(reply).ok_or_else(|| "it answered something else".to_owned()),
            Err(error) => Err(error.to_string()),
        };
        result.map_err(cut_reason)
    }

    /// Like [`call`](Peers::call), but also returns the number of bytes transferred.
    ///
    /// # Errors
    /// As [`call`](Peers::call).
    ///
    /// # Cancellation
    /// As [`call`](Peers::call).
    pub async fn call_counted(
        &self,
        to: NodeIndex,
        request: &PeerRequest,
        payload: Bytes,
        deadline: MonoTime,
    ) -> Result<Answered, CallError> {
        self.call_as(
            to,
            self.epoch(),
            request.into(),
            payload,
            Traffic::of_request(request, deadline),
            deadline,
        )
        .await
    }

    /// A call with an explicit priority. A bulk transfer to another datacenter outlasts its deadline while it makes progress.
    pub(crate) async fn call_as(
        &self,
        to: NodeIndex,
        planned: Epoch,
        request: Extended<&PeerRequest>,
        payload: Bytes,
        traffic: Traffic,
        deadline: MonoTime,
    ) -> Result<Answered, CallError> {
        let open = self.newest(to).ok_or(CallError::NotSent)?;
        self.call_on(
            &PeerLink { peer: to, id: open.id, link: open.link },
            planned,
            request,
            payload,
            traffic,
            deadline,
        )
        .await
    }

    /// Makes a call on a specific link.
    pub(super) async fn call_on(
        &self,
        to: &PeerLink,
        planned: Epoch,
        request: Extended<&PeerRequest>,
        payload: Bytes,
        traffic: Traffic,
        mut deadline: MonoTime,
    ) -> Result<Answered, CallError> {
        let (id, mut reply) = self.calls.register_waiting(to.id);
        let _forget = Forget { calls: &self.calls, id };
        let timeout = deadline.since(self.env.mono());
        let envelope =
            Envelope { request: id, epoch: self.epoch_of(planned), budget: Some(timeout) };
        let frame = request.to_frame(payload, envelope).map_err(|_| CallError::NotSent)?;
        let sent_bytes = bytes_of(&frame);
        self.wan.send(to.peer, to.id, &*to.link, frame, traffic).map_err(|_| CallError::NotSent)?;
        let frame = loop {
            if let Some(frame) = self.env.until(deadline, &mut reply).await {
                break frame.map_err(|_| CallError::Lost)?;
            }
            let path = self.wan.path_to(to.peer).filter(|_| traffic.class == Class::Bulk);
            let extended =
                path.and_then(|path| path.bulk_progress(to.id)).map(|at| at.after(timeout));
            deadline = extended.filter(|at| *at > self.env.mono()).ok_or(CallError::Deadline)?;
        };
        let decoded = wire::from_extended_frame(&frame).and_then(Extended::refuse_critical);
        let Extended { message: reply, extensions, .. } =
            decoded.map_err(|_| CallError::Malformed)?;
        let wire_bytes = sent_bytes + bytes_of(&frame);
        Ok(Answered { reply, payload: frame.payload, wire_bytes, extensions })
    }

    /// Gives a reply to the call that waits for it.
    pub fn complete(&self, reply: Frame) {
        self.calls.complete(reply);
    }
}

/// Bytes of a frame on the wire, without those of QUIC.
fn bytes_of(frame: &Frame) -> usize {
    HEADER_BYTES + frame.meta.len() + frame.payload.len()
}

/// Forgets a call when its caller stops waiting, for whatever reason.
struct Forget<'a> {
    calls: &'a Calls,
    id: u64,
}

impl Drop for Forget<'_> {
    fn drop(&mut self) {
        self.calls.forget(self.id);
    }
}
