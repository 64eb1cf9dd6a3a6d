//! How many connections of clients a listener has: in all, and of one client at one address.
//!
//! `accept.rs` asks for a slot once it knows the client, and before the client counts as admitted. A refused client has sent
//! no request, and reads the reason in the close. Operators have slots of their own, so that they can connect when applications
//! have used up theirs.
//!
//! Invariants
//! - A slot is free again when the last handle of its connection is dropped.
//! - A connection counts against the address of its handshake, even after it migrates.
//! - The table has an entry for each client that is connected, and no other.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use atoll_protocol::identity::Identity;
use parking_lot::Mutex;

use crate::alpn::Refusal;
use crate::close::CloseCode;

/// Most connections that a listener has with clients. An idle one takes some 50 KiB: 8 192 of them are 400 MiB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientLimits {
    /// Connections of applications.
    pub applications: usize,
    /// Connections of one application, by certificate, from one address. A process needs one to each node.
    pub from_one: usize,
    /// Connections of operators, beside those of applications.
    pub admins: usize,
}

impl Default for ClientLimits {
    fn default() -> Self {
        Self { applications: 8_192, from_one: 2_048, admins: 256 }
    }
}

/// The connections of clients. Cheap to clone.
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
}

/// The identity of a dialler, and its address.
type Source = (Identity, IpAddr);

/// A slot among the connections of clients; free again when it is dropped.
#[derive(Debug)]
pub(crate) struct ClientSlot {
    open: Arc<Mutex<Open>>,
    source: Source,
}

impl Clients {
    /// No client is connected.
    pub(crate) fn new(limits: ClientLimits) -> Self {
        Self { limits, open: Arc::default() }
    }

    /// A slot for one more connection of `identity` from `address`.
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
            (open.applications >= applications)
                .then(|| format!("this node has {applications} connections of applications"))
        };
        if let Some(reached) = reached {
            let reason = format!("{reached}; that is the limit, close some or connect later");
            return Err(Refusal { code: CloseCode::Overloaded, reason });
        }
        *open.of_role(identity) += 1;
        *open.by_source.entry(source.clone()).or_default() += 1;
        drop(open);
        Ok(ClientSlot { open: Arc::clone(&self.open), source })
    }
}

impl Open {
    fn of_role(&mut self, identity: &Identity) -> &mut usize {
        if identity.is_admin() { &mut self.admins } else { &mut self.applications }
    }
}

impl Drop for ClientSlot {
    fn drop(&mut self) {
        let mut open = self.open.lock();
        let of_role = open.of_role(&self.source.0);
        *of_role = of_role.saturating_sub(1);
        if let Some(from_one) = open.by_source.get_mut(&self.source) {
            *from_one = from_one.saturating_sub(1);
            if *from_one == 0 {
                open.by_source.remove(&self.source);
            }
        }
    }
}
