//! Request dispatch and the state shared by a client's handles.
//!
//! `job.rs` describes a request, `run` is the retry loop, `attempt.rs` sends to one node and
//! `refresh.rs` updates the snapshot. `connect.rs` bootstraps from a seed (`seeds.rs`), and
//! `rediscover.rs` returns to the seeds. `idle.rs` closes unused connections.
//!
//! `atoll_protocol::dispatch` makes the routing and retry decisions, from `view.rs`.
//!
//! ```text
//!   job ─► run: take snapshot ─► choose node (routing) ─► its link ─► attempt ─► answer
//!               ▲                                                        │
//!               └─────────────── decide (retry) ◄── trouble ─────────────┘
//! ```
//!
//! Invariants
//! - Handles share one `Dispatcher`; dropping the last one closes every connection and ends every task.
//! - A request is sent only to a node of the cluster that its snapshot describes.
//! - No lock is held across an await, except the gate that lets one refresh run at a time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use atoll_prng::SplitMix64;
use atoll_protocol::dispatch::RetryBudget;
use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::ExpectedKeyspace;
use atoll_protocol::token::Token;
use atoll_protocol::trace::TraceContext;
use futures_util::future::join_all;
use tokio::sync::{Mutex, Notify};

use crate::cluster::Snapshot;
use crate::link::Dialer;
use crate::runtime;

mod connect;
mod feed;
mod refresh;
mod idle;
mod rediscover;
mod local_addresses;
mod last_view;
mod run;
mod view;
mod seeds;
mod dials;
mod discovery;
mod attempt;
mod job;

pub(crate) use connect::Deps;
pub(crate) use job::{Aim, Answer, Job, Limits, Purpose};

/// Maximum wait on close. The close frame is one packet, sent immediately.
const CLOSE_MAX: Duration = Duration::from_millis(100);

/// What all handles of a client share.
#[derive(Debug)]
pub(crate) struct Dispatcher {
    dialer: Dialer,
    seeds: Vec<String>,
    own_dc: Name,
    snapshot: ArcSwap<Snapshot>,
    last_view: ArcSwap<last_view::LastView>,
    budget: RetryBudget,
    counts: Counts,
    prng: SplitMix64,
    /// Trace sampling probability, scaled to 2^64.
    trace_share: u64,
    /// Asks for a refresh; the refresher holds the other end.
    stale: Arc<Notify>,
    /// Held while the snapshot is replaced.
    gate: Mutex<()>,
    /// Notified when the client moves to a rebuilt cluster.
    moved: tokio::sync::watch::Sender<()>,
    is_closed: AtomicBool,
    /// Has one receiver for each lease that is being released.
    pub(crate) releases: tokio::sync::watch::Sender<()>,
}

/// Counts since the client was made.
#[derive(Debug, Default)]
struct Counts {
    requests: AtomicU64,
    retries: AtomicU64,
}

/// Cumulative request statistics, returned by [`Client::counters`](crate::Client::counters).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Requests started, including internal ones such as topology refreshes. An operation that
    /// reads before it writes (an update, or a set or delete that must fetch a context) counts at
    /// least twice.
    pub requests: u64,
    /// Retries after a failed attempt, and hedges of slow reads.
    pub retries: u64,
}

impl Dispatcher {
    /// The cluster as it is known now.
    pub(crate) fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshot.load_full()
    }

    /// Returns the current counters.
    pub(crate) fn counters(&self) -> Counters {
        let Counts { requests, retries } = &self.counts;
        let (requests, retries) =
            (requests.load(Ordering::Relaxed), retries.load(Ordering::Relaxed));
        Counters { requests, retries }
    }

    /// The datacenter that `LOCAL` means.
    pub(crate) fn own_dc(&self) -> &Name {
        &self.own_dc
    }

    /// The keyspace called `name`, after a refresh if it is not known. `None` if there is no such
    /// keyspace, as far as could be learned within `limits`.
    pub(crate) async fn keyspace(&self, name: &Name, limits: &Limits) -> Option<ExpectedKeyspace> {
        let known = self.snapshot().keyspace(name);
        if known.is_some() {
            return known;
        }
        // If it fails, the request that follows says why.
        let _ = tokio::time::timeout(limits.left(), self.refresh()).await;
        self.snapshot().keyspace(name)
    }

    /// A random pause of less than `bound`.
    pub(crate) fn random_below(&self, bound: Duration) -> Duration {
        bound.mul_f64((self.prng.bits() >> 11) as f64 / (1_u64 << 53) as f64)
    }

    /// A uniformly random token.
    pub(crate) fn random_token(&self) -> Token {
        Token(self.prng.bits())
    }

    /// Charges one retry to the budget. Returns false if the budget is exhausted.
    pub(crate) fn take_retry(&self) -> bool {
        self.budget.spend() && {
            self.counts.retries.fetch_add(1, Ordering::Relaxed);
            true
        }
    }

    /// A trace for a request that begins now, if it is one of those that are sampled.
    pub(crate) fn sample(&self) -> Option<TraceContext> {
        if self.trace_share == 0 || self.prng.bits() > self.trace_share {
            return None;
        }
        Some(runtime::new_trace())
    }

    /// Closes all connections; requests fail from now on.
    pub(crate) async fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
        self.stale.notify_one();
        let snapshot = self.snapshot();
        let peers = snapshot.nodes().filter_map(|node| snapshot.peer(node));
        let links: Vec<_> = peers.filter_map(|peer| peer.open_link()).collect();
        let goodbyes = join_all(links.iter().map(|link| link.close()));
        // Give up on the close frames if the socket is blocked.
        let _ = tokio::time::timeout(CLOSE_MAX, goodbyes).await;
        self.dialer.close();
    }

    fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }
}

impl Drop for Dispatcher {
    fn drop(&mut self) {
        // The refresher finds no dispatcher and ends.
        self.stale.notify_one();
    }
}
