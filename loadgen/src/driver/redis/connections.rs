//! The connections to a Redis server or cluster.
//!
//! A single server gets a pool; for a Redis Cluster, see `cluster.rs`.

use std::sync::Arc;
use std::time::Duration;

use atoll_client::{ErrorKind, Operation};
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use redis::aio::ConnectionLike;
use redis::io::tcp::TcpSettings;
use redis::{
    AsyncConnectionConfig, Client, ClientTlsConfig, Cmd, IntoConnectionInfo, Pipeline, RedisError,
    RedisResult, TlsCertificates, Value,
};
use tokio::sync::SemaphorePermit;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

use super::cluster::Cluster;
use super::errors::{checked, classify};
use crate::driver::Failure;
use crate::driver::pool::{IDLE_MAX, Pool, after};
use crate::driver::support::{SETUP_TIMEOUT, read_pem, unusable};
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::plan::Plan;

/// How many connections are opened at once before a run, so that they fit in the server's accept queue.
const DIALS_MAX: usize = 16;

/// The shortest idle time after which a server closes connections.
const SERVER_IDLE_MIN: Duration = Duration::from_secs(1);

/// The pause before a redirected command is sent again, in which the cluster's client updates its slots.
const REDIRECT_PAUSE: Duration = Duration::from_millis(2);

type Connection = Box<dyn ConnectionLike + Send>;

pub(super) struct Connections {
    client: Client,
    cluster: Option<Arc<Cluster>>,
    pub(super) pool: Pool,
    /// The free connections, each with the time of its last use. The newest is last.
    idle: Mutex<Vec<(Connection, Instant)>>,
}

/// The exclusive use of a connection until a deadline.
pub(super) struct Lease<'a> {
    owner: &'a Connections,
    /// `None` once a reply is overdue or the connection has failed.
    connection: Option<Connection>,
    began: Instant,
    deadline: Instant,
    turn: Option<SemaphorePermit<'a>>,
}

impl Connections {
    pub(super) async fn open(
        endpoint: &Endpoint,
        plan: &Plan,
        count: usize,
    ) -> Result<Self, Error> {
        let tls = &plan.target.tls;
        let identity = read_pem(tls.certificate.as_deref())?.zip(read_pem(tls.key.as_deref())?);
        let certificates = TlsCertificates {
            client_tls: identity
                .map(|(client_cert, client_key)| ClientTlsConfig { client_cert, client_key }),
            root_cert: read_pem(tls.ca.as_deref())?,
        };
        let certificates = endpoint.uses_tls().then_some(certificates);
        let opened = Box::pin(Self::open_with(endpoint, plan, certificates, count)).await;
        opened.map_err(|failure| unusable(endpoint, &failure))
    }

    async fn open_with(
        endpoint: &Endpoint,
        plan: &Plan,
        certificates: Option<TlsCertificates>,
        count: usize,
    ) -> Result<Self, Failure> {
        let failed = |error: RedisError| classify(&error, Operation::Read);
        let tcp = TcpSettings::default().set_nodelay(true);
        let info = endpoint.with_login().into_connection_info().map_err(failed)?;
        let info = info.set_tcp_settings(tcp);
        let client = match certificates.clone() {
            Some(certificates) => Client::build_with_tls(info.clone(), certificates),
            None => Client::open(info.clone()),
        };
        let (client, pool) = (client.map_err(failed)?, Pool::new(count));
        let mut this = Self { client, cluster: None, pool, idle: Mutex::default() };
        if this.info("cluster").await?.contains("cluster_enabled:1") {
            let slots = this
                .lease(SETUP_TIMEOUT)
                .await?
                .send(redis::cmd("CLUSTER").arg("SLOTS"), Operation::Read)
                .await?;
            this.cluster =
                Some(Cluster::open(&info, &slots, certificates, plan).await.map_err(failed)?);
            return Ok(this);
        }
        let dials = stream::iter(1..count).map(|_| this.dial(after(SETUP_TIMEOUT)));
        let more: Vec<Connection> = dials.buffer_unordered(DIALS_MAX).try_collect().await.map_err(|failure| {
            let cause = failure.message;
            Failure::new(ErrorKind::Invalid, format!("it accepts fewer than {count} connections ({cause}); lower --connections, or raise its maxclients"))
        })?;
        this.idle
            .lock()
            .extend(more.into_iter().map(|connection| (connection, after(Duration::ZERO))));
        Ok(this)
    }

    pub(super) fn is_cluster(&self) -> bool {
        self.cluster.is_some()
    }

    /// Takes a connection for commands that must end within `timeout`.
    pub(super) async fn lease(&self, timeout: Duration) -> Result<Lease<'_>, Failure> {
        let (turn, connection) = match &self.cluster {
            Some(cluster) => (None, Some(Box::new(cluster.connection()) as Connection)),
            None => (Some(self.pool.turn(timeout).await?), self.take_idle()),
        };
        let connection = match connection {
            Some(connection) => connection,
            None => Box::pin(self.dial(after(timeout))).await?,
        };
        let began = after(Duration::ZERO);
        Ok(Lease {
            owner: self,
            connection: Some(connection),
            began,
            deadline: began + timeout,
            turn,
        })
    }

    /// A section of `INFO`; empty for proxies and restricted users, which have none.
    pub(super) async fn info(&self, section: &str) -> Result<String, Failure> {
        let mut lease = self.lease(SETUP_TIMEOUT).await?;
        match lease.send(redis::cmd("INFO").arg(section), Operation::Read).await {
            Err(Failure { kind: ErrorKind::Invalid | ErrorKind::Denied, .. }) => Ok(String::new()),
            info => super::parse(info?),
        }
    }

    fn take_idle(&self) -> Option<Connection> {
        let now = after(Duration::ZERO);
        loop {
            let (mut connection, used) = self.idle.lock().pop()?;
            if now < used + SERVER_IDLE_MIN || now < used + IDLE_MAX && is_open(&mut connection) {
                return Some(connection);
            }
        }
    }

    async fn dial(&self, deadline: Instant) -> Result<Connection, Failure> {
        let config =
            AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
        let dialing = self.client.get_multiplexed_async_connection_with_config(&config);
        match timeout_at(deadline, dialing).await {
            Ok(Ok(connection)) => Ok(Box::new(connection)),
            Ok(Err(error)) => Err(classify(&error, Operation::Read)),
            Err(_) => Err(Failure::new(ErrorKind::Deadline, "no connection within the deadline")),
        }
    }
}

impl Lease<'_> {
    pub(super) async fn send(
        &mut self,
        command: &Cmd,
        operation: Operation,
    ) -> Result<Value, Failure> {
        let mut connection = self.connection.take().ok_or_else(|| Failure::timed_out(operation))?;
        let reply = loop {
            match timeout_at(self.deadline, connection.req_packed_command(command)).await {
                Ok(Err(error))
                    if error.redirect_node().is_some() && after(REDIRECT_PAUSE) < self.deadline =>
                {
                    tokio::time::sleep(REDIRECT_PAUSE).await;
                }
                reply => break reply,
            }
        };
        checked(self.keep(connection, reply, operation)?, operation)
    }

    /// Sends `commands` at once, and returns a result for each.
    pub(super) async fn send_all(
        &mut self,
        commands: &Pipeline,
        operation: Operation,
    ) -> Result<Vec<Result<Value, Failure>>, Failure> {
        let mut connection = self.connection.take().ok_or_else(|| Failure::timed_out(operation))?;
        let replies =
            timeout_at(self.deadline, connection.req_packed_commands(commands, 0, commands.len()))
                .await;
        let replies = self.keep(connection, replies, operation)?;
        Ok(replies.into_iter().map(|reply| checked(reply, operation)).collect())
    }

    /// Keeps `connection` for later commands if it has answered.
    fn keep<T>(
        &mut self,
        connection: Connection,
        reply: Result<RedisResult<T>, Elapsed>,
        operation: Operation,
    ) -> Result<T, Failure> {
        if let Some(cluster) = self.owner.cluster.as_ref().filter(|_| !matches!(reply, Ok(Ok(_)))) {
            cluster.reconnect();
        }
        let reply = reply.map_err(|_| Failure::timed_out(operation))?.map_err(|error| {
            // After a restart of the server, each of the other connections would fail one more request.
            self.owner.idle.lock().clear();
            classify(&error, operation)
        })?;
        self.connection = Some(connection);
        Ok(reply)
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take().filter(|_| self.turn.is_some()) {
            self.owner.idle.lock().push((connection, self.began));
        }
    }
}

/// Queues a `PING` without waiting for its reply. That fails at once if the server has closed the connection.
fn is_open(connection: &mut Connection) -> bool {
    let queued =
        connection.req_packed_command(redis::cmd("PING").set_no_response(true)).now_or_never();
    !matches!(queued, Some(Err(_)))
}
