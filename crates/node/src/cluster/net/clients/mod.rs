//! Limits the client requests in flight: per node, per client name and per connection.
//!
//! ```text
//! link ─frames─▶ read_requests ── the answer has a slot ─▶ Handler ─▶ RequestPermit … answer, permit released
//!                      └── no slot: nothing more is read, and QUIC tells the client to wait
//! ```
//!
//! 1. A request is read only when the connection's outbox has a slot for its reply, in addition to one per request in flight.
//! 2. The request takes a [`RequestPermit`]. If a limit is reached, the slot is used for the rejection.
//! 3. The permit is released once the reply is in the outbox.
//!
//! Invariants
//! - Requests in flight never outnumber the free outbox slots, so a small reply always fits.
//! - If a client stops reading replies, the node stops reading its requests. Other clients are unaffected.
//! - One client name cannot exhaust the shared limits on bytes or cluster-wide queries (`protocol::sharing::may_hold`).

mod long_polls;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use atoll_protocol::burst::BURST_REQUESTS_MAX;
use atoll_protocol::frame::Frame;
use atoll_protocol::identity::Role;
use atoll_protocol::limits::{CONNECTION_REQUEST_BYTES_MAX, CONNECTION_REQUESTS_MAX, Limit};
use atoll_protocol::sharing::may_hold;
use atoll_protocol::topology::PasswordHash;
use parking_lot::Mutex;

use super::Link;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::read_memory::{ReadMemory, Reader};
use long_polls::LongPolls;

/// The maximum number of requests read at once. The client can then process one batch of replies while this node serves the next.
const BATCH_REQUESTS: NonZeroUsize =
    NonZeroUsize::new(BURST_REQUESTS_MAX).expect("a burst has a request");

/// The limit on value bytes in all client requests in flight. It equals the size of a peer outbox, so that admitted puts can be
/// sent to every replica.
const REQUEST_BYTES_MAX: usize = atoll_quic::OUTBOX_BYTES_MAX;

/// The limit on cluster-wide queries in flight per connection.
const CONNECTION_QUESTIONS_MAX: usize = 8;

/// The limit on cluster-wide queries in flight, for applications and admins separately. Together they take at most 128 of the
/// 4,096 slots in a peer's outbox.
const QUESTIONS_MAX: usize = 64;

/// All clients of one node. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct Clients {
    totals: Arc<Totals>,
}

/// The resources in use by all clients.
#[derive(Default)]
struct Totals {
    requests: AtomicUsize,
    bytes: AtomicUsize,
    application_questions: AtomicUsize,
    admin_questions: AtomicUsize,
    /// The connected clients.
    by_name: Mutex<BTreeMap<Role, Arc<Holdings>>>,
}

/// The resources in use by all connections of one client name.
#[derive(Default)]
struct Holdings {
    /// The number of open connections. It changes only while `by_name` is locked.
    links: AtomicUsize,
    bytes: AtomicUsize,
    questions: AtomicUsize,
}

/// What a read of the backup catalog has revealed.
#[derive(PartialEq, Eq)]
pub(crate) enum CatalogRead {
    Failed,
    Revealed(Vec<PasswordHash>),
}

/// A client connection and its resource usage.
pub struct ClientLink {
    pub(crate) long_polls: LongPolls,
    /// Its last read of the catalog that is in the audit log.
    pub(crate) audited_catalog: Mutex<Option<CatalogRead>>,
    reader: OnceLock<Arc<Reader>>,
    link: Arc<dyn Link>,
    requests_max: usize,
    requests: AtomicUsize,
    bytes: AtomicUsize,
    questions: AtomicUsize,
    holdings: Arc<Holdings>,
    totals: Arc<Totals>,
}

/// A permit for a request in flight, released on drop.
pub struct RequestPermit {
    client: Arc<ClientLink>,
    bytes: usize,
}

/// A permit for a cluster-wide query, released on drop.
pub struct Question {
    client: Arc<ClientLink>,
}

impl Clients {
    /// The number of requests in flight, across all clients.
    pub(super) fn requests(&self) -> usize {
        self.totals.requests.load(Ordering::Acquire)
    }

    /// Registers a new connection.
    pub(super) fn link(&self, link: Arc<dyn Link>) -> Arc<ClientLink> {
        // Requests may use three quarters of the outbox slots. The rest are for the replies that reject excess requests.
        let requests_max = CONNECTION_REQUESTS_MAX.min(link.room().slots * 3 / 4);
        let mut by_name = self.totals.by_name.lock();
        let holdings: Arc<Holdings> =
            by_name.entry(link.identity().role.clone()).or_default().clone();
        holdings.links.fetch_add(1, Ordering::Relaxed);
        Arc::new(ClientLink {
            long_polls: LongPolls::default(),
            audited_catalog: Mutex::default(),
            reader: OnceLock::new(),
            holdings,
            link,
            requests_max,
            requests: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            questions: AtomicUsize::new(0),
            totals: Arc::clone(&self.totals),
        })
    }
}

impl ClientLink {
    /// The connection.
    pub fn link(&self) -> &Arc<dyn Link> {
        &self.link
    }

    /// Its share of `memory`.
    pub(crate) fn reader(&self, memory: &ReadMemory) -> &Arc<Reader> {
        self.reader.get_or_init(|| memory.client(&self.link.identity().role).sibling())
    }

    /// Passes each frame to `serve` once its reply has an outbox slot. Returns when the connection closes.
    pub(super) async fn read_requests(&self, serve: impl Fn(Frame) + Send) {
        let mut frames = Vec::new();
        while self.link.recv_many(&mut frames, BATCH_REQUESTS).await > 0 {
            let is_burst = frames.len() >= BATCH_REQUESTS.get();
            for frame in frames.drain(..) {
                self.answer_has_slot().await;
                serve(frame);
            }
            if is_burst {
                // Let this batch's output be sent before starting the next batch.
                tokio::task::yield_now().await;
            }
        }
        self.long_polls.close();
    }

    /// Waits until the outbox has a slot for each request in flight, plus one.
    async fn answer_has_slot(&self) {
        if seeded_bug(Mutant::ReplyDropped) {
            return;
        }
        loop {
            // Read the request count first: a reply takes its slot before its permit is released.
            let wanted = self.requests.load(Ordering::Acquire) + 1;
            if self.link.room().free >= wanted || self.link.is_closed() {
                return;
            }
            self.link.wait_for_slots(wanted).await;
        }
    }

    /// Admits a request with a value of `bytes`. Always returns a permit, which reserves the reply's slot. If the request must be
    /// rejected, also returns the limit that it exceeds.
    pub fn enter(self: &Arc<Self>, bytes: usize) -> (RequestPermit, Result<(), Limit>) {
        self.totals.requests.fetch_add(1, Ordering::Relaxed);
        let requests = self.requests.fetch_add(1, Ordering::Relaxed);
        let permit = RequestPermit { client: Arc::clone(self), bytes };
        let mut admitted = Ok(());
        if bytes > 0 {
            let here = self.bytes.fetch_add(bytes, Ordering::Relaxed);
            let everywhere = self.totals.bytes.fetch_add(bytes, Ordering::Relaxed);
            let own = self.holdings.bytes.fetch_add(bytes, Ordering::Relaxed);
            let holders = || self.holders(|holdings| &holdings.bytes);
            // A single request is admitted at any size; the keyspace's size limit applies later.
            if everywhere > 0
                && !may_hold(own + bytes, everywhere + bytes, REQUEST_BYTES_MAX, holders)
            {
                admitted = Err(Limit::OperationsInflight);
            }
            if here > 0 && here + bytes > CONNECTION_REQUEST_BYTES_MAX {
                admitted = Err(Limit::ConnectionRequests);
            }
        }
        if requests >= self.requests_max {
            admitted = Err(Limit::ConnectionRequests);
        }
        (permit, admitted)
    }

    /// Acquires a permit for a cluster-wide query.
    ///
    /// # Errors
    /// The limit that was reached.
    pub fn question(self: &Arc<Self>) -> Result<Question, Limit> {
        let here = self.questions.fetch_add(1, Ordering::Relaxed);
        let everywhere = self.questions_of_role().fetch_add(1, Ordering::Relaxed);
        let own = self.holdings.questions.fetch_add(1, Ordering::Relaxed);
        let holders = || self.holders(|holdings| &holdings.questions);
        let question = Question { client: Arc::clone(self) };
        if here >= CONNECTION_QUESTIONS_MAX {
            Err(Limit::ConnectionRequests)
        } else if !may_hold(own + 1, everywhere + 1, QUESTIONS_MAX, holders) {
            Err(Limit::OperationsInflight)
        } else {
            Ok(question)
        }
    }

    /// The number of client names that hold some of a resource.
    fn holders(&self, resource: fn(&Holdings) -> &AtomicUsize) -> usize {
        self.totals
            .by_name
            .lock()
            .values()
            .filter(|holdings| resource(holdings).load(Ordering::Relaxed) > 0)
            .count()
    }

    /// Admins have a separate quota, so that they can diagnose an overload caused by applications.
    fn questions_of_role(&self) -> &AtomicUsize {
        if self.link.identity().is_admin() {
            &self.totals.admin_questions
        } else {
            &self.totals.application_questions
        }
    }
}

impl RequestPermit {
    /// The connection for the reply.
    pub fn link(&self) -> &Arc<dyn Link> {
        &self.client.link
    }

    /// The client that asked.
    pub fn client(&self) -> &Arc<ClientLink> {
        &self.client
    }
}

impl Drop for ClientLink {
    fn drop(&mut self) {
        let mut by_name = self.totals.by_name.lock();
        if self.holdings.links.fetch_sub(1, Ordering::Relaxed) == 1 {
            by_name.remove(&self.link.identity().role);
        }
    }
}

impl Drop for RequestPermit {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.client.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
            self.client.holdings.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
            self.client.totals.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        }
        self.client.requests.fetch_sub(1, Ordering::Release);
        self.client.totals.requests.fetch_sub(1, Ordering::Release);
    }
}

impl Drop for Question {
    fn drop(&mut self) {
        self.client.questions.fetch_sub(1, Ordering::Relaxed);
        self.client.holdings.questions.fetch_sub(1, Ordering::Relaxed);
        self.client.questions_of_role().fetch_sub(1, Ordering::Relaxed);
    }
}
