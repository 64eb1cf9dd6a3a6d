//! The client of a Redis Cluster. It routes by slot, and pipelines on one connection to each node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use redis::cluster::ClusterClient;
use redis::cluster_async::ClusterConnection;
use redis::{ConnectionAddr, ConnectionInfo, FromRedisValue, RedisResult, TlsCertificates, Value};
use tokio::runtime::Handle;

use crate::driver::support::SETUP_TIMEOUT;
use crate::plan::Plan;
use crate::workload::mix::Op;

/// The least time for a connection attempt, and the pause after each reconnect.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Cluster {
    client: ClusterClient,
    connection: Mutex<ClusterConnection>,
    is_reconnecting: AtomicBool,
}

impl Cluster {
    /// Connects to the cluster of `seed`, which has answered `CLUSTER SLOTS` with `slots`.
    pub(super) async fn open(
        seed: &ConnectionInfo,
        slots: &Value,
        certificates: Option<TlsCertificates>,
        plan: &Plan,
    ) -> RedisResult<Arc<Self>> {
        let others = nodes(slots).into_iter().map(|node| {
            let mut address = seed.addr().clone();
            if let ConnectionAddr::Tcp(host, port) | ConnectionAddr::TcpTls { host, port, .. } =
                &mut address
            {
                (*host, *port) = node;
            }
            seed.clone().set_addr(address)
        });
        let mut builder = ClusterClient::builder(others.chain([seed.clone()]))
            .tcp_settings(seed.tcp_settings().clone())
            .connection_timeout(
                plan.target.deadline().clamp(RECONNECT_INTERVAL, SETUP_TIMEOUT / 4),
            );
        if let Some(certificates) = certificates {
            builder = builder.certs(certificates);
        }
        if plan.workload.mix.has(Op::Add) || plan.workload.mix.has(Op::Transfer) {
            // The library would repeat an `INCR` whose connection broke.
            builder = builder.retries(0);
        }
        let client = builder.build()?;
        let connection = Mutex::new(client.get_async_connection().await?);
        Ok(Arc::new(Self { client, connection, is_reconnecting: AtomicBool::new(false) }))
    }

    pub(super) fn connection(&self) -> ClusterConnection {
        self.connection.lock().clone()
    }

    /// Replaces the connections in the background, because a frozen primary never redirects to the replica that has taken over.
    pub(super) fn reconnect(self: &Arc<Self>) {
        if self.is_reconnecting.swap(true, Ordering::Relaxed) {
            return;
        }
        let this = Arc::clone(self);
        Handle::current().spawn(async move {
            if let Ok(Ok(connection)) =
                tokio::time::timeout(SETUP_TIMEOUT, this.client.get_async_connection()).await
            {
                *this.connection.lock() = connection;
            }
            tokio::time::sleep(RECONNECT_INTERVAL).await;
            this.is_reconnecting.store(false, Ordering::Relaxed);
        });
    }
}

/// The hosts and ports of all primaries and replicas.
fn nodes(slots: &Value) -> BTreeSet<(String, u16)> {
    let ranges = slots.as_sequence().into_iter().flatten().filter_map(Value::as_sequence);
    let address = |node: &Value| {
        let [host, port, ..] = node.as_sequence()? else { return None };
        let host = String::from_redis_value_ref(host).ok().filter(|host| !host.is_empty());
        host.zip(u16::from_redis_value_ref(port).ok())
    };
    ranges.flatten().filter_map(address).collect()
}
