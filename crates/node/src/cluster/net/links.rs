//! Reads every link: replies go to the calls that wait, everything else to the [`Handler`].
//!
//! 1. [`serve_links`] accepts connections until the transport closes, and starts their reader tasks.
//! 2. A peer link is adopted into [`Peers`] once it has passed the handshake, and is dropped from it when it breaks.
//! 3. Datagrams of peers go to the [`Handler`] by a task of their own, so that frames do not hold them up.
//! 4. A frame kind that the link's protocol does not allow closes the connection, with a reason.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_protocol::frame::Frame;
use atoll_protocol::identity::Identity;
use atoll_protocol::wan::BUNDLE_KIND;
use atoll_protocol::wire::Kind;
use tokio::sync::mpsc;

use super::clients::Clients;
use super::local::LocalLink;
use super::peers::{AfterDrop, Peers};
use super::quic::REPLACED;
use super::stop_notice::StopNotice;
use super::{AdmittedPeer, Handler, Link, LinkChange, LinkClose, PeerLink, Protocol, Transport};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::tasks::Tasks;

/// Frames received per batch. A burst needs one wake-up, and blocks other tasks for less than a millisecond.
const BATCH_FRAMES: NonZeroUsize = NonZeroUsize::new(64).expect("64 is not zero");

/// Serves one node's links.
#[derive(Clone)]
pub struct LinkServer {
    tasks: Tasks,
    peers: Arc<Peers>,
    handler: Arc<dyn Handler>,
    clients: Clients,
    stop_notice: Arc<StopNotice>,
}

/// Accepts connections until the transport closes or the node stops.
pub async fn serve_links(server: LinkServer, transport: Arc<dyn Transport>) {
    loop {
        let link = tokio::select! {
            biased;
            () = server.tasks.cancelled() => return,
            link = transport.accept() => link,
        };
        let Some(link) = link else { return };
        match link.protocol() {
            Protocol::Client => server.serve_client(link),
            Protocol::Peer => {
                let (accepting, number) = (server.clone(), server.peers.next_link_number());
                server.tasks.spawn_until_stopped("handshake", async move {
                    accepting.accept_peer(link, number).await;
                });
            }
        }
    }
}

impl LinkServer {
    /// A server whose links end up in `peers` and whose frames go to `handler`.
    pub fn new(tasks: Tasks, peers: Arc<Peers>, handler: Arc<dyn Handler>) -> Self {
        let (clients, stop_notice) = (Clients::default(), Arc::default());
        Self { tasks, peers, handler, clients, stop_notice }
    }

    /// The number of client requests in flight.
    pub fn client_requests(&self) -> usize {
        self.clients.requests()
    }

    /// Sends the shutdown notice to all clients. Returns their highest round-trip time.
    pub fn send_stop_notice(&self, notice: Frame) -> Duration {
        self.stop_notice.send(notice)
    }

    /// Records why a connection to a peer could not be made.
    pub fn on_dial_failed(&self, reason: &str) {
        self.handler.on_peer_closed(reason);
    }

    /// Runs the handshake on a new peer link, and then serves it.
    ///
    /// # Errors
    /// The reason why the link was closed instead.
    pub(crate) async fn open_peer(&self, link: Arc<dyn Link>) -> Result<(), String> {
        self.open_numbered(link, self.peers.next_link_number()).await
    }

    async fn accept_peer(&self, link: Arc<dyn Link>, number: u64) {
        let caller = self.handler.admit_peer(link.identity()).ok();
        let calling = caller.map(|peer| &self.peers.slots[peer].calling);
        if let Some(calling) = calling {
            calling.fetch_add(1, Ordering::Relaxed);
        }
        let opened = self.open_numbered(link.clone(), number).await;
        if let Some(calling) = calling {
            calling.fetch_sub(1, Ordering::Release);
        }
        // `REPLACED` is not an error: the peer withdrew its connection because this node dialled it at the same time.
        if let Some(reason) = opened.err().filter(|reason| !reason.contains(REPLACED)) {
            tracing::warn!(remote = link.remote(), reason, "peer refused");
            self.handler.on_peer_closed(&reason);
        }
    }

    async fn open_numbered(&self, link: Arc<dyn Link>, number: u64) -> Result<(), String> {
        let admitted = self.handler.handshake(&*link).await;
        let admitted = admitted.inspect_err(|why| link.close(LinkClose::Denied(why.clone())))?;
        let is_late = seeded_bug(Mutant::LinkNumberedLate);
        self.adopt(admitted, link, if is_late { self.peers.next_link_number() } else { number });
        Ok(())
    }

    fn adopt(
        &self,
        AdmittedPeer { peer, mut frames }: AdmittedPeer,
        link: Arc<dyn Link>,
        number: u64,
    ) {
        let id = self.peers.adopt_numbered(peer, link.clone(), number);
        let server = self.clone();
        let from = PeerLink { peer, id, link };
        let path = self.peers.wan.attach(&self.tasks, &from, self.handler.remote_dc(peer));
        self.serve_datagrams(from.clone());
        self.tasks.spawn("peer-link", async move {
            let link = &from.link;
            tracing::info!(peer = %link.identity(), remote = link.remote(), "peer connected");
            server.handler.on_peer_link(&from);
            if !frames.is_empty() {
                server.handle_frames(&from, &mut frames);
            }
            server.read_in_parallel(&from).await;
            let why = link.closed().await;
            server.handler.on_peer_closed(&why);
            if let Some(path) = path {
                path.detach(id);
            }
            let after = server.peers.drop_link(peer, id, &why);
            let was_last = after == AfterDrop::Disconnected;
            tracing::info!(peer = %link.identity(), why, was_last, "peer disconnected");
            if after != AfterDrop::Unused {
                // Report the loss even if another link is open, because the frames in flight on this one are lost.
                server.handler.on_peer_lost(peer);
            }
        });
    }

    /// Returns once every frame of the link is handled. Frames keep no order, so several tasks can take turns receiving them.
    async fn read_in_parallel(&self, from: &PeerLink) {
        let (running, mut ended) = mpsc::channel::<()>(1);
        for _ in 1..self.peers.env.sizing().peer_readers() {
            let (server, from, running) = (self.clone(), from.clone(), running.clone());
            self.tasks.spawn("peer-reader", async move {
                server.read_frames(&from).await;
                drop(running);
            });
        }
        drop(running);
        self.read_frames(from).await;
        ended.recv().await;
    }

    async fn read_frames(&self, from: &PeerLink) {
        let link = &from.link;
        let mut frames = Vec::new();
        while link.recv_many(&mut frames, BATCH_FRAMES).await > 0 {
            let is_burst = frames.len() >= BATCH_FRAMES.get();
            self.handle_frames(from, &mut frames);
            if is_burst {
                // Let this batch's output be sent before the next batch fills the outboxes.
                tokio::task::yield_now().await;
            }
        }
    }

    /// Opens an in-process link from `caller` to `node`, which is this node, and returns the caller's end.
    pub(crate) fn serve_local(
        &self,
        caller: Identity,
        node: Identity,
        address: Option<SocketAddr>,
    ) -> LocalLink {
        let (at_caller, mut at_node) = LocalLink::pair(caller, node);
        at_node.address = address;
        if self.tasks.is_stopping() {
            return at_caller;
        }
        let (link, stopped) = (Arc::new(at_node), self.tasks.cancelled());
        self.serve_client(link.clone());
        // Close this link when the node stops. The transport does not know it, and so would leave it open.
        self.tasks.spawn("local-link", async move {
            tokio::select! {
                biased;
                () = stopped => link.close(LinkClose::Shutdown),
                _ = link.closed() => {}
            }
        });
        at_caller
    }

    /// Dispatches the datagrams of a peer link until it closes.
    fn serve_datagrams(&self, from: PeerLink) {
        let server = self.clone();
        self.tasks.spawn("link-datagrams", async move {
            while let Some(datagram) = from.link.recv_datagram().await {
                server.peers.heard(from.peer);
                match server.peers.wan.path_to(from.peer) {
                    Some(path) if datagram.is_empty() => path.on_heartbeat(from.id),
                    _ => server.handler.on_peer_datagram(&from, datagram),
                }
            }
        });
    }

    fn serve_client(&self, link: Arc<dyn Link>) {
        let server = self.clone();
        self.tasks.spawn("client-link", async move {
            tracing::debug!(client = %link.identity(), remote = link.remote(), "client connected");
            server.handler.on_client_link(LinkChange::Opened);
            let client = server.clients.link(link.clone());
            let number = server.stop_notice.enter(&link);
            let serve = |frame: Frame| {
                if Kind::from_byte(frame.kind) == Some(Kind::Request) {
                    server.handler.on_client_frame(&client, frame);
                } else {
                    let reason = format!("frame kind {} is not a client request", frame.kind);
                    tracing::warn!(client = %link.identity(), reason, "client broke the protocol");
                    link.close(LinkClose::Protocol(reason));
                }
            };
            client.read_requests(serve).await;
            server.stop_notice.leave(number);
            server.handler.on_client_link(LinkChange::Closed);
            tracing::debug!(client = %link.identity(), remote = link.remote(), "client disconnected");
        });
    }

    fn handle_frames(&self, from: &PeerLink, frames: &mut Vec<Frame>) {
        let link = &from.link;
        self.peers.heard(from.peer);
        if link.is_outdated() {
            self.peers.heard_on_outdated(from);
        }
        for frame in frames.drain(..) {
            if let Err(reason) = self.unbundle(from, frame) {
                tracing::warn!(peer = %link.identity(), reason, "peer broke the protocol");
                link.close(LinkClose::Protocol(reason));
            }
        }
    }

    fn unbundle(&self, from: &PeerLink, frame: Frame) -> Result<(), String> {
        if frame.kind != BUNDLE_KIND {
            return self.on_peer_frame(from, frame);
        }
        let path =
            self.peers.wan.path_to(from.peer).ok_or("bundles are only for other datacenters")?;
        path.receive(from, frame)?.into_iter().try_for_each(|frame| self.on_peer_frame(from, frame))
    }

    fn on_peer_frame(&self, from: &PeerLink, frame: Frame) -> Result<(), String> {
        let kind = Kind::from_byte(frame.kind);
        // Requests are skipped here, because they carry the epoch in which they were planned, not their sender's current one.
        if kind != Some(Kind::PeerRequest) && self.peers.hear_epoch(frame.epoch) {
            self.handler.on_later_epoch(from.peer, frame.epoch);
        }
        match kind {
            Some(Kind::PeerReply) => self.peers.complete(frame),
            Some(Kind::PeerNotice | Kind::PeerRequest) => self.handler.on_peer_frame(from, frame),
            Some(Kind::Request | Kind::Reply) | None => {
                return Err(format!("frame kind {} does not belong on a peer link", frame.kind));
            }
        }
        Ok(())
    }
}
