//! Link and transport wrappers that pass every frame a node sends to the recorder. They also corrupt some bulk transfers.
//!
//! Reports
//! - `I10/P1 an operation id names one put`: No coordinator reuses an id, even after a restart: a
//!   late acknowledgement would count.

use std::collections::BTreeMap;
use std::sync::{Arc, Once};
use std::time::Duration;

use atoll_node::cluster::net::{
    ConnectFailure, Link, LinkClose, PeerAddress, Protocol, SendFailure, Transport,
};
use atoll_node::runtime::env::BoxFuture;
use atoll_protocol::ballot::BallotRequest;
use atoll_protocol::frame::Frame;
use atoll_protocol::get::batch;
use atoll_protocol::identity::Identity;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::record::Operand;
use atoll_protocol::serial::{Vote, unpack_offers};
use atoll_protocol::wan::Channel;
use atoll_protocol::wire::{
    self, ApplyOutcome, Kind, PeerNotice, PeerReply, PeerRequest, Reply, Request,
};
use atoll_quic::PathStatistics;
use bytes::Bytes;
use parking_lot::Mutex;

use super::Recorder;
use super::audited::Commands;
use super::situations::{LinkWatch, NodeWatch};
use super::transactions::TransactionWatch;
use crate::check::releases::finalized_by;
use crate::history::KeyId;
use crate::plan::Release;

/// The size of QUIC's first packet.
const HANDSHAKE_BYTES: usize = 1_200;

/// Wraps a node's transport so that the recorder sees its frames.
pub struct TapTransport {
    inner: Arc<dyn Transport>,
    recorder: Recorder,
    node: NodeIndex,
    release: Release,
    watch: Arc<Mutex<NodeWatch>>,
}

struct TapLink {
    inner: Arc<dyn Link>,
    recorder: Recorder,
    node: NodeIndex,
    release: Release,
    /// Keys of the puts received on this link, by request ID.
    asked: Mutex<BTreeMap<u64, KeyId>>,
    /// For each topology request, by request ID, the checksum of the document that the requesting peer already has.
    known_topologies: Mutex<BTreeMap<u64, u64>>,
    commands: Mutex<Commands>,
    admitted: Once,
    watch: Mutex<LinkWatch>,
    transactions: Mutex<TransactionWatch>,
}

impl TapTransport {
    /// Taps what `node` sends on `inner`.
    pub fn new(inner: Arc<dyn Transport>, recorder: Recorder, node: NodeIndex) -> Self {
        Self { watch: recorder.watch(node), inner, recorder, node, release: Release::Current }
    }

    /// Sets the release that the node emulates.
    pub(crate) fn with_release(self, release: Release) -> Self {
        Self { release, ..self }
    }

    fn tap(&self, inner: Arc<dyn Link>) -> Arc<dyn Link> {
        let (recorder, node) = (self.recorder.clone(), self.node);
        let watch = LinkWatch::new(recorder.clone(), node, self.watch.clone(), &*inner);
        Arc::new(TapLink {
            inner,
            recorder,
            node,
            release: self.release,
            asked: Mutex::default(),
            known_topologies: Mutex::default(),
            commands: Mutex::default(),
            admitted: Once::new(),
            watch: Mutex::new(watch),
            transactions: Mutex::default(),
        })
    }
}

impl Transport for TapTransport {
    fn connect(&self, to: PeerAddress) -> BoxFuture<'_, Result<Arc<dyn Link>, ConnectFailure>> {
        self.recorder.count_other("connection attempt", HANDSHAKE_BYTES);
        Box::pin(async move { self.inner.connect(to).await.map(|link| self.tap(link)) })
    }

    fn accept(&self) -> BoxFuture<'_, Option<Arc<dyn Link>>> {
        Box::pin(async move { self.inner.accept().await.map(|link| self.tap(link)) })
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        self.inner.close()
    }
}

impl TapLink {
    /// Inspects an incoming frame, and remembers what is needed to check its reply, such as the key written or the partitions sealed.
    fn on_received(&self, frame: &Frame) {
        let key = match Kind::from_byte(frame.kind) {
            Some(Kind::Request) => match wire::from_frame(frame) {
                Ok(Request::Put(put)) => self.recorder.key_named(put.keyspace.as_str(), &put.key),
                Ok(request) => {
                    self.watch.lock().on_client_request(&request, frame);
                    self.commands.lock().on_request(frame.request, request);
                    None
                }
                Err(_) => None,
            },
            Some(Kind::PeerRequest) => match wire::from_frame(frame)
                .inspect(|request| self.watch.lock().on_request_received(request, frame))
            {
                Ok(PeerRequest::Forward { request, .. }) => {
                    self.recorder.key_named(request.keyspace.as_str(), &request.key)
                }
                Ok(PeerRequest::Topology) => {
                    let request = wire::from_extended_frame::<PeerRequest>(frame).ok();
                    let known = request.and_then(|request| request.extensions.known_topology);
                    self.known_topologies
                        .lock()
                        .extend(known.map(|known| (frame.request, known.checksum)));
                    None
                }
                Ok(PeerRequest::Call(call)) if call.method.starts_with("lease.") => {
                    self.recorder.state().lease_calls += 1;
                    self.recorder.reach(&format!("{} received", call.method));
                    None
                }
                Ok(PeerRequest::Call(call)) if call.method == "get.forward" => {
                    self.recorder.reach("get forwarded by a full node");
                    None
                }
                Ok(PeerRequest::Call(call)) => {
                    self.transactions.lock().on_call_received(&self.recorder, &call, frame.request);
                    None
                }
                Ok(PeerRequest::Moves(request)) => {
                    self.recorder.on_move_request(self.node, &request);
                    None
                }
                Ok(_) | Err(_) => None,
            },
            Some(Kind::PeerNotice) => {
                let notice = wire::from_frame(frame)
                    .inspect(|notice| self.watch.lock().on_notice_received(notice, frame));
                if let Ok(PeerNotice::Hold { operation, owner, keyspace, key, .. }) = notice {
                    let (place, key) = ((self.node, operation), (keyspace, &key));
                    self.recorder.on_hold_asked(place, owner, key);
                }
                None
            }
            Some(Kind::PeerReply) => {
                self.watch.lock().on_reply_received(frame);
                None
            }
            Some(Kind::Reply) | None => None,
        };
        if let Some(key) = key {
            self.asked.lock().insert(frame.request, key);
        }
    }

    /// Flips a bit in one of eight pieces of a bulk transfer, as faulty memory would.
    fn damage_piece(&self, frame: &mut Frame) {
        let is_piece = || {
            matches!(wire::from_frame(frame), Ok(PeerReply::Tree(wire::RepairReply::Piece { .. })))
        };
        if frame.request.is_multiple_of(8)
            && Kind::from_byte(frame.kind) == Some(Kind::PeerReply)
            && is_piece()
        {
            let middle = frame.payload.len() / 2;
            frame.payload = frame
                .payload
                .iter()
                .enumerate()
                .map(|(at, byte)| byte ^ u8::from(at == middle))
                .collect();
            self.recorder.reach("bulk transfer damaged");
        }
    }

    fn on_sent(&self, frame: &Frame) {
        match Kind::from_byte(frame.kind) {
            Some(Kind::PeerNotice) => {
                if let Ok(notice) = wire::from_extended_frame(frame) {
                    if notice.extensions.is_delta {
                        self.recorder.reach("delta sent");
                    }
                    if notice.extensions.error_code == Some(wire::ErrorCode::BaseMissing) {
                        return self.recorder.reach("delta rejected");
                    }
                    if let PeerNotice::Applied { operation, outcome } = notice.message {
                        for operation in notice.extensions.operations(operation) {
                            self.on_notice(PeerNotice::Applied { operation, outcome }, frame);
                        }
                    } else {
                        self.on_notice(notice.message, frame);
                    }
                }
            }
            Some(Kind::PeerRequest) => self.on_request_sent(frame),
            Some(Kind::Reply) => {
                // Sample the clock at each reply, because a node that is learning its peers' clocks may briefly adopt one.
                self.recorder.note_clock(self.node);
                self.commands.lock().on_reply(&self.recorder, self.node, frame);
                let Ok(reply) = wire::from_frame(frame) else { return };
                self.watch.lock().on_client_reply(&reply, frame);
                if matches!(reply, Reply::Put(_)) {
                    self.on_put_answered(frame.request);
                }
            }
            Some(Kind::PeerReply) => match wire::from_frame(frame) {
                Ok(PeerReply::Forwarded(_)) => {
                    self.on_put_answered(frame.request);
                    self.recorder.reach("put forwarded to a replica");
                }
                Ok(PeerReply::Topology) => {
                    let known = self.known_topologies.lock().remove(&frame.request);
                    self.recorder.on_topology_sent(known, &frame.payload);
                }
                Ok(PeerReply::Moves(reply)) => self.recorder.on_move_reply(self.node, &reply),
                Ok(PeerReply::Tree(wire::RepairReply::Piece { next })) => {
                    self.recorder.reach(if next.is_some() {
                        "bulk transfer in several pieces"
                    } else {
                        "bulk transfer sent"
                    })
                }
                Ok(PeerReply::Call(_)) => {
                    self.transactions.lock().on_call_answered(&self.recorder, frame)
                }
                Ok(PeerReply::Older { .. }) => self.recorder.reach("older record not sent"),
                Ok(_) | Err(_) => {}
            },
            Some(Kind::Request) | None => {}
        }
    }

    fn on_request_sent(&self, frame: &Frame) {
        match wire::from_frame(frame)
            .inspect(|request| self.watch.lock().on_request_sent(request, frame))
        {
            Ok(
                PeerRequest::Repair { keyspace, key } | PeerRequest::Extend { keyspace, key, .. },
            ) => {
                self.recorder.sight_bytes(keyspace, &key, &frame.payload);
                self.recorder.reach("read repair sent");
            }
            Ok(PeerRequest::Call(call)) if call.method == batch::METHOD => {
                let Some((form, keys)) = batch::decode_request(frame.payload.clone()) else {
                    return;
                };
                if keys.len() > 1 {
                    self.recorder.reach("read batch of several keys");
                }
                if form == batch::Form::Records {
                    self.recorder.reach("read batch without a local replica");
                }
            }
            Ok(PeerRequest::Ballot(BallotRequest::Accept { accepted, .. })) => {
                for version in accepted.edits.iter().filter_map(finalized_by) {
                    self.recorder.check_may_finalize(self.node, version);
                }
            }
            Ok(PeerRequest::Purge(request)) => {
                self.recorder.on_purge_request(self.node, &request);
            }
            Ok(_) | Err(_) => {}
        }
    }

    fn on_notice(&self, notice: PeerNotice, frame: &Frame) {
        self.watch.lock().on_notice_sent(&notice, frame);
        match notice {
            PeerNotice::Apply { operation, coordinator, keyspace, key, relay_to } => {
                let offers = unpack_offers(operation, &frame.payload)
                    .inspect(|_| self.recorder.reach("offers of several keys in one frame"));
                for (operation, key, record) in
                    offers.unwrap_or_else(|| vec![(operation, key, frame.payload.clone())])
                {
                    self.transactions.lock().on_offer_sent(&self.recorder, &key, &record);
                    let operand = Operand::decode(record.clone());
                    if operand.is_ok_and(|operand| operand.head().accepted().is_some()) {
                        self.recorder.reach("offer sent without its value");
                    }
                    let Some(id) = self.recorder.sight_bytes(keyspace, &key, &record) else {
                        continue;
                    };
                    if !relay_to.is_empty() {
                        self.recorder.reach("record relayed to another datacenter");
                    }
                    let before = self.recorder.state().applies.insert((coordinator, operation), id);
                    if before.is_some_and(|before| before != id) {
                        let detail =
                            format!("node {} used {operation:?} for two keys", coordinator.0);
                        self.recorder.find("I10/P1 an operation id names one put", detail);
                    }
                }
            }
            PeerNotice::Applied { operation, outcome: ApplyOutcome::Durable } => {
                self.recorder.check_held(self.node, operation);
                // The notice does not name the coordinator, but the operation ID is enough to find the key.
                let keys: Vec<KeyId> = {
                    let state = self.recorder.state();
                    let of = state.applies.iter().filter(|((_, id), _)| *id == operation);
                    of.map(|(_, key)| *key).collect()
                };
                for key in keys {
                    if !self.recorder.try_inspect(self.node, key) {
                        self.recorder.state().unreadable.entry(key).or_default().push(self.node);
                    }
                }
            }
            PeerNotice::Applied { outcome: ApplyOutcome::Refused, .. } => {
                self.recorder.reach("record refused by a replica");
            }
            PeerNotice::Hold { keyspace, key, .. } => {
                self.recorder.sight_bytes(keyspace, &key, &frame.payload);
            }
            PeerNotice::Cancel { .. } => self.recorder.reach("read cancelled"),
            PeerNotice::Voted { vote: Vote::Outvoted(_), .. } => {
                self.recorder.reach("offer outvoted")
            }
            PeerNotice::Voted { vote: Vote::Ended(_), .. } => {
                self.recorder.reach("offer of an ended term")
            }
            PeerNotice::Voted { .. } | PeerNotice::Gossip(_) | PeerNotice::RetiredTracedApply => {}
        }
    }

    /// Called when this node acknowledges a put. If it was the coordinator, it must hold the write.
    fn on_put_answered(&self, request: u64) {
        let key = self.asked.lock().remove(&request);
        if let Some(key) = key {
            self.recorder.inspect(self.node, key);
            let unreadable = self.recorder.state().unreadable.remove(&key);
            unreadable.into_iter().flatten().for_each(|node| self.recorder.inspect(node, key));
        }
    }
}

impl Link for TapLink {
    fn identity(&self) -> &Identity {
        self.inner.identity()
    }

    fn protocol(&self) -> Protocol {
        self.inner.protocol()
    }

    fn remote(&self) -> String {
        self.inner.remote()
    }

    fn send(&self, frame: Frame) -> Result<(), SendFailure> {
        self.recorder.check_sent(&frame);
        self.on_sent(&frame);
        self.inner.send(frame.clone())?;
        if self.protocol() == Protocol::Peer {
            self.recorder.count_frame(&frame);
        }
        self.recorder.note_crossing(self.node, self.identity(), &frame);
        Ok(())
    }

    fn send_on(&self, channel: Channel, frame: Frame) -> Result<(), SendFailure> {
        self.recorder.count_frame(&frame);
        self.inner.send_on(channel, frame)
    }

    fn congestion_window(&self) -> usize {
        self.inner.congestion_window()
    }

    fn on_bundled(&self, frame: &Frame) {
        self.on_sent(frame);
        self.recorder.note_crossing(self.node, self.identity(), frame);
    }

    fn on_unbundled(&self, frame: &mut Frame) {
        self.recorder.note_unbundled(self.node, frame);
        self.recorder.receive_as(self.node, self.release, frame);
        self.on_received(frame);
        self.damage_piece(frame);
    }

    fn recv(&self) -> BoxFuture<'_, Option<Frame>> {
        Box::pin(async move {
            let Some(mut frame) = self.inner.recv().await else {
                self.watch.lock().on_closed();
                return None;
            };
            if self.protocol() == Protocol::Peer {
                self.recorder.receive_as(self.node, self.release, &frame);
            }
            self.on_received(&frame);
            self.damage_piece(&mut frame);
            Some(frame)
        })
    }

    fn send_datagram(&self, datagram: Bytes) -> Result<(), SendFailure> {
        let name = if datagram.is_empty() { "heartbeat" } else { "SWIM" };
        self.recorder.count_other(name, datagram.len());
        self.inner.send_datagram(datagram)
    }

    fn recv_datagram(&self) -> BoxFuture<'_, Option<Bytes>> {
        // A node reads the datagrams of a link only after its handshake.
        self.admitted.call_once(|| self.recorder.note_admitted(self.node, &self.inner));
        self.inner.recv_datagram()
    }

    fn path(&self) -> PathStatistics {
        self.inner.path()
    }

    fn rtt(&self) -> Duration {
        self.inner.rtt()
    }

    fn is_closed(&self) -> bool {
        self.inner.is_closed()
    }

    fn close(&self, reason: LinkClose) {
        self.inner.close(reason);
    }

    fn closed(&self) -> BoxFuture<'_, String> {
        self.inner.closed()
    }
}
