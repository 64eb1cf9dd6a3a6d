//! The allowance: how many bytes the channels (ordered bulk streams) of a WAN connection may pass to quinn. ACKs refill it.
//!
//! quinn sends no ACKs while its window holds data back. If both peers have a backlog, each delays the other's ACKs and both windows
//! collapse. So channel data waits outside quinn until the WAN window has room, and quinn gets a slightly larger window. ACKs,
//! requests and heartbeats use the difference.
//!
//! Invariant: channels get at least a quarter of the acknowledged bytes, even while other lanes fill the window.

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Bytes of a packet that carry no stream data: header (11), AEAD tag (16), STREAM header (8) and an ACK frame (15).
const PACKET_OVERHEAD: u64 = 50;

/// Maximum packets that one channel may send before the next has its turn. quinn sends this many in one system call.
const GRANT_PACKETS_MAX: u64 = 10;

/// The send budget of a connection's channels. The congestion controller refills it, and the channels' writers draw from it.
#[derive(Debug)]
pub(crate) struct Allowance {
    state: Mutex<State>,
    refilled: Notify,
}

#[derive(Debug)]
struct State {
    mtu: u64,
    available: u64,
    /// Bytes that were granted to writers, but that quinn has not sent yet.
    unsent: u64,
}

impl Allowance {
    pub(super) fn new(window: u64, mtu: u16) -> Self {
        Self {
            state: Mutex::new(State { mtu: mtu.into(), available: window, unsent: 0 }),
            refilled: Notify::new(),
        }
    }

    /// Takes up to `wanted` bytes from the send budget, and returns how many were granted, which may be zero. The grant is
    /// limited to the whole packets that the budget covers after half a packet is set aside for [`Self::take_small`].
    pub(crate) fn take(&self, wanted: u64) -> u64 {
        let mut state = self.state.lock();
        let packets =
            (state.available.saturating_sub(state.mtu / 2) / state.mtu).min(GRANT_PACKETS_MAX);
        let granted = wanted.min(packets * (state.mtu - PACKET_OVERHEAD));
        state.charge(granted);
        granted
    }

    /// Grants `wanted` bytes if they are available and fit in a packet.
    pub(crate) fn take_small(&self, wanted: u64) -> bool {
        let mut state = self.state.lock();
        let fits = wanted <= state.available.min(state.mtu);
        if fits {
            state.charge(wanted);
        }
        fits
    }

    /// Waits until an ACK refills the allowance. Only one task may wait at a time.
    pub(crate) async fn refilled(&self) {
        self.refilled.notified().await;
    }

    pub(super) fn on_sent(&self, bytes: u64) {
        let mut state = self.state.lock();
        state.unsent = state.unsent.saturating_sub(bytes);
    }

    /// Refills the allowance after an ACK of `acked` bytes, which has left `in_flight` bytes of the `window` outstanding.
    pub(super) fn on_ack(&self, window: u64, in_flight: u64, acked: u64) {
        let mut state = self.state.lock();
        let guaranteed = (state.available + acked / 4).min(window);
        state.available = window.saturating_sub(in_flight + state.unsent).max(guaranteed);
        drop(state);
        self.refilled.notify_one();
    }

    pub(super) fn set_mtu(&self, mtu: u16) {
        self.state.lock().mtu = mtu.into();
    }
}

impl State {
    fn charge(&mut self, bytes: u64) {
        self.available -= bytes;
        self.unsent += bytes;
    }
}
