//! Bounds the number of connections, and the time for which each may do nothing.
//!
//! At the limit a new connection replaces an old one, so idle sockets cannot lock clients out:
//!
//! 1. the oldest that has not authenticated, while those hold more than a quarter of the slots;
//! 2. otherwise an idle one of the client name that has the most, among those with at least an equal share. The least recently used
//!    one goes first. Subscribers are idle by design, so they come last.
//!
//! If there is neither, the connection is admitted above the limit until its login shows whose it is. It then replaces a busy connection
//! of the largest holder, or is refused if its own client has about as many.
//!
//! Invariants
//! - Unauthenticated connections displace at most a quarter of the authenticated ones, and no busy one.
//! - A client with less than an equal share loses no connection.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use atoll_node::runtime::env::Env;
use atoll_node::telemetry::protocols::GatewayMeter;
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::sharing::eviction_victim;
use atoll_protocol::time::MonoTime;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// Time for the TLS handshake and the headers of the first authenticated request.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Unauthenticated connections above the limit: the logins that can be in progress while no connection can be replaced.
const OVERFLOW_MAX: usize = 64;

/// Connections by order of arrival.
type Group = BTreeMap<u64, Arc<Activity>>;

/// The connections of one listener.
pub struct Connections {
    env: Env,
    meter: Arc<GatewayMeter>,
    limit: usize,
    idle_timeout: Duration,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    next_id: u64,
    rejected: u64,
    evicted: u64,
    anonymous: Group,
    /// No group is empty.
    clients: BTreeMap<Role, Group>,
    /// The connections in `clients`.
    authenticated: usize,
}

#[derive(Default)]
struct Activity {
    id: u64,
    /// Changed only while the table is locked.
    owner: Mutex<Option<Role>>,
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
pub struct Counts {
    /// The open connections.
    pub open: usize,
    /// The most open connections.
    pub limit: usize,
    pub(crate) accepted: u64,
    pub(crate) rejected: u64,
    pub(crate) evicted: u64,
}

/// The slot of one connection; freed on drop.
pub struct Slot {
    connections: Arc<Connections>,
    activity: Arc<Activity>,
}

/// All connections are in use, and the client has its share of them.
#[derive(Debug, PartialEq, Eq)]
pub struct Full;

/// Marks a connection as busy.
pub struct Executing<'a>(&'a Slot);

impl Connections {
    /// A table for `limit` connections.
    pub fn new(
        env: Env,
        meter: Arc<GatewayMeter>,
        limit: usize,
        idle_timeout: Duration,
    ) -> Arc<Self> {
        Arc::new(Self { env, meter, limit, idle_timeout, table: Mutex::default() })
    }

    /// A slot for a new connection.
    pub fn admit(self: &Arc<Self>) -> Slot {
        let mut table = self.table.lock();
        if table.len() >= self.limit
            && let Some(victim) = table.victim_for_anonymous(self.limit)
        {
            self.meter.count_eviction();
            table.evict(&victim);
        }
        table.next_id += 1;
        let activity = Arc::new(Activity {
            id: table.next_id,
            opened_nanos: self.env.mono().as_nanos(),
            ..Activity::default()
        });
        let slot = Slot { connections: self.clone(), activity };
        slot.touch();
        table.anonymous.insert(slot.id(), slot.activity.clone());
        self.meter.set_connections(table.len());
        slot
    }

    /// The current statistics.
    pub fn counts(&self) -> Counts {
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
        let owned = table.clients.get(&identity.role).into_iter().flat_map(Group::values);
        owned
            .map(|activity| activity.listed(now))
            .filter(|listed| listed.details.identity.as_deref() == Some(identity))
            .collect()
    }
}

impl Details {
    pub(crate) fn subscriptions(&self) -> usize {
        self.channels + self.patterns
    }
}

impl Table {
    fn len(&self) -> usize {
        self.anonymous.len() + self.authenticated
    }

    fn victim_for_anonymous(&self, limit: usize) -> Option<Arc<Activity>> {
        let oldest = self.anonymous.values().next().cloned();
        if self.anonymous.len() >= limit.div_ceil(4) {
            return oldest;
        }
        self.idle_victim().or(oldest.filter(|_| self.len() >= limit + OVERFLOW_MAX))
    }

    fn victim_for(&self, client: &Role) -> Option<Arc<Activity>> {
        self.idle_victim().or_else(|| {
            let own = self.clients.get(client).map_or(0, Group::len);
            eviction_victim(own, self.clients.values(), |group| group.len())?
                .values()
                .min_by_key(|connection| connection.last_used())
                .cloned()
        })
    }

    fn idle_victim(&self) -> Option<Arc<Activity>> {
        self.clients
            .values()
            .filter(|group| group.len() * self.clients.len() >= self.authenticated)
            .flat_map(|group| group.values().map(|connection| (group.len(), connection)))
            .filter(|(_, connection)| !connection.is_executing())
            .min_by_key(|(held, connection)| {
                (Reverse(*held), connection.is_subscriber(), connection.last_used())
            })
            .map(|(_, connection)| connection.clone())
    }

    fn evict(&mut self, victim: &Activity) {
        self.remove(victim);
        self.evicted += 1;
        victim.evicted.notify_one();
    }

    /// `None` if the connection has been evicted.
    fn remove(&mut self, activity: &Activity) -> Option<Arc<Activity>> {
        let owner = activity.owner.lock();
        let Some(client) = &*owner else { return self.anonymous.remove(&activity.id) };
        let group: &mut Group = self.clients.get_mut(client)?;
        let removed = group.remove(&activity.id)?;
        if group.is_empty() {
            self.clients.remove(client);
        }
        self.authenticated -= 1;
        Some(removed)
    }
}

impl Activity {
    fn is_executing(&self) -> bool {
        self.executing.load(Ordering::Relaxed) > 0
    }

    fn is_subscriber(&self) -> bool {
        self.details.lock().subscriptions() > 0
    }

    fn listed(&self, now: MonoTime) -> Listed {
        Listed {
            id: self.id,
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
    pub fn id(&self) -> u64 {
        self.activity.id
    }

    /// All connections of its listener.
    pub fn connections(&self) -> &Connections {
        &self.connections
    }

    /// Records the addresses that `CLIENT LIST` shows.
    pub fn set_addresses(&self, remote: SocketAddr, local: Option<SocketAddr>) {
        let mut details = self.details();
        (details.remote, details.local) = (Some(remote), local);
    }

    /// The guard must be dropped before any other method is called.
    pub(crate) fn details(&self) -> MutexGuard<'_, Details> {
        self.activity.details.lock()
    }

    pub(crate) fn listed(&self) -> Listed {
        self.activity.listed(self.connections.env.mono())
    }

    /// The client of its last authenticated request.
    pub fn owner(&self) -> Option<Role> {
        self.activity.owner.lock().clone()
    }

    /// Records a login or an authenticated request, and counts the connection towards the share of `client`.
    ///
    /// # Errors
    /// All connections are in use, and the client has its share.
    pub fn assign(&self, client: &Role) -> Result<(), Full> {
        let is_owner = self.activity.owner.lock().as_ref() == Some(client);
        if !is_owner {
            self.transfer(client)?;
        }
        self.touch();
        Ok(())
    }

    fn transfer(&self, client: &Role) -> Result<(), Full> {
        let Connections { table, meter, limit, .. } = &*self.connections;
        let mut table = table.lock();
        if table.authenticated >= *limit && table.anonymous.contains_key(&self.id()) {
            meter.count_eviction();
            let Some(victim) = table.victim_for(client) else {
                table.rejected += 1;
                return Err(Full);
            };
            table.evict(&victim);
        }
        let activity = table.remove(&self.activity).ok_or(Full)?;
        *activity.owner.lock() = Some(client.clone());
        table.clients.entry(client.clone()).or_default().insert(activity.id, activity);
        table.authenticated += 1;
        Ok(())
    }

    /// Marks a request as executing. One that is still being received is not: closing its connection loses nothing.
    pub fn execute(&self) -> Executing<'_> {
        self.activity.executing.fetch_add(1, Ordering::Relaxed);
        Executing(self)
    }

    /// Resolves when the connection must close at once.
    pub async fn evicted(&self) {
        self.activity.evicted.notified().await;
    }

    /// Resolves when the connection has not authenticated in time, or has been idle for too long.
    pub async fn timed_out(&self) {
        let Connections { env, idle_timeout, .. } = &*self.connections;
        loop {
            if self.activity.is_executing() {
                self.touch();
            }
            let deadline = self.activity.last_used().after(if self.owner().is_some() {
                *idle_timeout
            } else {
                LOGIN_TIMEOUT.min(*idle_timeout)
            });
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
        table.remove(&self.activity);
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

    fn log_in(connections: &Arc<Connections>, name: &str) -> Result<Slot, Full> {
        let slot = connections.admit();
        slot.assign(&Role::Client { name: name.parse().unwrap() }).map(|()| slot)
    }

    fn is_evicted(slot: &Slot) -> bool {
        slot.evicted().now_or_never().is_some()
    }

    fn full_of(names: [&str; 4]) -> (Arc<Connections>, [Slot; 4]) {
        let listener = ListenerStatus { name: String::new(), address: String::new() };
        let meter = Protocols::default().register("test", listener);
        let connections = Connections::new(RealEnv::create(), meter, 4, LOGIN_TIMEOUT);
        let clients = names.map(|name| log_in(&connections, name).unwrap());
        (connections, clients)
    }

    #[tokio::test]
    async fn a_flood_displaces_a_quarter_of_the_clients_and_no_busy_one() {
        let (connections, clients) = full_of(["app"; 4]);
        let _busy = clients[0].execute();
        let flood: Vec<_> = (0..100).map(|_| connections.admit()).collect();
        assert_eq!(clients.each_ref().map(is_evicted), [false, true, false, false]);
        assert_eq!(flood.iter().position(|slot| !is_evicted(slot)), Some(99));
    }

    #[tokio::test]
    async fn a_connection_is_refused_only_while_all_are_busy() {
        let (connections, clients) = full_of(["app"; 4]);
        let busy = clients.each_ref().map(Slot::execute);
        assert!(log_in(&connections, "app").is_err());
        drop(busy);
        assert!(log_in(&connections, "app").is_ok());
    }

    #[tokio::test]
    async fn a_leak_replaces_only_its_own_connections() {
        let (connections, clients) = full_of(["shop", "leak", "leak", "leak"]);
        let _leaked: Vec<_> = (0..20).map(|_| log_in(&connections, "leak").unwrap()).collect();
        assert_eq!(clients.each_ref().map(is_evicted), [false, true, true, true]);
        assert_eq!(connections.counts().open, 4);
    }

    #[tokio::test]
    async fn only_a_smaller_client_replaces_a_busy_connection() {
        let (connections, clients) = full_of(["shop", "busy", "busy", "busy"]);
        let _busy: Vec<_> = clients[1..].iter().map(Slot::execute).collect();
        let _anonymous: Vec<_> = (0..100).map(|_| connections.admit()).collect();
        assert!(log_in(&connections, "busy").is_err());
        assert_eq!(clients.each_ref().map(is_evicted), [false; 4]);
        let _second = log_in(&connections, "shop").unwrap();
        assert_eq!(clients.each_ref().map(is_evicted), [false, true, false, false]);
    }
}
