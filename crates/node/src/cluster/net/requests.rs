//! Sends requests to peers and awaits their replies, with a deadline.

use atoll_protocol::frame::{Frame, HEADER_BYTES};
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wan::{Class, Traffic};
use atoll_protocol::wire::{self, Envelope, Extended, Extensions, PeerReply, PeerRequest};
use bytes::Bytes;

use super::peers::{OpenLink, Peers};
use super::rpc::{CallError, Calls, InvokeError};
use super::{PeerLink, SendFailure};
use crate::runtime::env::BoxFuture;

/// A function that extracts the contents of the expected variant of a reply.
macro_rules! variant {
    ($pattern:pat => $contents:expr) => {
        |reply| if let $pattern = reply { Some($contents) } else { None }
    };
}
pub(crate) use variant;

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

/// A call that is sent when it is awaited. Dropping the future forgets the call; the peer may still carry it out.
#[must_use]
pub(crate) struct Invocation<'a, M = PeerRequest> {
    pub(super) peers: &'a Peers,
    pub(super) to: NodeIndex,
    pub(super) message: &'a M,
    pub(super) deadline: MonoTime,
    pub(super) traffic: Option<Traffic>,
    planned: Option<Epoch>,
    payload: Bytes,
    extensions: Option<&'a Extensions>,
    link: Option<&'a PeerLink>,
}

impl Peers {
    /// Calls a peer with a [`PeerMethod`](super::PeerMethod), or with a released [`PeerRequest`].
    pub(crate) fn invoke<'a, M>(
        &'a self,
        to: NodeIndex,
        message: &'a M,
        deadline: MonoTime,
    ) -> Invocation<'a, M> {
        let (traffic, planned, payload, extensions, link) = Default::default();
        Invocation {
            peers: self,
            to,
            message,
            deadline,
            traffic,
            planned,
            payload,
            extensions,
            link,
        }
    }

    /// Gives a reply to the call that waits for it.
    pub fn complete(&self, reply: Frame) {
        self.calls.complete(reply);
    }
}

impl<'a, M> Invocation<'a, M> {
    pub(crate) fn payload(self, payload: Bytes) -> Self {
        Self { payload, ..self }
    }

    /// Sets the epoch in which the request was planned. The default is the current one.
    pub(crate) fn planned(self, epoch: Epoch) -> Self {
        Self { planned: Some(epoch), ..self }
    }

    /// Overrides the priority. A bulk transfer to another datacenter outlasts its deadline while it makes progress.
    pub(crate) fn traffic(self, traffic: Traffic) -> Self {
        Self { traffic: Some(traffic), ..self }
    }

    pub(crate) fn extensions(self, extensions: &'a Extensions) -> Self {
        Self { extensions: Some(extensions), ..self }
    }

    /// Uses `link` instead of the newest one.
    pub(crate) fn on(self, link: &'a PeerLink) -> Self {
        Self { link: Some(link), ..self }
    }

    /// The same call with its encoded `message`.
    pub(super) fn encoded(self, message: &'a PeerRequest) -> Invocation<'a> {
        let Self { peers, to, deadline, traffic, planned, payload, extensions, link, .. } = self;
        Invocation { peers, to, message, deadline, traffic, planned, payload, extensions, link }
    }
}

impl<'a> IntoFuture for Invocation<'a> {
    type Output = Result<(PeerReply, Bytes), CallError>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async { self.in_full().await.map(|answered| (answered.reply, answered.payload)) })
    }
}

impl Invocation<'_> {
    /// Converts the reply with `read`. An error message is truncated to the wire format's limit.
    pub(crate) async fn read<T>(
        self,
        read: impl FnOnce(PeerReply) -> Option<T>,
    ) -> Result<T, String> {
        Ok(self.decode(|reply, _| read(reply)).await?)
    }

    pub(crate) async fn decode<T>(
        self,
        decode: impl FnOnce(PeerReply, Bytes) -> Option<T>,
    ) -> Result<T, InvokeError> {
        match self.await? {
            (PeerReply::Failed(failure), _) => Err(InvokeError::Failed(failure)),
            (reply, payload) => decode(reply, payload).ok_or(InvokeError::OtherReply),
        }
    }

    /// The reply with its extensions and size.
    ///
    /// A bulk call between datacenters waits as long as bulk data moves, because it may be queued behind that. It does not wait for
    /// the data of later calls, which steady traffic never lets end.
    pub(crate) async fn in_full(self) -> Result<Answered, CallError> {
        let Self { peers, mut deadline, .. } = self;
        let (to, class) = (self.link().ok_or(CallError::NotSent)?, self.priority().class);
        let (id, mut reply) = peers.calls.register_waiting(to.id);
        let _forget = Forget { calls: &peers.calls, id };
        let now = peers.env.mono();
        let timeout = deadline.since(now);
        let sent_bytes = self.send(&to, id, now).map_err(|_| CallError::NotSent)?;
        let mut delivered_by = None;
        loop {
            if let Some(frame) = peers.env.until(deadline, &mut reply).await {
                return Answered::decode(frame.ok(), sent_bytes);
            }
            let path = peers.wan.path_to(to.peer).filter(|_| class == Class::Bulk);
            let idle = path.as_ref().and_then(|path| path.bulk_idle(to.id)).filter(|at| *at > now);
            delivered_by = delivered_by.or(idle);
            if delivered_by.is_some_and(|at: MonoTime| idle >= Some(at.after(timeout))) {
                return Err(CallError::Deadline);
            }
            let extended =
                path.and_then(|path| path.bulk_progress(to.id)).map(|at| at.after(timeout));
            deadline = extended.filter(|at| *at > peers.env.mono()).ok_or(CallError::Deadline)?;
        }
    }

    pub(super) fn link(&self) -> Option<PeerLink> {
        let link =
            |open: &OpenLink| PeerLink { peer: self.to, id: open.id, link: open.link.clone() };
        self.link.cloned().or_else(|| self.peers.with_newest(self.to, link))
    }

    /// Queues the request under the registered `id`, and returns its size.
    pub(super) fn send(self, to: &PeerLink, id: u64, now: MonoTime) -> Result<usize, SendFailure> {
        let (peers, traffic) = (self.peers, self.priority());
        let epoch = self.planned.map_or_else(|| peers.epoch(), |epoch| peers.epoch_of(epoch));
        let envelope = Envelope { request: id, epoch, budget: Some(self.deadline.since(now)) };
        let mut request = Extended::from(self.message);
        request.extensions = self.extensions.cloned().unwrap_or_default();
        let frame = request.to_frame(self.payload, envelope).map_err(|_| SendFailure::TooLarge)?;
        let bytes = bytes_of(&frame);
        peers.wan.send(to.peer, to.id, &*to.link, frame, traffic).map(|()| bytes)
    }

    fn priority(&self) -> Traffic {
        self.traffic.unwrap_or_else(|| Traffic::of_request(self.message, self.deadline))
    }
}

impl Answered {
    /// Decodes the reply to a request of `sent_bytes`. `None` means that the link broke.
    pub(super) fn decode(frame: Option<Frame>, sent_bytes: usize) -> Result<Self, CallError> {
        let frame = frame.ok_or(CallError::Lost)?;
        let decoded = wire::from_extended_frame(&frame).and_then(Extended::refuse_critical);
        let Extended { message, extensions, .. } = decoded.map_err(|_| CallError::Malformed)?;
        let wire_bytes = sent_bytes + bytes_of(&frame);
        Ok(Self { reply: message, payload: frame.payload, wire_bytes, extensions })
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
