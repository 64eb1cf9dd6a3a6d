//! Recognizes situations in a node's frames: the coincidences that once caused bugs, and that saved plans must still contain.
//!
//! Many depend on the node's state, which the world samples four times a second (`world/situations.rs`).
//!
//! Invariant: nothing here reads a store. That would change its cache, and with it the trace.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use atoll_node::cluster::net::Link;
use atoll_node::store::replica::StoredKey;
use atoll_protocol::ballot::BallotRequest;
use atoll_protocol::directory::ServingState;
use atoll_protocol::frame::Frame;
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::{Epoch, Name, NodeIndex, OperationId};
use atoll_protocol::pubsub::Batch;
use atoll_protocol::quorum::Level;
use atoll_protocol::serial::Vote;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::Right;
use atoll_protocol::wire::{
    self, ApplyOutcome, Failure, Gossip, Method, PeerNotice, PeerReply, PeerRequest, RepairReply,
    RepairRequest, Reply, Request, TypedRead,
};
use bytes::Bytes;
use parking_lot::Mutex;

use super::Recorder;
use crate::exec::ProcessId;
use crate::net::Net;

/// The situation in which a purge round asks a node for its undelivered hints.
pub(crate) const HINTS_POLLED: &str = "purge polled the hints";

/// How long a node counts as resumed after a pause: the time until its old links have closed.
const RESUMED: Duration = atoll_quic::IDLE_TIMEOUT;

/// The timeout for probing a process on the same host. A clone on another host must wait longer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a purge may take to reach all owners, and a comparison that it interrupts to reach the records.
const SWEEP: Duration = Duration::from_secs(1);

/// A node's state at the last sample.
#[derive(Default)]
pub(crate) struct Sample {
    /// `None` if the node is down.
    pub(crate) standing: Option<ServingState>,
    pub(crate) dc: Option<Name>,
    pub(crate) epoch: Epoch,
    pub(crate) is_full: bool,
    pub(crate) damaged_files: usize,
}

/// What is known about one process of a node.
#[derive(Default)]
pub(super) struct NodeWatch {
    sample: Sample,
    /// When it was most recently seen paused.
    paused_at: Option<MonoTime>,
    /// The peers that it has had gossip from.
    met: BTreeSet<ProcessId>,
    /// By boot ID, the epoch, sequence number and silence report of a peer's newest gossip.
    gossip: BTreeMap<u64, ((Epoch, u64), Vec<NodeIndex>)>,
    /// The copies that it received from an earlier epoch, and has not answered.
    outdated: BTreeSet<OperationId>,
    /// How many links it has opened or accepted.
    links: u64,
    /// By peer, the last of these links that has finished its handshake.
    introduced: BTreeMap<Name, u64>,
}

/// Watches one link of a node.
pub(super) struct LinkWatch {
    recorder: Recorder,
    node: NodeIndex,
    watch: Arc<Mutex<NodeWatch>>,
    peer: Option<ProcessId>,
    identity: Identity,
    opened: MonoTime,
    /// Its position among the links of the process.
    number: u64,
    is_introduced: bool,
    /// The node's own requests whose replies are of interest, by request ID.
    sent: BTreeMap<u64, Sent>,
    /// The same for the requests of a client.
    received: BTreeMap<u64, Received>,
    /// The partitions whose leaves anti-entropy has compared. A salvage asks for records without doing so.
    compared: BTreeSet<Partition>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sent {
    Probe(MonoTime),
    FetchAfterPause,
    ReadOnFullDisk,
    Salvage,
    Ballot(Epoch),
    Messages(Epoch),
}

#[derive(Clone, Copy)]
enum Received {
    /// A page of a scan at `ALL`, with the time at which half of its budget has passed.
    Scan(MonoTime),
    WriteBeforeMeeting,
}

impl Recorder {
    /// Begins to watch a new process of `node`.
    pub(super) fn watch(&self, node: NodeIndex) -> Arc<Mutex<NodeWatch>> {
        let watch = Arc::default();
        self.state().watches.insert(node, Arc::clone(&watch));
        watch
    }

    pub(crate) fn note_sample(&self, node: NodeIndex, sample: Sample) {
        if let Some(watch) = self.state().watches.get(&node) {
            watch.lock().sample = sample;
        }
    }

    pub(crate) fn note_paused(&self, node: NodeIndex) {
        if let Some(watch) = self.state().watches.get(&node) {
            watch.lock().paused_at = Some(self.exec.now());
        }
    }

    /// Whether `node` was refilling its data directory at the last sample.
    pub(crate) fn is_refilling(&self, node: NodeIndex) -> bool {
        let state = self.state();
        let standing = state.watches.get(&node).and_then(|watch| watch.lock().sample.standing);
        standing == Some(ServingState::Filling)
    }
}

impl LinkWatch {
    pub(super) fn new(
        recorder: Recorder,
        node: NodeIndex,
        watch: Arc<Mutex<NodeWatch>>,
        link: &dyn Link,
    ) -> Self {
        let number = {
            let mut watch = watch.lock();
            watch.links += 1;
            watch.links
        };
        Self {
            opened: recorder.exec.now(),
            number,
            is_introduced: false,
            recorder,
            node,
            watch,
            peer: Net::process_at(&link.remote()),
            identity: link.identity().clone(),
            sent: BTreeMap::new(),
            received: BTreeMap::new(),
            compared: BTreeSet::new(),
        }
    }

    pub(super) fn on_client_request(&mut self, request: &Request, frame: &Frame) {
        let received = match request {
            Request::Typed(TypedRead::Scan(scan)) if scan.level == Level::All => {
                Received::Scan(self.recorder.exec.now().after(frame.budget.unwrap_or_default() / 2))
            }
            Request::Redis(redis) if redis.right == Right::Write && self.has_unmet_peers() => {
                Received::WriteBeforeMeeting
            }
            _ => return,
        };
        self.received.insert(frame.request, received);
    }

    pub(super) fn on_client_reply(&mut self, reply: &Reply, frame: &Frame) {
        match (self.received.remove(&frame.request), reply) {
            // A page that waits for a full disk fails only at its deadline, unless it gives way to a write.
            (
                Some(Received::Scan(halfway)),
                Reply::Failed(Failure::Deadline { .. } | Failure::Unknown { .. }),
            ) if self.recorder.exec.now() < halfway && self.is_any_disk_full() => {
                self.recorder.reach("scan at ALL gave way beside a full disk");
            }
            (Some(Received::WriteBeforeMeeting), Reply::Redis) => {
                self.recorder.reach("Redis write on a replaced disk before all peers were met");
            }
            _ => {}
        }
    }

    pub(super) fn on_request_received(&self, request: &PeerRequest, frame: &Frame) {
        let is_forwarded =
            matches!(request, PeerRequest::Forward { .. } | PeerRequest::Propose { .. });
        if !is_forwarded || frame.epoch <= self.watch.lock().sample.epoch {
            return;
        }
        if self.watch.lock().sample.is_full {
            self.recorder.reach("write forwarded to a full node with an old topology");
        }
        // The writes on older links waited out the pause, so their deadlines have passed.
        if self.recent_pause().is_some_and(|paused| paused < self.opened) {
            self.recorder.reach("write forwarded to a resumed node with an old topology");
        }
    }

    pub(super) fn on_request_sent(&mut self, request: &PeerRequest, frame: &Frame) {
        let sent = match request {
            PeerRequest::Status => Some(Sent::Probe(self.recorder.exec.now())),
            PeerRequest::Topology => self
                .recent_pause()
                .filter(|paused| self.opened < *paused)
                .map(|_| Sent::FetchAfterPause),
            PeerRequest::Read { .. } => {
                let Sample { is_full, epoch, .. } = self.watch.lock().sample;
                if is_full && frame.epoch > epoch {
                    self.recorder.reach("get planned with an unstored topology");
                }
                is_full.then_some(Sent::ReadOnFullDisk)
            }
            PeerRequest::Tree(request) => self.on_repair_request(request),
            PeerRequest::Call(call) if call.method == Batch::NAME => {
                self.is_remote(&self.watch.lock().sample).then_some(Sent::Messages(frame.epoch))
            }
            PeerRequest::Call(call) => return self.on_call(&call.method),
            PeerRequest::Introduce(_) => return self.on_introduction(),
            PeerRequest::Ballot(
                BallotRequest::Prepare { parent, .. } | BallotRequest::Accept { parent, .. },
            ) => Some(Sent::Ballot(parent.epoch)),
            _ => None,
        };
        self.sent.extend(sent.map(|sent| (frame.request, sent)));
    }

    pub(super) fn on_reply_received(&mut self, frame: &Frame) {
        let Some(sent) = self.sent.remove(&frame.request) else { return };
        let situation = match (sent, wire::from_frame(frame)) {
            (Sent::Probe(at), _)
                if self.recorder.exec.now().since(at) > PROBE_TIMEOUT
                    && self.recorder.count_processes(self.node, &self.identity) > 1 =>
            {
                "original answered late beside its clone"
            }
            (Sent::ReadOnFullDisk, Ok(PeerReply::Failed(_)))
                if frame.epoch > self.watch.lock().sample.epoch =>
            {
                "read of a full node refused for its old topology"
            }
            (Sent::Ballot(parent), _) if frame.epoch.0 > parent.0 + 1 => {
                "ballot overtaken by two epochs"
            }
            (Sent::Messages(epoch), Ok(PeerReply::Call(missed)))
                if missed != "[]" && frame.epoch > epoch.max(self.watch.lock().sample.epoch) =>
            {
                "relay with a later topology missed a recipient"
            }
            (Sent::Salvage, Ok(PeerReply::Tree(RepairReply::Busy))) => "salvage met a busy replica",
            _ => return,
        };
        self.recorder.reach(situation);
    }

    pub(super) fn on_notice_received(&self, notice: &PeerNotice, frame: &Frame) {
        match notice {
            PeerNotice::Gossip(gossip) => self.on_gossip(gossip, (frame.epoch, frame.request)),
            PeerNotice::Apply { operation, .. } => {
                let watch = &mut *self.watch.lock();
                watch.outdated.extend((frame.epoch < watch.sample.epoch).then_some(*operation));
            }
            _ => {}
        }
    }

    pub(super) fn on_notice_sent(&self, notice: &PeerNotice, frame: &Frame) {
        let watch = &mut *self.watch.lock();
        match notice {
            // A node gossips as soon as it has a new topology.
            PeerNotice::Gossip(_) => watch.sample.epoch = watch.sample.epoch.max(frame.epoch),
            PeerNotice::Applied { operation, outcome } => {
                let is_outdated = watch.outdated.remove(operation);
                if is_outdated && *outcome == ApplyOutcome::Refused {
                    self.recorder.reach("copy from an earlier epoch refused");
                }
            }
            PeerNotice::Voted { vote: Vote::Abstained, .. }
                if watch.sample.standing == Some(ServingState::Serving) =>
            {
                self.recorder.reach("serving replica abstained");
            }
            _ => {}
        }
    }

    pub(super) fn on_closed(&mut self) {
        if std::mem::take(&mut self.sent).into_values().any(|sent| sent == Sent::FetchAfterPause) {
            self.recorder.reach("resumed node fetched the topology over a dead link");
        }
    }

    /// A node introduces itself as soon as the handshake of a link has finished.
    fn on_introduction(&mut self) {
        if std::mem::replace(&mut self.is_introduced, true) {
            return;
        }
        let watch = &mut *self.watch.lock();
        let last = watch.introduced.entry(self.identity.role.name().clone()).or_default();
        if *last <= self.number {
            *last = self.number;
        } else {
            self.recorder.reach("older link finished its handshake last");
        }
    }

    fn on_gossip(&self, gossip: &Gossip, stamp: (Epoch, u64)) {
        let watch = &mut *self.watch.lock();
        watch.met.extend(self.peer);
        let (newest, silent) = watch.gossip.entry(gossip.boot).or_default();
        if stamp >= *newest {
            *newest = stamp;
            silent.clone_from(&gossip.silent);
        } else if self.is_remote(&watch.sample)
            && gossip.silent.iter().any(|node| !silent.contains(node))
        {
            self.recorder.reach("silence report from another datacenter overtaken");
        }
    }

    fn on_repair_request(&mut self, request: &RepairRequest) -> Option<Sent> {
        match request {
            RepairRequest::Leaves { partition, .. } => _ = self.compared.insert(*partition),
            RepairRequest::Fetch { keys } | RepairRequest::Store { keys, .. }
                if keys.iter().any(|key| self.is_losing_a_sibling(key)) =>
            {
                self.recorder.reach("key repaired during the purge of a sibling");
            }
            RepairRequest::Done { partition } => _ = self.compared.remove(partition),
            RepairRequest::Holdings { partition, .. }
            | RepairRequest::Everything { partition, .. } => {
                let sample = &self.watch.lock().sample;
                if sample.damaged_files > 0 && !self.compared.contains(partition) {
                    if self.is_remote(sample) && self.recorder.state().has_wan_load {
                        self.recorder.reach("salvage over a loaded link");
                    }
                    return Some(Sent::Salvage);
                }
            }
            _ => {}
        }
        None
    }

    fn on_call(&self, method: &str) {
        match method {
            "hints.barrier" => self.recorder.reach(HINTS_POLLED),
            "repair.orphans" => self.recorder.reach("missed write followed up after a move"),
            _ => {}
        }
    }

    /// When the node was last seen paused, if it has just resumed.
    fn recent_pause(&self) -> Option<MonoTime> {
        self.watch.lock().paused_at.filter(|at| self.recorder.exec.now().since(*at) < RESUMED)
    }

    fn is_remote(&self, own: &Sample) -> bool {
        matches!((&self.identity.role, &own.dc), (Role::Node { dc, .. }, Some(own)) if dc != own)
    }

    /// Whether the node has lost its disk, and has not heard from every running peer since it started.
    fn has_unmet_peers(&self) -> bool {
        let state = self.recorder.state();
        state.history.has_forgotten(self.node)
            && self.watch.lock().met.len() + 1 < state.engines.len()
    }

    /// Whether the owners of a key have just been told to purge some of its siblings.
    fn is_losing_a_sibling(&self, stored: &Bytes) -> bool {
        let key = StoredKey::keyspace_in(stored).zip(StoredKey::key_in(stored));
        let key = key.and_then(|(id, key)| self.recorder.key_of(id, &stored.slice_ref(key)));
        let (now, state) = (self.recorder.exec.now(), self.recorder.state());
        key.and_then(|key| state.history.purges.get(&key)).into_iter().flatten().any(|purge| {
            purge.counters.is_empty() && !purge.dots.is_empty() && now.since(purge.at) < SWEEP
        })
    }

    fn is_any_disk_full(&self) -> bool {
        self.recorder.state().watches.values().any(|watch| watch.lock().sample.is_full)
    }
}
