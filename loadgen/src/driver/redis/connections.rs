//! The connections to a Redis server or cluster, and the meaning of its errors.
//!
//! A single server gets a pool. The client of a Redis Cluster routes by slot, and pipelines on one connection to each node.

use std::collections::VecDeque;
use std::time::Duration;

use atoll_client::{ErrorKind, Operation};
use futures_util::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use redis::aio::ConnectionLike;
use redis::cluster::ClusterClient;
use redis::cluster_async::ClusterConnection;
use redis::io::tcp::TcpSettings;
use redis::{
    AsyncConnectionConfig, Client, ClientTlsConfig, Cmd, IntoConnectionInfo, Pipeline, RedisError,
    RedisResult, TlsCertificates, Value,
};
use tokio::sync::SemaphorePermit;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

use crate::driver::Failure;
use crate::driver::pool::{IDLE_MAX, Pool, after};
use crate::driver::support::{SETUP_TIMEOUT, read_pem, unusable};
use crate::endpoint::{Endpoint, TlsFiles};
use crate::error::Error;

/// How many connections are opened at once before a run, so that they fit in the server's accept queue.
const DIALS_MAX: usize = 16;

type Connection = Box<dyn ConnectionLike + Send>;

pub(super) struct Connections {
    client: Client,
    cluster: Option<ClusterConnection>,
    pub(super) pool: Pool,
    /// The free connections, each with the time at which it becomes too old. All are used in turn, which keeps them open.
    idle: Mutex<VecDeque<(Connection, Instant)>>,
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
        tls: &TlsFiles,
        count: usize,
    ) -> Result<Self, Error> {
        let identity = read_pem(tls.certificate.as_deref())?.zip(read_pem(tls.key.as_deref())?);
        let certificates = TlsCertificates {
            client_tls: identity
                .map(|(client_cert, client_key)| ClientTlsConfig { client_cert, client_key }),
            root_cert: read_pem(tls.ca.as_deref())?,
        };
        let certificates = endpoint.uses_tls().then_some(certificates);
        let opened = Box::pin(Self::open_with(endpoint, certificates, count)).await;
        opened.map_err(|failure| unusable(endpoint, &failure))
    }

    async fn open_with(
        endpoint: &Endpoint,
        certificates: Option<TlsCertificates>,
        count: usize,
    ) -> Result<Self, Failure> {
        let failed = |error: RedisError| classify(&error, Operation::Read);
        let tcp = TcpSettings::default().set_nodelay(true);
        let info = endpoint.with_login().into_connection_info().map_err(failed)?;
        let info = info.set_tcp_settings(tcp.clone());
        let mut cluster = ClusterClient::builder([info.clone()]).tcp_settings(tcp);
        let client = match certificates {
            Some(certificates) => {
                cluster = cluster.certs(certificates.clone());
                Client::build_with_tls(info, certificates)
            }
            None => Client::open(info),
        };
        let (client, pool) = (client.map_err(failed)?, Pool::new(count));
        let mut this = Self { client, cluster: None, pool, idle: Mutex::default() };
        if this.is_node_of_cluster().await? {
            let cluster = cluster.connection_timeout(SETUP_TIMEOUT).build().map_err(failed)?;
            this.cluster = Some(cluster.get_async_connection().await.map_err(failed)?);
            return Ok(this);
        }
        let dials = stream::iter(1..count).map(|_| this.dial(after(SETUP_TIMEOUT)));
        let more: Vec<Connection> = dials.buffer_unordered(DIALS_MAX).try_collect().await?;
        this.idle.lock().extend(more.into_iter().map(|connection| (connection, after(IDLE_MAX))));
        Ok(this)
    }

    pub(super) fn is_cluster(&self) -> bool {
        self.cluster.is_some()
    }

    /// Takes a connection for commands that must end within `timeout`.
    pub(super) async fn lease(&self, timeout: Duration) -> Result<Lease<'_>, Failure> {
        let began = after(Duration::ZERO);
        let deadline = began + timeout;
        let lease = |connection, turn| Lease {
            owner: self,
            connection: Some(connection),
            began,
            deadline,
            turn,
        };
        if let Some(cluster) = &self.cluster {
            return Ok(lease(Box::new(cluster.clone()) as Connection, None));
        }
        let turn = self.pool.turn(deadline).await?;
        let idle =
            std::iter::from_fn(|| self.idle.lock().pop_front()).find(|(_, until)| *until > began);
        let connection = match idle {
            Some((connection, _)) => connection,
            None => Box::pin(self.dial(deadline)).await?,
        };
        Ok(lease(connection, Some(turn)))
    }

    async fn is_node_of_cluster(&self) -> Result<bool, Failure> {
        let mut lease = self.lease(SETUP_TIMEOUT).await?;
        match lease.send(redis::cmd("INFO").arg("cluster"), Operation::Read).await {
            Ok(info) => Ok(super::parse::<String>(info)?.contains("cluster_enabled:1")),
            // Proxies and restricted users have no `INFO`.
            Err(Failure { kind: ErrorKind::Invalid | ErrorKind::Denied, .. }) => Ok(false),
            Err(failure) => Err(failure),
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
        let reply = timeout_at(self.deadline, connection.req_packed_command(command)).await;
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
            self.owner.idle.lock().push_back((connection, self.began + IDLE_MAX));
        }
    }
}

fn checked(reply: Value, operation: Operation) -> Result<Value, Failure> {
    reply.extract_error().map_err(|error| classify(&error, operation))
}

fn classify(error: &RedisError, operation: Operation) -> Failure {
    let kind = match (error.code(), error.kind()) {
        (Some("NOAUTH" | "WRONGPASS"), _) | (_, redis::ErrorKind::AuthenticationFailed) => {
            ErrorKind::Auth
        }
        (Some("NOPERM" | "READONLY"), _) => ErrorKind::Denied,
        (Some("TRYAGAIN" | "BUSY"), _) => ErrorKind::Overloaded,
        (Some("LOADING" | "CLUSTERDOWN" | "MASTERDOWN" | "NOREPLICAS"), _) => {
            ErrorKind::Unavailable
        }
        (Some("MISCONF"), _) => ErrorKind::Storage,
        // Redis refuses a command with this code, whereas Atoll's gateway may have dropped only its reply.
        (Some("OOM"), _) if error.to_string().contains("maxmemory") => ErrorKind::Storage,
        (None, redis::ErrorKind::InvalidClientConfig) => ErrorKind::Invalid,
        (Some("UNKNOWN" | "OOM") | None, _) => return Failure::lost(operation, error),
        (Some(_), _) => ErrorKind::Invalid,
    };
    Failure::new(kind, error)
}
