//! The simulated machine on which backups run: its clock, its links to nodes, and a store that fails and stalls.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_backup::{Event, Host, Listed, MemoryStore, SendError, Store, Transport};
use atoll_node::runtime::env::Env;
use atoll_protocol::dispatch::budget_for;
use atoll_protocol::feed::ReadFeed;
use atoll_protocol::ids::Name;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::wire::{Failure, Method, Reply, Request};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use parking_lot::Mutex;

use crate::run::admin::Admin;

/// The timeout of a call to the store.
pub(super) const STORE_TIMEOUT: Duration = Duration::from_secs(1);

/// The usual limit of the one-way latency of the store, in microseconds.
const STORE_MICROS_MAX: u64 = 10_000;

/// One message in this many is slow.
const STORE_SLOW_ODDS: u64 = 20;

/// The maximum latency of a slow message to or from the store. It is long enough for a whole prune to run meanwhile, but less
/// than half of `STORE_TIMEOUT`.
const STORE_SLOW_MICROS_MAX: u64 = 400_000;

/// Under faults, one message to or from the store in this many fails, and one is lost.
const STORE_FAULT_ODDS: u64 = 600;

/// The shortest timeout that the backup commands give a page of a feed: half of the SDK's lowest deadline for it.
const PAGE_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout of a feed's pages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PageTimeout {
    /// That of all other requests. It is shorter than a backup command's, so that more pages fail.
    Short,
    /// The same until a page misses it, and then `Shipped`.
    ShortUntilMissed,
    /// [`PAGE_TIMEOUT`].
    Shipped,
}

pub(super) struct Machine {
    pub(super) env: Env,
    pub(super) is_healed: AtomicBool,
    pub(super) page_timeout: Mutex<PageTimeout>,
    nodes: usize,
    template: Mutex<Admin>,
    /// Clients without a request in flight, and the node that each is connected to.
    idle: Mutex<Vec<(Admin, usize)>>,
}

/// A backup store that never has a change log. Listing the log has no simulated latency, because drawing a random latency would
/// alter the schedules of saved plans.
pub(super) struct WithoutChanges(pub(super) MemoryStore);

impl Machine {
    pub(super) fn new(admin: Admin, nodes: usize) -> Arc<Self> {
        Arc::new(Self {
            env: admin.env.clone(),
            is_healed: AtomicBool::new(false),
            page_timeout: Mutex::new(PageTimeout::Short),
            nodes,
            template: Mutex::new(admin),
            idle: Mutex::default(),
        })
    }

    pub(super) fn has_faults(&self) -> bool {
        !self.is_healed.load(Ordering::Relaxed)
    }

    pub(super) fn below(&self, bound: u64) -> u64 {
        self.template.lock().prng.below(bound)
    }

    pub(super) fn store(self: &Arc<Self>) -> MemoryStore {
        let machine = self.clone();
        MemoryStore::new(self.clone()).with_fault(move || match machine.below(STORE_FAULT_ODDS) {
            0 if machine.has_faults() => Box::pin(async { Err(io::ErrorKind::StorageFull.into()) }),
            1 if machine.has_faults() => Box::pin(std::future::pending()),
            drawn => {
                let micros = machine.below(if drawn % STORE_SLOW_ODDS == 0 {
                    STORE_SLOW_MICROS_MAX
                } else {
                    STORE_MICROS_MAX
                });
                let latency = machine.sleep(Duration::from_micros(micros));
                Box::pin(async {
                    latency.await;
                    Ok(())
                })
            }
        })
    }

    /// Sends `request` once, to any node; `None` if there is no reply.
    pub(super) async fn ask(&self, request: &Request, payload: Bytes) -> Option<(Reply, Bytes)> {
        let connected = self.idle.lock().pop().filter(|_| self.below(8) > 0);
        let (mut admin, node) = connected.unwrap_or_else(|| {
            let mut template = self.template.lock();
            (template.sibling(), template.prng.index(self.nodes))
        });
        let is_page = matches!(request, Request::Call(call) if call.method == ReadFeed::NAME);
        let usual = admin.budget;
        if is_page && *self.page_timeout.lock() == PageTimeout::Shipped {
            admin.budget = budget_for(PAGE_TIMEOUT, Duration::ZERO);
        }
        let answer = admin.ask(node, request, payload).await?;
        admin.budget = usual;
        if is_page && matches!(answer.0, Reply::Failed(Failure::Deadline { .. })) {
            self.note_missed_page();
        }
        if !matches!(answer.0, Reply::Failed(_)) {
            self.idle.lock().push((admin, node));
        }
        Some(answer)
    }

    fn note_missed_page(&self) {
        let mut timeout = self.page_timeout.lock();
        if *timeout == PageTimeout::ShortUntilMissed {
            *timeout = PageTimeout::Shipped;
        }
    }

    /// The number of nodes that must know a keyspace so that it survives the remaining faults.
    pub(super) fn safe_copies(&self) -> usize {
        if self.has_faults() { self.nodes.min(2) } else { 1 }
    }

    /// Whether [`safe_copies`](Self::safe_copies) nodes list the keyspace `name`.
    pub(super) async fn has_spread(&self, name: &Name) -> bool {
        let mut copies = 0;
        for node in 0..self.nodes {
            let mut admin = self.template.lock().sibling();
            let answer = admin.ask(node, &Request::Keyspaces, Bytes::new()).await;
            if let Some((Reply::Keyspaces(reports), _)) = answer {
                copies += usize::from(reports.iter().any(|report| report.definition.name == *name));
            }
            if copies >= self.safe_copies() {
                return true;
            }
        }
        false
    }
}

impl Transport for Machine {
    fn send(
        &self,
        request: Request,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Reply, Bytes), SendError>> {
        Box::pin(async move {
            self.ask(&request, payload)
                .await
                .ok_or_else(|| SendError::Transient("no answer".to_owned()))
        })
    }
}

impl Host for Machine {
    fn wall(&self) -> WallTime {
        self.env.wall()
    }

    fn mono(&self) -> MonoTime {
        self.env.mono()
    }

    fn sleep(&self, span: Duration) -> BoxFuture<'static, ()> {
        self.env.sleep(span)
    }

    fn random(&self) -> u64 {
        self.env.random_u64()
    }

    fn report(&self, _event: Event<'_>) {}
}

impl Store for WithoutChanges {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, io::Result<()>> {
        self.0.put(name, bytes)
    }

    fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<Option<Bytes>>> {
        self.0.get(name)
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<()>> {
        self.0.delete(name)
    }

    fn list<'a>(&'a self, folder: &'a str) -> BoxStream<'a, io::Result<Listed>> {
        if folder == "changes" { Box::pin(stream::empty()) } else { self.0.list(folder) }
    }
}
