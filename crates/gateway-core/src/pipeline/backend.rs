//! What all connections of one listener share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_client::window::{Clock, Window};
use atoll_node::request::service::RedisService;
use atoll_node::runtime::env::{BoxFuture, Env};
use atoll_node::runtime::tasks::Tasks;
use atoll_node::server::config::GatewayProtocol;
use atoll_node::server::node::GatewayHost;
use atoll_node::telemetry::protocols::GatewayMeter;
use atoll_protocol::ids::Name;
use atoll_protocol::time::MonoTime;
use atoll_protocol::types::Reply;
use bytes::Bytes;

use super::key_counts::KeyCounts;
use crate::login::Logins;
use crate::memory::{Budget, Share};

/// The memory for commands and replies, or an eighth of the node's limit.
const BUFFER_BYTES: usize = 256 << 20;

/// The memory of an operation in flight beside its arguments, including a short reply.
pub(super) const OPERATION_BYTES: usize = 512;

pub(crate) struct Backend {
    pub(crate) host: GatewayHost,
    pub(crate) service: RedisService,
    pub(crate) logins: Logins,
    /// The client name of connections without credentials.
    pub(super) anonymous: Option<Name>,
    pub(super) meter: Arc<GatewayMeter>,
    pub(super) tasks: Tasks,
    pub(crate) budget: Budget,
    pub(crate) traffic: Traffic,
    pub(super) key_counts: KeyCounts,
    clock: Arc<dyn Clock>,
}

struct NodeClock(Env);

/// Totals since the listener opened.
#[derive(Default)]
pub(crate) struct Traffic {
    pub(crate) commands: Total,
    pub(crate) errors: Total,
    pub(crate) bytes_read: Total,
    pub(crate) bytes_written: Total,
}

#[derive(Default)]
pub(crate) struct Total(AtomicU64);

impl Total {
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn add(&self, count: usize) {
        if count > 0 {
            self.0.fetch_add(count as u64, Ordering::Relaxed);
        }
    }
}

impl Backend {
    pub(crate) fn new(
        protocol: GatewayProtocol,
        host: GatewayHost,
        meter: Arc<GatewayMeter>,
        tasks: Tasks,
        anonymous: Option<Name>,
    ) -> Self {
        let share = host.env().memory().limit.and_then(|limit| usize::try_from(limit / 8).ok());
        let budget = Budget::new(share.unwrap_or(usize::MAX).min(BUFFER_BYTES));
        Self {
            service: host.redis(),
            clock: Arc::new(NodeClock(host.env().clone())),
            logins: Logins::new(host.clone(), protocol),
            host,
            anonymous,
            meter,
            tasks,
            budget,
            traffic: Traffic::default(),
            key_counts: KeyCounts::default(),
        }
    }

    pub(super) fn window(&self) -> Window {
        Window::new(self.clock.clone())
    }
}

impl Clock for NodeClock {
    fn now(&self) -> MonoTime {
        self.0.mono()
    }

    fn sleep(&self, span: Duration) -> BoxFuture<'static, ()> {
        self.0.sleep(span)
    }
}

impl std::fmt::Debug for NodeClock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("NodeClock")
    }
}

impl Share {
    /// Counts `reply` against the share until it is dropped, or replaces it with an error.
    pub(crate) fn charge(self: &Arc<Self>, reply: &mut Reply) {
        let size = reply.size();
        if size <= OPERATION_BYTES {
            return;
        }
        match (self.clone().reserve(size), first_bytes(reply)) {
            (Ok(reservation), Some(bytes)) => *bytes = reservation.attach(std::mem::take(bytes)),
            (Ok(_), None) => {}
            (Err(_), _) => *reply = Reply::too_large(),
        }
    }
}

fn first_bytes(reply: &mut Reply) -> Option<&mut Bytes> {
    match reply {
        Reply::Status(bytes) | Reply::Bulk(bytes) | Reply::Double(bytes) => Some(bytes),
        Reply::Item(item) => Some(&mut item.value),
        Reply::Array(items) | Reply::Set(items) | Reply::Map(items) | Reply::Pairs(items) => {
            items.iter_mut().find_map(first_bytes)
        }
        _ => None,
    }
}
