//! The message-tier network: implements the node's transport traits by passing frames.
//!
//! A link is a pair of ends. Frames arrive after the latency of their direction (`conditions.rs`) and in any order, since
//! [`Link`] guarantees no more. Unlike with QUIC, a frame may be lost or duplicated while its link stays open.
//!
//! 1. [`NodeTransport`] sends a greeting; the listener that hears it has the link in its accept queue.
//! 2. A frame sent during a cut is buffered, and delivered some time after the cut ends if the link is still open.
//! 3. A link closes after [`IDLE_TIMEOUT`] of silence: the other process is dead, paused or cut off.
//!
//! Invariants
//! - Only frames that a node must be able to take twice are delivered twice: never a client's, never a forwarded put.
//! - A dead process says nothing: its links just fall silent.

mod dial;
mod link;
mod shared_link;
mod pairs;
mod pair;
mod conditions;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use atoll_node::cluster::net::Link;
use atoll_node::runtime::env::BoxFuture;
use atoll_protocol::identity::Identity;
use parking_lot::Mutex;

use crate::exec::{Exec, Owner, ProcessId};

pub use conditions::{Effect, FaultId, Impairment};
pub use dial::NodeTransport;
pub(crate) use shared_link::QUEUE as WAN_QUEUE;

use conditions::{Conditions, Delivery};
use pair::{EndId, Hearing};
use pairs::Pairs;
use shared_link::SharedLinks;

/// The outbox capacity, as in the real transport.
const OUTBOX_FRAMES: usize = atoll_quic::OUTBOX_FRAMES;

/// The idle timeout of a link, as in the real transport.
const IDLE_TIMEOUT: Duration = atoll_quic::IDLE_TIMEOUT;

/// The keep-alive interval, as in the real transport.
const KEEP_ALIVE: Duration = atoll_quic::KEEP_ALIVE;

/// The network. Cheap to clone.
#[derive(Clone)]
pub struct Net {
    shared: Arc<Shared>,
}

struct Shared {
    exec: Exec,
    /// The maximum number of frames in flight in one direction of a link.
    outbox_frames: usize,
    conditions: Mutex<Conditions>,
    wan: Mutex<SharedLinks>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    pairs: Pairs,
    listeners: BTreeMap<ProcessId, Listener>,
    peer_links_opened: u64,
}

/// A process that accepts connections.
struct Listener {
    owner: Owner,
    identity: Identity,
    queue: VecDeque<Arc<dyn Link>>,
    waker: Option<Waker>,
    is_closed: bool,
}

/// Connects a client to a node.
pub trait Dial: Send + Sync + 'static {
    /// Connects to node `to`. Never resolves if the node does not answer.
    fn dial(&self, to: ProcessId) -> BoxFuture<'static, Option<Arc<dyn Link>>>;

    /// The timeouts after which a caller must dial again to model QUIC's retransmission of the handshake.
    fn retransmission_timeouts(&self) -> &'static [Duration] {
        &[]
    }
}

impl Net {
    /// Creates a network. `dcs` gives each process's datacenter, and `rtt` the round-trip time between datacenters.
    pub fn new(exec: Exec, seed: u64, dcs: Vec<usize>, rtt: Duration) -> Self {
        Self::with_outbox(exec, seed, dcs, rtt, OUTBOX_FRAMES)
    }

    /// Like `new`, with at most `outbox_frames` in flight in each direction of a link, so that bursts can exceed the limit.
    pub fn with_outbox(
        exec: Exec,
        seed: u64,
        dcs: Vec<usize>,
        rtt: Duration,
        outbox_frames: usize,
    ) -> Self {
        let conditions = Mutex::new(Conditions::new(seed, dcs, rtt));
        let state = Mutex::default();
        Self {
            shared: Arc::new(Shared {
                exec,
                outbox_frames,
                conditions,
                wan: Mutex::default(),
                state,
            }),
        }
    }

    /// The address of a process.
    pub fn address(process: ProcessId) -> String {
        let host = process.0 + 1;
        format!("10.0.{}.{}:7400", host / 256, host % 256)
    }

    /// The process at an address. Outside of `10.0.0.0/16` only the last byte counts, so a process has several addresses.
    pub fn process_at(address: &str) -> Option<ProcessId> {
        let host = address.split(':').next()?;
        let (network, last) = host.rsplit_once('.')?;
        let high: usize = network.strip_prefix("10.0.").unwrap_or("0").parse().ok()?;
        (high * 256 + last.parse::<usize>().ok()?).checked_sub(1).map(ProcessId)
    }

    /// Activates a fault.
    pub fn set(&self, id: FaultId, trouble: Impairment) {
        self.shared.conditions.lock().set(id, trouble);
    }

    /// Ends a fault and resends the frames that it blocked.
    pub fn clear(&self, id: FaultId) {
        self.shared.conditions.lock().clear(id);
        self.release();
    }

    /// Ends every fault.
    pub fn heal(&self) {
        self.shared.conditions.lock().heal();
        self.release();
    }

    /// Disconnects a dead process without notifying its peers.
    pub fn forget(&self, process: ProcessId) {
        let mut state = self.shared.state.lock();
        let listener = state.listeners.remove(&process);
        let mut dropped = Vec::new();
        let mut over = Vec::new();
        let ids: Vec<u64> = state.pairs.of(process).map(|(id, _)| id).collect();
        for id in ids {
            let Some(pair) = state.pairs.get_mut(id) else { continue };
            dropped.extend(pair.vanish(process));
            if pair.is_over() {
                over.push(state.pairs.remove(id));
            }
        }
        drop(state);
        drop((listener, over, dropped));
    }

    /// The number of nodes that have an open link with `process`, excluding clients.
    pub fn peers_of(&self, process: ProcessId) -> usize {
        let state = self.shared.state.lock();
        let others = state.pairs.of(process).filter_map(|(_, pair)| pair.other_of(process));
        let peers: std::collections::BTreeSet<ProcessId> =
            others.filter(|other| state.listeners.contains_key(other)).collect();
        peers.len()
    }

    /// Whether any fault is in force.
    pub(crate) fn has_faults(&self) -> bool {
        self.shared.conditions.lock().has_faults()
    }

    /// Whether either direction between two processes is cut, very lossy or very slow.
    pub fn is_troubled(&self, a: ProcessId, b: ProcessId) -> bool {
        let conditions = self.shared.conditions.lock();
        conditions.is_troubled(a, b) || conditions.is_troubled(b, a)
    }

    /// Whether frames between two processes may be lost, in either direction.
    pub(crate) fn is_lossy(&self, a: ProcessId, b: ProcessId) -> bool {
        let conditions = self.shared.conditions.lock();
        conditions.is_lossy(a, b) || conditions.is_lossy(b, a)
    }

    /// Counts of the injected network faults, by kind.
    pub fn injected(&self) -> BTreeMap<&'static str, u64> {
        self.shared.conditions.lock().injected.clone()
    }

    /// Sends a datagram through the simulated faults and calls `arrive` for each delivered copy.
    pub fn carry(
        &self,
        (from, to): (ProcessId, ProcessId),
        bytes: usize,
        arrive: Arc<dyn Fn() + Send + Sync>,
    ) {
        let now = self.shared.exec.now().as_nanos();
        let delivery = self.shared.conditions.lock().delivery(from, to, bytes, now);
        if let Delivery::Arrives(delays) = delivery
            && let Some(queued) = self.queue_datagram(from, to, bytes)
        {
            for delay in delays {
                let arrive = Arc::clone(&arrive);
                self.shared.exec.after(delay + queued, None, move || arrive());
            }
        }
    }

    /// Sends one packet and calls `then` if and when it arrives.
    fn travel(&self, (from, to): (ProcessId, ProcessId), then: impl FnOnce() + Send + 'static) {
        let now = self.shared.exec.now().as_nanos();
        let delivery = self.shared.conditions.lock().delivery(from, to, 1_200, now);
        if let Delivery::Arrives(delays) = delivery
            && let Some(first) = delays.first()
        {
            self.shared.exec.after(*first, None, then);
        }
    }

    /// Checks link `id` for an idle timeout every [`KEEP_ALIVE`], until it is closed.
    fn watch(&self, id: u64) {
        let net = self.clone();
        self.shared.exec.after(KEEP_ALIVE, None, move || {
            if net.look(id) {
                net.watch(id);
            }
        });
    }

    /// Updates each end's last contact, and closes an end that has timed out. Returns false if both are closed.
    fn look(&self, id: u64) -> bool {
        let now = self.shared.exec.now();
        let mut state = self.shared.state.lock();
        let Some(pair) = state.pairs.get_mut(id) else { return false };
        let mut wakers = Vec::new();
        for side in 0..2 {
            let (here, there) = pair.ends_from(side);
            let (own, other) = (here.owner, there.owner);
            let can_hear = there.speaks()
                && self.shared.exec.is_alive(other)
                && !self.shared.exec.is_paused(other.process)
                && !self.shared.conditions.lock().is_cut(other.process, own.process);
            let hearing = if can_hear { Hearing::Clear } else { Hearing::Silence };
            wakers.extend(pair.hear(side, hearing, now, IDLE_TIMEOUT));
        }
        let is_silent = pair.is_silent();
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
        !is_silent
    }

    /// Resends the frames buffered during cuts that have ended.
    fn release(&self) {
        let mut freed = Vec::new();
        {
            let mut state = self.shared.state.lock();
            let conditions = self.shared.conditions.lock();
            for (id, pair) in state.pairs.iter_mut() {
                for side in 0..2 {
                    let (here, there) = pair.ends_from(side);
                    if !conditions.is_cut(here.owner.process, there.owner.process) {
                        freed.extend(
                            pair.take_held(side)
                                .into_iter()
                                .map(|held| (EndId { pair: id, side }, held)),
                        );
                    }
                }
            }
        }
        for (end, frame) in freed {
            self.transmit(end, frame);
        }
    }
}

#[cfg(test)]
mod tests;
