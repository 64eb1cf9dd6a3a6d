//! The wall clock as the node uses it: the cluster's time, and how far it can be trusted.
//!
//! `cluster/clocks/comparison.rs` publishes both. Every call compares the machine's clock with them, so the first request after a
//! clock step notices it. Times are stored as *bases*: wall-clock time minus monotonic time (`protocol::clocks`).

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicI64, Ordering};

use atoll_protocol::clocks::{agree, are_close, base, wall};
use atoll_protocol::time::WallTime;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Env;

/// Means that no cluster time is set, so the machine's clock is used.
const OWN_CLOCK: i64 = i64::MIN;

/// How the peers' clocks relate to this node's time.
#[derive(Clone, Debug)]
pub(crate) enum PeerClocks {
    /// No peer has answered since the start.
    Unknown,
    /// Most peers agree with this node's time, or none contradicts it.
    Agreeing,
    /// No majority agrees with this node's time.
    Spread(RangeInclusive<i64>),
}

pub(super) struct ClusterTime {
    /// The cluster's time as an offset from the monotonic clock, or [`OWN_CLOCK`] if none is set.
    anchor: AtomicI64,
    /// The offset of the machine's wall clock from the monotonic clock when it was last compared with the peers.
    checked: AtomicI64,
    peers: Mutex<PeerClocks>,
    check_requested: Notify,
}

impl ClusterTime {
    pub(super) fn new() -> Self {
        Self {
            anchor: AtomicI64::new(OWN_CLOCK),
            checked: AtomicI64::new(OWN_CLOCK),
            peers: Mutex::new(PeerClocks::Agreeing),
            check_requested: Notify::new(),
        }
    }
}

impl Env {
    /// The wall clock; may jump either way. It is the machine's clock while that is close to the cluster's time.
    pub fn wall(&self) -> WallTime {
        let machine = self.machine_wall();
        let anchor = self.shared.time.anchor.load(Ordering::Relaxed);
        if anchor == OWN_CLOCK {
            return machine;
        }
        let now = self.mono();
        if are_close(base(machine, now), anchor) { machine } else { wall(anchor, now) }
    }

    /// The machine's wall clock, without correction towards cluster time.
    pub fn machine_wall(&self) -> WallTime {
        self.backend.wall()
    }

    /// Sets the cluster's time. With `None`, the machine's clock is used whatever it shows.
    pub fn go_by(&self, base: Option<i64>) {
        self.shared.time.anchor.store(base.unwrap_or(OWN_CLOCK), Ordering::Relaxed);
    }

    /// Publishes the result of comparing clocks with the peers. First set the cluster's time with [`go_by`](Self::go_by).
    pub(crate) fn set_clock_comparison(&self, checked: i64, peers: PeerClocks) {
        *self.shared.time.peers.lock() = peers;
        self.shared.time.checked.store(checked, Ordering::Release);
    }

    /// Whether the machine's clock has stepped away from the cluster's time, and no peer has shown yet which is right.
    pub(crate) fn is_clock_in_doubt(&self) -> bool {
        let checked = self.shared.time.checked.load(Ordering::Acquire);
        let anchor = self.shared.time.anchor.load(Ordering::Relaxed);
        if anchor == OWN_CLOCK {
            return false;
        }
        let machine = base(self.machine_wall(), self.mono());
        !agree(machine, anchor) && !agree(machine, checked)
    }

    /// Lower and upper bounds on the current time, for decisions that destroy data. `None` if those decisions must wait.
    pub(crate) fn wall_bounds(&self) -> Option<RangeInclusive<WallTime>> {
        if self.is_clock_in_doubt() {
            return None;
        }
        let peers = self.shared.time.peers.lock().clone();
        let (own, now) = (self.wall(), self.mono());
        match peers {
            PeerClocks::Unknown => None,
            PeerClocks::Agreeing => Some(own..=own),
            PeerClocks::Spread(bases) => {
                Some(own.min(wall(*bases.start(), now))..=own.max(wall(*bases.end(), now)))
            }
        }
    }

    /// Brings the next comparison of the clocks forward.
    pub(crate) fn request_clock_check(&self) {
        self.shared.time.check_requested.notify_one();
    }

    /// Waits for [`request_clock_check`](Self::request_clock_check). Only one task calls it.
    pub(crate) async fn clock_check_requested(&self) {
        self.shared.time.check_requested.notified().await;
    }
}
