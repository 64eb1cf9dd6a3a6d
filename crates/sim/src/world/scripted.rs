//! Scripted peers: cheap stand-ins for all founders but one.
//!
//! A peer accepts the real node's connections, and mirrors its hello, introduction and gossip. It answers SWIM probes, reports the
//! silent peers, and declares its successor down if that is one of them. It stores nothing, and ignores all other requests.

use std::sync::Arc;
use std::time::Duration;

use atoll_node::cluster::net::{Link, Transport};
use atoll_node::runtime::env::Env;
use atoll_protocol::codec;
use atoll_protocol::directory::{ServingState, Verdict};
use atoll_protocol::frame::Frame;
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::wire::{
    self, Datagram, Envelope, Gossip, Hello, Kind, PeerNotice, PeerReply, PeerRequest, Pool,
    from_json,
};
use bytes::Bytes;
use foca::{Header, Message, State};
use parking_lot::Mutex;

use super::{World, shape};

/// The interval of gossip and heartbeats.
const TICK: Duration = Duration::from_secs(1);

/// The SWIM generation of every scripted peer.
const GENERATION: u64 = 1;

/// A SWIM member on the wire: a node and its generation.
type SwimId = (NodeIndex, u64);

/// The nodes that all scripted peers report as silent, sorted.
pub(crate) type SilenceReport = Arc<Mutex<Vec<NodeIndex>>>;

/// One peer's end of a link to the real node.
struct Peer {
    own: NodeIndex,
    /// The SWIM membership pool in which the real node monitors this peer.
    pool: Pool,
    env: Env,
    link: Arc<dyn Link>,
    silent: SilenceReport,
    /// This peer's last gossip message, initially a copy of the real node's.
    gossip: Option<Gossip>,
    /// The real node, as its last SWIM packet named it.
    real: Option<SwimId>,
    has_introduced: bool,
}

impl World {
    /// Starts the founder `real`, and scripted peers in place of all others.
    pub(crate) fn boot_among_scripted(&mut self, real: NodeIndex) -> SilenceReport {
        let report = SilenceReport::default();
        let local = self.topology.node(real).map(|node| node.dc);
        for member in self.nodes.iter().filter(|member| member.own.0 != real) {
            let (own, dc) = member.own;
            let pool = if Some(dc) == local { Pool::Lan } else { Pool::Wan };
            let (identity, _) = shape::identity_of(&self.topology, own).expect("it is a founder");
            let (owner, env) = self.exec.start_process(member.process);
            let (transport, silent) = (self.net.listen(owner, identity), report.clone());
            let accept = async move {
                while let Some(link) = transport.accept().await {
                    let peer = Peer {
                        own,
                        pool,
                        env: env.clone(),
                        link,
                        silent: silent.clone(),
                        gossip: None,
                        real: None,
                        has_introduced: false,
                    };
                    env.spawn("scripted-link", Box::pin(peer.serve()));
                }
            };
            self.exec.spawn(owner, "scripted-peer", Box::pin(accept));
        }
        self.boot(real.0.into());
        report
    }

    /// The peers that the founder `node` suspects or has marked down, sorted.
    pub(crate) fn suspected_by(&self, node: NodeIndex) -> Vec<NodeIndex> {
        let life = self.nodes.get(usize::from(node.0)).and_then(|member| member.life.as_ref());
        let seen = life.map(|(_, node)| node.detection().suspicions()).unwrap_or_default();
        seen.suspicions.iter().map(|suspicion| suspicion.node).collect()
    }
}

impl Peer {
    async fn serve(mut self) {
        let (link, env) = (self.link.clone(), self.env.clone());
        let mut tick = env.mono().after(env.jitter(TICK / 2));
        while !link.is_closed() {
            tokio::select! {
                biased;
                Some(frame) = link.recv() => {
                    self.on_frame(&frame);
                }
                Some(datagram) = link.recv_datagram() => {
                    self.on_datagram(datagram);
                }
                () = env.sleep_until(tick) => {
                    tick = tick.after(TICK);
                    self.on_tick();
                }
            }
        }
    }

    fn on_frame(&mut self, frame: &Frame) -> Option<()> {
        match Kind::from_byte(frame.kind)? {
            Kind::PeerRequest => self.on_request(frame.request, wire::from_frame(frame).ok()?),
            Kind::PeerNotice => {
                let PeerNotice::Gossip(gossip) = wire::from_frame(frame).ok()? else { return None };
                self.gossip.get_or_insert(gossip);
                Some(())
            }
            Kind::PeerReply | Kind::Request | Kind::Reply => None,
        }
    }

    fn on_request(&mut self, id: u64, request: PeerRequest) -> Option<()> {
        let reply = match request {
            PeerRequest::Call(call) if call.method == Hello::METHOD => {
                let mut hello: Hello = from_json(&call.params).ok()?;
                hello.index = Some(self.own);
                return self.send(id, &hello.to_request());
            }
            PeerRequest::Introduce(mut introduction) => {
                introduction.wall = self.env.wall();
                introduction.directory.standing = ServingState::Serving;
                if !std::mem::replace(&mut self.has_introduced, true) {
                    self.send(id, &PeerRequest::Introduce(introduction));
                }
                PeerReply::Introduced { introduction, verdict: Verdict::Unknown }
            }
            PeerRequest::Probe => PeerReply::Noted,
            _ => return None,
        };
        self.send(id, &reply)
    }

    fn on_datagram(&mut self, bytes: Bytes) -> Option<()> {
        let Datagram { pool, packet, .. } = Datagram::decode(bytes).ok()?;
        let (header, _) = codec::decode_prefix::<Header<SwimId>>(&packet).ok()?;
        self.real = Some(header.src);
        match header.message {
            Message::Ping(number) => self.send_swim(pool, Message::Ack(number), &[]),
            Message::Announce => self.send_swim(pool, Message::Feed, &[]),
            _ => None,
        }
    }

    fn on_tick(&mut self) -> Option<()> {
        if self.pool == Pool::Wan {
            self.link.send_datagram(Bytes::new()).ok()?;
        }
        let silent = self.silent.lock().clone();
        let successor = NodeIndex(self.own.0 + 1);
        let gossip = self.gossip.as_mut()?;
        let is_news = silent != gossip.silent && silent.contains(&successor);
        gossip.silent = silent;
        let notice = PeerNotice::Gossip(gossip.clone());
        if is_news {
            let down = foca::Member::new((successor, GENERATION), 0, State::Down);
            let updates = [&1u16.to_be_bytes()[..], &codec::encode(&down).ok()?].concat();
            self.send_swim(self.pool, Message::Gossip, &updates);
        }
        self.send(0, &notice)
    }

    fn send(&self, request: u64, message: &impl wire::Message) -> Option<()> {
        let envelope = Envelope { request, epoch: Epoch(1), budget: None };
        self.link.send(wire::to_frame(message, Bytes::new(), envelope).ok()?).ok()
    }

    fn send_swim(&self, pool: Pool, message: Message<SwimId>, updates: &[u8]) -> Option<()> {
        let dst = self.real?;
        let header = Header { src: (self.own, GENERATION), src_incarnation: 0, dst, message };
        let packet = [&codec::encode(&header).ok()?[..], updates].concat().into();
        self.link.send_datagram(Datagram { pool, known: dst.1, packet }.encode()).ok()
    }
}
