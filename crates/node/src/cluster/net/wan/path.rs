//! Drives the scheduler of one remote datacenter (`protocol::wan::Path`): one task takes its bundles and sends them in order.
//! On a large node, other tasks compress the large bundles in parallel.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Once};
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::frame::Frame;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::LinkSettings;
use atoll_protocol::wan::{
    Bundle, Class, Outgoing, Path, Reassembler, RequestBacklog, Traffic, UNMET_DEMAND, fair_share,
};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::compression::{Compressor, decompress};
use super::heartbeats::Heartbeats;
use crate::cluster::net::rpc::LinkId;
use crate::cluster::net::{Link, LinkClose, PeerLink, SendFailure};
use crate::runtime::env::Env;
use crate::runtime::tasks::Tasks;

/// For this long after a packet loss, heartbeats are sent as bundles, which QUIC retransmits, instead of as empty datagrams.
const LOSS_MEMORY: Duration = Duration::from_secs(10);

/// The smallest body that is worth compressing in another task.
const PARALLEL_BYTES_MIN: usize = 8 * 1_024;

/// A bundle that is ready to be sent.
struct Compressed {
    outgoing: Outgoing,
    saved_bytes: usize,
}

/// Queues, schedules and compresses the traffic to one other datacenter.
pub(crate) struct WanPath {
    env: Env,
    state: Mutex<State>,
    compressor: Compressor,
    wake: Notify,
    started: Once,
}

#[derive(Default)]
struct State {
    path: Path,
    connections: VecMap<u64, Connection>,
    /// The connections of each peer.
    by_peer: BTreeSet<(NodeIndex, u64)>,
    heartbeats: Heartbeats,
    is_uncompressed: bool,
    saved_bytes: u64,
    /// The bandwidth demand last announced to the other nodes of this datacenter.
    announced: u64,
}

struct Connection {
    link: PeerLink,
    /// Whether the peer has announced that it decodes bundles (batches of frames).
    has_bundles: bool,
    lost_packets: u64,
    lossy_until: MonoTime,
    reassembler: Arc<Mutex<Reassembler>>,
}

/// The counters of a path, in bytes.
pub(crate) struct PathBytes {
    pub(crate) queued: u64,
    pub(crate) sent: u64,
    pub(crate) uncompressed: u64,
}

impl WanPath {
    pub(super) fn new(env: Env) -> Self {
        Self {
            env,
            state: Mutex::default(),
            compressor: Compressor::default(),
            wake: Notify::new(),
            started: Once::new(),
        }
    }

    pub(super) fn attach(self: &Arc<Self>, tasks: &Tasks, link: &PeerLink) {
        let connection = Connection {
            link: link.clone(),
            has_bundles: false,
            lost_packets: 0,
            lossy_until: MonoTime::ZERO,
            reassembler: Arc::default(),
        };
        let mut state = self.state.lock();
        state.path.set_window(link.id.0, link.link.congestion_window());
        state.connections.insert(link.id.0, connection);
        state.by_peer.insert((link.peer, link.id.0));
        drop(state);
        self.started
            .call_once(|| tasks.spawn_until_stopped("wan-path", self.clone().run(tasks.clone())));
    }

    /// Discards what is queued for a connection that has ended.
    pub(in crate::cluster::net) fn detach(&self, id: LinkId) {
        let mut state = self.state.lock();
        state.path.close(id.0);
        state.heartbeats.stop(id.0);
        let Some(Connection { link, .. }) = state.connections.remove(&id.0) else { return };
        state.by_peer.remove(&(link.peer, id.0));
        state.choose_heartbeats(link.peer);
        self.wake.notify_one();
    }

    /// Starts sending bundles on a connection.
    pub(crate) fn enable(&self, id: LinkId) {
        let mut state = self.state.lock();
        let Some(connection) = state.connections.get_mut(&id.0) else { return };
        connection.has_bundles = true;
        let peer = connection.link.peer;
        state.choose_heartbeats(peer);
        self.wake.notify_one();
    }

    /// Whether a connection has flow control, receipts and heartbeats.
    pub(crate) fn is_enabled(&self, id: LinkId) -> bool {
        self.state.lock().is_enabled(id)
    }

    /// Applies `settings`. A bandwidth limit is shared with the other live nodes of this datacenter, whose demands are
    /// `neighbours`. Returns this node's demand to announce to them, or `None` if there is no limit.
    pub(crate) fn configure(&self, settings: &LinkSettings, neighbours: Vec<u64>) -> Option<u64> {
        let mut state = self.state.lock();
        let share = settings
            .bytes_per_second_max
            .map(|limit| fair_share(limit, state.announced, neighbours));
        state.is_uncompressed = !settings.compression;
        state.announced = state.path.take_demand(self.env.mono());
        state.path.set_rate(share);
        if state.announced == UNMET_DEMAND {
            self.wake.notify_one();
        }
        share.map(|_| state.announced)
    }

    pub(super) fn send(
        &self,
        id: LinkId,
        link: &dyn Link,
        frame: Frame,
        traffic: Traffic,
    ) -> Result<(), SendFailure> {
        let mut state = self.state.lock();
        // Read the clock under the lock, so that each queue stays in time order.
        let now = self.env.mono();
        if !state.is_enabled(id) || state.path.may_bypass(now, id.0, &frame, traffic) {
            state.path.charge(now, id.0, frame.encoded_len());
            drop(state);
            return link.send(frame);
        }
        state.path.enqueue(now, id.0, frame.clone(), traffic).map_err(|_| SendFailure::Full)?;
        drop(state);
        link.on_bundled(&frame);
        self.wake.notify_one();
        Ok(())
    }

    /// Counts a datagram of the failure detector. It replaces a heartbeat, unless the heartbeat must be reliable.
    pub(in crate::cluster::net) fn on_datagram_sent(&self, id: LinkId, bytes: usize) {
        let mut state = self.state.lock();
        let now = self.env.mono();
        if !state.needs_bundle(now, id.0) {
            state.path.charge(now, id.0, bytes);
        }
    }

    pub(in crate::cluster::net) fn on_heartbeat(&self, id: LinkId) {
        if self.state.lock().on_heard(id.0, self.env.mono()) {
            self.wake.notify_one();
        }
    }

    /// Unpacks a received bundle, and returns the frames that are now complete. Fails with the reason if it is malformed.
    pub(in crate::cluster::net) fn receive(
        &self,
        from: &PeerLink,
        frame: Frame,
    ) -> Result<Vec<Frame>, String> {
        let bundle = Bundle::from_frame(frame).map_err(|error| error.to_string())?;
        let window = from.link.congestion_window();
        let now = self.env.mono();
        let mut state = self.state.lock();
        let Some(connection) = state.connections.get(&from.id.0) else { return Ok(Vec::new()) };
        let reassembler = connection.reassembler.clone();
        state.on_heard(from.id.0, now);
        state.path.set_window(from.id.0, window);
        state.path.on_received(now, from.id.0, &bundle);
        drop(state);
        self.wake.notify_one();
        let bundle = decompress(bundle).ok_or("a bundle cannot be decompressed")?;
        let mut frames = reassembler.lock().unpack(bundle).map_err(|error| error.to_string())?;
        frames.iter_mut().for_each(|frame| from.link.on_unbundled(frame));
        Ok(frames)
    }

    /// The time at which the oldest undelivered frame of `class` was queued for `peer`.
    pub(in crate::cluster::net) fn undelivered_since(
        &self,
        peer: NodeIndex,
        class: Class,
    ) -> Option<MonoTime> {
        let state = self.state.lock();
        state.connections_of(peer).filter_map(|id| state.path.undelivered_since(id, class)).min()
    }

    /// Like `undelivered_since`, for one connection.
    pub(in crate::cluster::net) fn undelivered_on(
        &self,
        id: LinkId,
        class: Class,
    ) -> Option<MonoTime> {
        self.state.lock().path.undelivered_since(id.0, class)
    }

    pub(in crate::cluster::net) fn bulk_progress(&self, id: LinkId) -> Option<MonoTime> {
        self.state.lock().path.bulk_progress(self.env.mono(), id.0)
    }

    pub(in crate::cluster::net) fn bulk_idle(&self, id: LinkId) -> Option<MonoTime> {
        self.state.lock().path.bulk_idle(id.0)
    }

    pub(in crate::cluster::net) fn is_overloaded(&self, id: LinkId) -> bool {
        self.state.lock().path.is_overloaded(self.env.mono(), id.0)
    }

    pub(in crate::cluster::net) fn request_backlog(&self, id: LinkId) -> Option<RequestBacklog> {
        self.state.lock().path.request_backlog(self.env.mono(), id.0)
    }

    pub(crate) fn bytes(&self) -> PathBytes {
        let state = self.state.lock();
        let queued = [Class::Request, Class::Replication, Class::Bulk]
            .map(|class| state.path.queued_bytes(class) as u64);
        let sent = state.path.sent_bytes();
        PathBytes { queued: queued.iter().sum(), sent, uncompressed: sent + state.saved_bytes }
    }

    async fn run(self: Arc<Self>, tasks: Tasks) {
        let compressors = self.env.sizing().wan_compressors();
        let mut pending: VecDeque<oneshot::Receiver<Compressed>> = VecDeque::new();
        loop {
            let has_room = pending.len() < compressors;
            let next = if has_room { self.state.lock().next(self.env.mono()) } else { Err(None) };
            match next {
                // While other bundles are being compressed, even a small one must queue behind them, to keep their order.
                Ok(outgoing)
                    if !pending.is_empty()
                        || compressors > 1 && self.is_worth_a_task(&outgoing) =>
                {
                    pending.push_back(self.spawn_compression(&tasks, outgoing));
                }
                Ok(outgoing) => {
                    self.transmit(self.compress(outgoing));
                    tokio::task::yield_now().await;
                }
                Err(due) => match (pending.pop_front(), due) {
                    (Some(oldest), _) => {
                        // The task ends without a result only if the process is stopping.
                        let Ok(compressed) = oldest.await else { return };
                        self.transmit(compressed);
                    }
                    (None, Some(at)) => _ = self.env.until(at, self.wake.notified()).await,
                    (None, None) => self.wake.notified().await,
                },
            }
        }
    }

    fn is_worth_a_task(&self, outgoing: &Outgoing) -> bool {
        let state = self.state.lock();
        outgoing.bundle.body.len() >= PARALLEL_BYTES_MIN
            && !state.is_uncompressed
            && state.path.allows_parallel_compression()
    }

    fn spawn_compression(
        self: &Arc<Self>,
        tasks: &Tasks,
        mut outgoing: Outgoing,
    ) -> oneshot::Receiver<Compressed> {
        self.state.lock().path.reserve(self.env.mono(), &mut outgoing);
        let (done, compressed) = oneshot::channel();
        let path: Arc<Self> = self.clone();
        tasks.spawn("wan-compress", async move {
            let _ = done.send(path.compress(outgoing));
        });
        compressed
    }

    fn compress(&self, mut outgoing: Outgoing) -> Compressed {
        let length = outgoing.bundle.body.len();
        if !self.state.lock().is_uncompressed {
            self.compressor.compress(outgoing.scope, &mut outgoing.bundle);
        }
        Compressed { saved_bytes: length - outgoing.bundle.body.len(), outgoing }
    }

    fn transmit(&self, Compressed { outgoing, saved_bytes }: Compressed) {
        let channel = outgoing.bundle.header.channel;
        let mut state = self.state.lock();
        state.saved_bytes += saved_bytes as u64;
        let link = state
            .connections
            .get(&outgoing.connection)
            .map(|connection| connection.link.link.clone());
        let frame = state.path.on_sent(self.env.mono(), outgoing);
        drop(state);
        let Some(link) = link else { return };
        match channel {
            // Flow control should keep the outbox from filling. If it is full, close the link, so that senders notice the loss.
            Some(channel) => {
                if link.send_on(channel, frame) == Err(SendFailure::Full) {
                    link.close(LinkClose::Protocol(
                        "the peer does not read its connection".to_owned(),
                    ));
                }
            }
            // A failed send is harmless: a lost delivery receipt is requested again, and a lost write acknowledgement causes a
            // hint.
            None => _ = link.send(frame),
        }
    }
}

impl State {
    fn is_enabled(&self, id: LinkId) -> bool {
        self.connections.get(&id.0).is_some_and(|connection| connection.has_bundles)
    }

    /// Returns the next bundle or heartbeat to send. If none is ready, the error holds the time at which to try again, if any.
    fn next(&mut self, now: MonoTime) -> Result<Outgoing, Option<MonoTime>> {
        loop {
            let heartbeat = self.heartbeats.next(&self.path);
            let Some((_, id)) = heartbeat.filter(|(due, _)| *due <= now) else {
                let due = heartbeat.map(|(due, _)| due);
                return self.path.poll(now).map_err(|wake| wake.into_iter().chain(due).min());
            };
            self.heartbeats.on_sent(id, now);
            if self.needs_bundle(now, id) {
                return self.path.heartbeat(now, id).ok_or(None);
            }
            self.path.charge(now, id, 1);
            if let Some(connection) = self.connections.get(&id) {
                let _ = connection.link.link.send_datagram(Bytes::new());
            }
        }
    }

    /// Records a packet from the peer on connection `id`, and returns whether a heartbeat is due in reply.
    fn on_heard(&mut self, id: u64, now: MonoTime) -> bool {
        self.heartbeats.on_heard(&self.path, id, now)
    }

    /// The connections to `peer`, the newest last.
    fn connections_of(&self, peer: NodeIndex) -> impl Iterator<Item = u64> {
        self.by_peer.range((peer, 0)..=(peer, u64::MAX)).map(|(_, id)| *id)
    }

    /// Whether a heartbeat must be sent reliably, as a bundle, instead of as a datagram. That is needed after a packet loss, and
    /// to tell the peer that a bulk transfer to it is still queued.
    fn needs_bundle(&mut self, now: MonoTime, id: u64) -> bool {
        let Some(connection) = self.connections.get_mut(&id) else { return false };
        let lost = connection.link.link.path().lost_packets;
        if std::mem::replace(&mut connection.lost_packets, lost) != lost {
            connection.lossy_until = now.after(LOSS_MEMORY);
        }
        now < connection.lossy_until || self.path.undelivered_since(id, Class::Bulk).is_some()
    }

    /// Only the newest connection to a peer has heartbeats, so that a replaced one falls silent and can be closed.
    fn choose_heartbeats(&mut self, peer: NodeIndex) {
        let enabled = self.connections_of(peer).filter(|id| self.is_enabled(LinkId(*id)));
        let enabled: Vec<_> = enabled.into_iter().collect();
        if let Some((newest, older)) = enabled.split_last() {
            older.iter().for_each(|id| self.heartbeats.stop(*id));
            self.heartbeats.start(*newest);
        }
    }
}
