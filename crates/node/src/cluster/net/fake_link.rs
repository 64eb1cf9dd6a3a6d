//! A test link that records the frames sent on it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_protocol::frame::Frame;
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::Name;
use bytes::Bytes;
use parking_lot::Mutex;

use super::{Link, LinkClose, PathStatistics, Protocol, SendFailure};
use crate::runtime::env::BoxFuture;

/// A link to a peer that never sends.
pub(crate) struct FakeLink {
    identity: Identity,
    /// The frames sent so far.
    pub(crate) sent: Mutex<Vec<Frame>>,
    /// Whether this node's certificate has changed since the link was opened.
    pub(crate) is_outdated: AtomicBool,
}

impl FakeLink {
    pub(crate) fn create() -> Arc<Self> {
        let name = |text| Name::new(text).expect("it is a name");
        let role = Role::Client { name: name("anybody") };
        let identity = Identity { cluster: name("test"), role };
        Arc::new(Self { identity, sent: Mutex::default(), is_outdated: AtomicBool::default() })
    }
}

impl Link for FakeLink {
    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn protocol(&self) -> Protocol {
        Protocol::Peer
    }

    fn remote(&self) -> String {
        String::new()
    }

    fn send(&self, frame: Frame) -> Result<(), SendFailure> {
        self.sent.lock().push(frame);
        Ok(())
    }

    fn recv(&self) -> BoxFuture<'_, Option<Frame>> {
        Box::pin(std::future::pending())
    }

    fn send_datagram(&self, _: Bytes) -> Result<(), SendFailure> {
        Ok(())
    }

    fn recv_datagram(&self) -> BoxFuture<'_, Option<Bytes>> {
        Box::pin(std::future::pending())
    }

    fn rtt(&self) -> Duration {
        Duration::ZERO
    }

    fn path(&self) -> PathStatistics {
        PathStatistics::default()
    }

    fn is_closed(&self) -> bool {
        false
    }

    fn is_outdated(&self) -> bool {
        self.is_outdated.load(Ordering::Relaxed)
    }

    fn close(&self, _: LinkClose) {}

    fn closed(&self) -> BoxFuture<'_, String> {
        Box::pin(std::future::pending())
    }
}
