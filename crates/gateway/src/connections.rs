//! Bounds the number of connections, and the time for which each may do nothing.
//!
//! At the limit a new connection replaces an old one, so idle sockets cannot lock clients out:
//!
//! 1. the oldest that has not authenticated, while those hold more than a quarter of the slots;
//! 2. otherwise the least recently used one that executes no request. Subscribers are idle by design, so they come last.
//!
//! Invariant: unauthenticated connections displace at most a quarter of the authenticated ones.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use atoll_node::runtime::env::Env;
use atoll_node::telemetry::protocols::GatewayMeter;
use atoll_protocol::identity::Identity;
use atoll_protocol::time::MonoTime;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// Time for the TLS handshake and the headers of the first authenticated request.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The connections of one listener.
pub(crate) struct Connections {
    env: Env,
    meter: Arc<GatewayMeter>,
    limit: usize,
    idle_timeout: Duration,
    table: Mutex<Table>,
}

/// By order of arrival.
#[derive(Default)]
struct Table {
    next_id: u64,
    rejected: u64,
    evicted: u64,
    anonymous: BTreeMap<u64, Arc<Activity>>,
    authenticated: BTreeMap<u64, Arc<Activity>>,
}

#[derive(Default)]
struct Activity {
    is_authenticated: AtomicBool,
    executing: AtomicUsize,
    last_used_nanos: AtomicU64,
    opened_nanos: u64,
    evicted: Notify,
    details: Mutex<Details>,
}

/// What a Redis or memcached connection reports about itself.
#[derive(Clone, Default)]
pub(crate) struct Details {
    pub(crate) identity: Option<Arc<Identity>>,
    pub(crate) remote: Option<SocketAddr>,
    pub(crate) local: Option<SocketAddr>,
    pub(crate) name: Bytes,
    pub(crate) library_name: Bytes,
    pub(crate) library_version: Bytes,
    pub(crate) database: u16,
    pub(crate) is_resp3: bool,
    pub(crate) last_command: Option<&'static str>,
    /// The commands in its open transaction.
    pub(crate) queued: Option<usize>,
    pub(crate) channels: usize,
    pub(crate) patterns: usize,
}

/// A snapshot of one connection.
pub(crate) struct Listed {
    pub(crate) id: u64,
    pub(crate) age: Duration,
    pub(crate) idle: Duration,
    pub(crate) details: Details,
}

/// The connection statistics of a listener.
pub(crate) struct Counts {
    pub(crate) open: usize,
    pub(crate) limit: usize,
    pub(crate) accepted: u64,
    pub(crate) rejected: u64,
    pub(crate) evicted: u64,
}

/// The slot of one connection; freed on drop.
pub(crate) struct Slot {
    connections: Arc<Connections>,
    id: u64,
    activity: Arc<Activity>,
}

/// Protects a connection from eviction and the idle timeout.
pub(crate) struct Executing<'a>(&'a Slot);

impl Connections {
    pub(crate) fn new(
        env: Env,
        meter: Arc<GatewayMeter>,
        limit: usize,
        idle_timeout: Duration,
    ) -> Arc<Self> {
        Arc::new(Self { env, meter, limit, idle_timeout, table: Mutex::default() })
    }

    /// A slot for a new connection; `None` if all connections execute requests.
    pub(crate) fn admit(self: &Arc<Self>) -> Option<Slot> {
        let mut table = self.table.lock();
        if table.len() >= self.limit {
            self.meter.count_eviction();
            let Some(victim) = table.evict() else {
                table.rejected += 1;
                return None;
            };
            table.evicted += 1;
            victim.evicted.notify_one();
        }
        table.next_id += 1;
        let activity =
            Arc::new(Activity { opened_nanos: self.env.mono().as_nanos(), ..Activity::default() });
        let slot = Slot { connections: self.clone(), id: table.next_id, activity };
        slot.touch();
        table.anonymous.insert(slot.id, slot.activity.clone());
        self.meter.set_connections(table.len());
        Some(slot)
    }

    pub(crate) fn counts(&self) -> Counts {
        let table = self.table.lock();
        Counts {
            open: table.len(),
            limit: self.limit,
            accepted: table.next_id,
            rejected: table.rejected,
            evicted: table.evicted,
        }
    }

    /// The connections of `identity`, oldest first.
    pub(crate) fn list(&self, identity: &Identity) -> Vec<Listed> {
        let now = self.env.mono();
        let table = self.table.lock();
        let all = table.anonymous.iter().chain(&table.authenticated);
        let mut listed = Vec::from_iter(
            all.map(|(id, activity)| activity.listed(*id, now))
                .filter(|listed| listed.details.identity.as_deref() == Some(identity)),
        );
        drop(table);
        listed.sort_unstable_by_key(|listed| listed.id);
        listed
    }
}

impl Details {
    pub(crate) fn subscriptions(&self) -> usize {
        self.channels + self.patterns
    }
}

impl Table {
    fn len(&self) -> usize {
        self.anonymous.len() + self.authenticated.len()
    }

    fn evict(&mut self) -> Option<Arc<Activity>> {
        if self.anonymous.len() < self.len().div_ceil(4) {
            let idle = self.authenticated.iter().filter(|(_, of)| !of.is_executing());
            if let Some((&id, _)) = idle.min_by_key(|(_, of)| (of.is_subscriber(), of.last_used()))
            {
                return self.authenticated.remove(&id);
            }
        }
        self.anonymous.pop_first().map(|(_, activity)| activity)
    }
}

impl Activity {
    fn is_executing(&self) -> bool {
        self.executing.load(Ordering::Relaxed) > 0
    }

    fn is_subscriber(&self) -> bool {
        self.details.lock().subscriptions() > 0
    }

    fn listed(&self, id: u64, now: MonoTime) -> Listed {
        Listed {
            id,
            age: now.since(MonoTime::from_nanos(self.opened_nanos)),
            idle: if self.is_executing() { Duration::ZERO } else { now.since(self.last_used()) },
            details: self.details.lock().clone(),
        }
    }

    fn last_used(&self) -> MonoTime {
        MonoTime::from_nanos(self.last_used_nanos.load(Ordering::Relaxed))
    }
}

impl Slot {
    /// The number of the connection.
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// All connections of its listener.
    pub(crate) fn connections(&self) -> &Connections {
        &self.connections
    }

    /// The guard must be dropped before any other method is called.
    pub(crate) fn details(&self) -> MutexGuard<'_, Details> {
        self.activity.details.lock()
    }

    pub(crate) fn listed(&self) -> Listed {
        self.activity.listed(self.id, self.connections.env.mono())
    }

    /// Records an authenticated request.
    pub(crate) fn authenticated(&self) {
        self.touch();
        if !self.activity.is_authenticated.swap(true, Ordering::Relaxed) {
            let mut table = self.connections.table.lock();
            let entry = table.anonymous.remove_entry(&self.id);
            table.authenticated.extend(entry);
        }
    }

    /// Marks a request as executing. One that is still being received is not: closing its connection loses nothing.
    pub(crate) fn execute(&self) -> Executing<'_> {
        self.activity.executing.fetch_add(1, Ordering::Relaxed);
        Executing(self)
    }

    /// Resolves when the connection must close at once.
    pub(crate) async fn evicted(&self) {
        self.activity.evicted.notified().await;
    }

    /// Resolves when the connection has not authenticated in time, or has been idle for too long.
    pub(crate) async fn timed_out(&self) {
        let Connections { env, idle_timeout, .. } = &*self.connections;
        loop {
            if self.activity.is_executing() {
                self.touch();
            }
            let deadline = self.activity.last_used().after(
                match self.activity.is_authenticated.load(Ordering::Relaxed) {
                    true => *idle_timeout,
                    false => LOGIN_TIMEOUT.min(*idle_timeout),
                },
            );
            if env.mono() >= deadline {
                return;
            }
            env.sleep_until(deadline).await;
        }
    }

    fn touch(&self) {
        self.activity
            .last_used_nanos
            .store(self.connections.env.mono().as_nanos(), Ordering::Relaxed);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut table = self.connections.table.lock();
        table.anonymous.remove(&self.id);
        table.authenticated.remove(&self.id);
        self.connections.meter.set_connections(table.len());
    }
}

impl Drop for Executing<'_> {
    fn drop(&mut self) {
        self.0.touch();
        self.0.activity.executing.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use atoll_node::runtime::env::RealEnv;
    use atoll_node::telemetry::protocols::Protocols;
    use atoll_protocol::wire::ListenerStatus;
    use futures_util::FutureExt;

    use super::*;

    fn full_of_clients() -> (Arc<Connections>, [Slot; 4]) {
        let listener = ListenerStatus { name: String::new(), address: String::new() };
        let meter = Protocols::default().register("test", listener);
        let connections = Connections::new(RealEnv::create(), meter, 4, LOGIN_TIMEOUT);
        let clients = [(); 4].map(|()| connections.admit().unwrap());
        clients.iter().for_each(Slot::authenticated);
        (connections, clients)
    }

    #[tokio::test]
    async fn a_flood_displaces_a_quarter_of_the_clients_and_no_busy_one() {
        let (connections, clients) = full_of_clients();
        let _busy = clients[0].execute();
        let flood = Vec::from_iter((0..100).map(|_| connections.admit().unwrap()));
        let is_evicted = |slot: &Slot| slot.evicted().now_or_never().is_some();
        assert_eq!(clients.each_ref().map(is_evicted), [false, true, false, false]);
        assert_eq!(flood.iter().position(|slot| !is_evicted(slot)), Some(99));
    }

    #[tokio::test]
    async fn a_connection_is_refused_only_while_all_are_busy() {
        let (connections, clients) = full_of_clients();
        let busy = clients.each_ref().map(Slot::execute);
        assert!(connections.admit().is_none());
        drop(busy);
        assert!(connections.admit().is_some());
    }
}
