//! The frames of a handshake. Frames have no order, so others can arrive first; they are kept for later.

use std::time::Duration;

use atoll_protocol::frame::Frame;
use atoll_protocol::wire::{
    self, Envelope, Hello, Kind, Message, PeerReply, PeerRequest, from_json,
};
use bytes::Bytes;

use crate::cluster::net::Link;
use crate::deps::Deps;

/// The request IDs of the handshake. Ordinary calls never count this high, so a late reply matches none of them and is dropped.
const HELLO_ID: u64 = u64::MAX;
const TOPOLOGY_ID: u64 = u64::MAX - 1;

/// The timeout of each step: two round trips of 300 ms, and the time to send some megabytes.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The buffer limit for frames that arrive during the handshake: a round trip of 250 ms at 1 Gbit/s.
const KEPT_BYTES_MAX: usize = 32 << 20;

/// A link during its handshake. The error strings that its methods return are the reasons for closing the link.
pub(super) struct Exchange<'a> {
    deps: &'a Deps,
    pub(super) link: &'a dyn Link,
    pub(super) kept: Vec<Frame>,
    kept_bytes: usize,
}

impl<'a> Exchange<'a> {
    pub(super) fn new(deps: &'a Deps, link: &'a dyn Link) -> Self {
        Self { deps, link, kept: Vec::new(), kept_bytes: 0 }
    }

    /// Sends `ours`, and returns the peer's hello.
    pub(super) async fn greet(&mut self, ours: &Hello) -> Result<Hello, String> {
        self.send(&ours.to_request(), HELLO_ID, Bytes::new());
        self.read_until(|frame| match request_in(frame) {
            Some(PeerRequest::Call(call)) if call.method == Hello::METHOD => {
                from_json(&call.params).ok()
            }
            // Releases up to 0.1.1 send no hello, and answer ours with an error.
            _ => is_reply(frame, HELLO_ID).then(|| Hello::unsent(frame.epoch)),
        })
        .await
    }

    /// The peer's topology document; empty if it sends an error instead.
    pub(super) async fn fetch_topology(&mut self) -> Result<Bytes, String> {
        self.send(&PeerRequest::Topology, TOPOLOGY_ID, Bytes::new());
        self.read_until(|frame| is_reply(frame, TOPOLOGY_ID).then(|| frame.payload.clone())).await
    }

    /// Lets the peer fetch the topology. The peer has finished when it closes the link, or sends anything else.
    pub(super) async fn offer_topology(&mut self) {
        if self.kept.is_empty() {
            let _ = self.read_until(|_| Some(())).await;
        }
    }

    /// Reads frames until `find` accepts one, and answers requests for the topology meanwhile.
    async fn read_until<T>(&mut self, find: impl Fn(&Frame) -> Option<T>) -> Result<T, String> {
        let Deps { env, cluster, .. } = self.deps;
        let deadline = env.mono().after(TIMEOUT);
        while self.kept_bytes <= KEPT_BYTES_MAX {
            let received = env.until(deadline, self.link.recv()).await;
            let Some(frame) = received.ok_or("the handshake timed out")? else {
                return Err(self.link.closed().await);
            };
            let request = request_in(&frame);
            if request == Some(PeerRequest::Topology) {
                let document = cluster.view().document().clone();
                self.send(&PeerReply::Topology, frame.request, document);
                continue;
            }
            let found = find(&frame);
            if frame.request < TOPOLOGY_ID {
                self.kept_bytes += frame.encoded_len();
                self.kept.push(frame);
            }
            if let Some(found) = found {
                return Ok(found);
            }
        }
        Err("too much data arrived during the handshake".to_owned())
    }

    /// Sends a message and ignores any failure. The next read reports it, with the peer's reason for closing the link.
    fn send(&self, message: &impl Message, request: u64, payload: Bytes) {
        let envelope = Envelope { request, epoch: self.deps.peers.epoch(), budget: Some(TIMEOUT) };
        if let Ok(frame) = wire::to_frame(message, payload, envelope) {
            let _ = self.link.send(frame);
        }
    }
}

fn request_in(frame: &Frame) -> Option<PeerRequest> {
    (Kind::from_byte(frame.kind) == Some(Kind::PeerRequest))
        .then(|| wire::from_frame(frame).ok())?
}

fn is_reply(frame: &Frame, request: u64) -> bool {
    Kind::from_byte(frame.kind) == Some(Kind::PeerReply) && frame.request == request
}
