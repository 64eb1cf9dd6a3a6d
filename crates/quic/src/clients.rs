//! Limits a listener's client connections, in total and per identity and IP address.
//!
//! `accept.rs` requests a slot after authenticating a client and before admitting it. A refused client has therefore sent no
//! request, and receives the reason in the close frame. Admins have separate slots, so that they can connect when applications
//! have used up theirs.
//!
//! At the limit, a new connection replaces the oldest one of the client that has the most, if that client has clearly more.
//!
//! Invariants
//! - A slot is free again when the last handle of its connection is dropped, or when it is evicted.
//! - A connection counts against the address of its handshake, even after it migrates.
//! - The table has an entry for each client that is connected, and no other.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use atoll_protocol::identity::Identity;
use atoll_protocol::sharing::eviction_victim;
use parking_lot::Mutex;

use crate::alpn::Refusal;
use crate::close::CloseCode;

/// Limits on a listener's client connections. An idle connection uses about 50 KiB, so 8 192 use 400 MiB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientLimits {
    /// Maximum connections from all applications.
    pub applications: usize,
    /// Maximum connections per application identity and IP address. A process needs one to each node.
    pub from_one: usize,
    /// Maximum admin connections, counted separately from those of applications.
    pub admins: usize,
}

impl Default for ClientLimits {
    fn default() -> Self {
        Self { applications: 8_192, from_one: 2_048, admins: 256 }
    }
}

/// Tracks a listener's client connections and enforces their limits. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Clients {
    limits: ClientLimits,
    open: Arc<Mutex<Open>>,
}

/// The clients that are connected.
#[derive(Debug, Default)]
struct Open {
    applications: usize,
    admins: usize,
    by_source: BTreeMap<Source, usize>,
    /// Each client's connections by sequence number, oldest first.
    by_client: BTreeMap<Identity, BTreeMap<u64, Held>>,
    last_number: u64,
}

#[derive(Debug)]
struct Held {
    address: IpAddr,
    connection: Option<quinn::Connection>,
}

/// A client's identity and the IP address that it connects from. Each such pair has its own connection limit.
type Source = (Identity, IpAddr);

/// A client connection slot, released on drop.
#[derive(Debug)]
pub(crate) struct ClientSlot {
    open: Arc<Mutex<Open>>,
    identity: Identity,
    number: u64,
}

impl Clients {
    pub(crate) fn new(limits: ClientLimits) -> Self {
        Self { limits, open: Arc::default() }
    }

    /// Reserves a slot for a new connection of `identity` from `address`.
    ///
    /// # Errors
    /// [`CloseCode::Overloaded`] with the limit that is reached, and what to do.
    pub(crate) fn enter(
        &self,
        identity: &Identity,
        address: IpAddr,
    ) -> Result<ClientSlot, Refusal> {
        let source = (identity.clone(), address);
        let mut open = self.open.lock();
        let from_one = open.by_source.get(&source).copied().unwrap_or(0);
        let ClientLimits { applications, from_one: from_one_max, admins } = self.limits;
        let reached = if identity.is_admin() {
            (open.admins >= admins).then(|| format!("this node has {admins} connections of admins"))
        } else if from_one >= from_one_max {
            Some(format!(
                "this node has {from_one_max} connections of {identity} from {address}; share one client within a process"
            ))
        } else {
            (open.applications >= applications && !open.evict_for(identity))
                .then(|| format!("this node has {applications} connections of applications"))
        };
        if let Some(reached) = reached {
            let reason = format!("{reached}; that is the limit, close some or connect later");
            return Err(Refusal { code: CloseCode::Overloaded, reason });
        }
        *open.of_role(identity) += 1;
        *open.by_source.entry(source).or_default() += 1;
        open.last_number += 1;
        let number = open.last_number;
        open.by_client
            .entry(identity.clone())
            .or_default()
            .insert(number, Held { address, connection: None });
        drop(open);
        Ok(ClientSlot { open: Arc::clone(&self.open), identity: identity.clone(), number })
    }
}

impl ClientSlot {
    /// Registers the slot's connection, so that it can be closed if the slot is evicted. Closes it now if that already happened.
    pub(crate) fn evictable(self, connection: quinn::Connection) -> Self {
        match self
            .open
            .lock()
            .by_client
            .get_mut(&self.identity)
            .and_then(|held| held.get_mut(&self.number))
        {
            Some(held) => held.connection = Some(connection),
            None => close_evicted(&connection),
        }
        self
    }
}

impl Open {
    /// Evicts the oldest connection of the application with the most connections, if `newcomer` has clearly fewer.
    fn evict_for(&mut self, newcomer: &Identity) -> bool {
        let own = self.by_client.get(newcomer).map_or(0, BTreeMap::len);
        let applications = self.by_client.iter().filter(|(client, _)| !client.is_admin());
        let oldest: Option<(Identity, u64)> =
            eviction_victim(own, applications, |(_, held)| held.len())
                .and_then(|(client, held)| Some((client.clone(), *held.keys().next()?)));
        let Some(evicted) = oldest.and_then(|(client, number)| self.release(&client, number))
        else {
            return false;
        };
        evicted.connection.iter().for_each(close_evicted);
        true
    }

    fn release(&mut self, identity: &Identity, number: u64) -> Option<Held> {
        let all: &mut BTreeMap<u64, Held> = self.by_client.get_mut(identity)?;
        let held: Held = all.remove(&number)?;
        if all.is_empty() {
            self.by_client.remove(identity);
        }
        *self.of_role(identity) -= 1;
        let source: Source = (identity.clone(), held.address);
        if let Some(count @ 2..) = self.by_source.remove(&source) {
            self.by_source.insert(source, count - 1);
        }
        Some(held)
    }

    fn of_role(&mut self, identity: &Identity) -> &mut usize {
        if identity.is_admin() { &mut self.admins } else { &mut self.applications }
    }
}

impl Drop for ClientSlot {
    fn drop(&mut self) {
        self.open.lock().release(&self.identity, self.number);
    }
}

fn close_evicted(connection: &quinn::Connection) {
    let reason: &[u8] =
        b"the node is at its connection limit, and this client has the most connections";
    connection.close(CloseCode::Overloaded.to_varint(), reason);
}
