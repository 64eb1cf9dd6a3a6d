//! The life cycle of a gateway: bind before the node starts, accept once it runs, and drain before it stops.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use atoll_node::runtime::tasks::Tasks;
use atoll_node::server::config::GatewayConfig;
use atoll_node::server::node::GatewayHost;
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::{HTTP_LISTENER, HTTPS_LISTENER, ListenerStatus};
use rustix::process::{Resource, getrlimit};
use tokio::net::{TcpListener, TcpSocket};

use crate::connections::Connections;
use crate::http::{ALPN, HttpServer};
use crate::tls::{ServerCertificate, Tls};

/// Connections that the kernel queues; Linux allows no more by default.
const BACKLOG: u32 = 4_096;

/// Pause after a failed accept, which usually means that no file descriptor is free.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// Why a gateway cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum GatewayError {
    /// Its address cannot be used.
    #[error("cannot listen on {address}: {source}; free the port, or change gateway.http")]
    Listen {
        /// The configured address.
        address: SocketAddr,
        /// The system's error.
        source: io::Error,
    },
    /// Its certificate or key cannot be used.
    #[error("{0}; check gateway.certificate and gateway.key")]
    Certificate(String),
}

/// A gateway that has its port and certificate, but still refuses connections.
pub struct BoundGateway {
    config: GatewayConfig,
    socket: TcpSocket,
    address: SocketAddr,
    certificate: Option<ServerCertificate>,
}

/// A running gateway.
pub struct Gateway {
    tasks: Tasks,
}

/// Checks the certificate that `config` names, if any.
///
/// # Errors
/// [`GatewayError::Certificate`].
pub fn check(config: &GatewayConfig, now: WallTime) -> Result<(), GatewayError> {
    let checked = config.tls.as_ref().map(|files| ServerCertificate::load(files)?.valid_at(now));
    checked.transpose().map(drop).map_err(GatewayError::Certificate)
}

impl BoundGateway {
    /// Binds the HTTP gateway; `None` if it is off. An expired certificate is loaded and reported, because the node is a replica, too.
    ///
    /// # Errors
    /// [`GatewayError`].
    pub fn bind(config: &GatewayConfig) -> Result<Option<Self>, GatewayError> {
        let Some(address) = config.http else { return Ok(None) };
        let certificate = config.tls.as_ref().map(ServerCertificate::load).transpose();
        let certificate = certificate.map_err(GatewayError::Certificate)?;
        let bind = || {
            let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
            socket.set_reuseaddr(true)?;
            socket.bind(address)?;
            Ok((socket.local_addr()?, socket))
        };
        let (address, socket) =
            bind().map_err(|source| GatewayError::Listen { address, source })?;
        Ok(Some(Self { config: config.clone(), socket, address, certificate }))
    }

    /// Starts to serve the node behind `host`.
    ///
    /// # Errors
    /// [`GatewayError::Listen`] if another process has taken the port in the meantime.
    pub fn serve(self, host: GatewayHost) -> Result<Gateway, GatewayError> {
        let Self { config, socket, address, certificate } = self;
        let listener =
            socket.listen(BACKLOG).map_err(|source| GatewayError::Listen { address, source })?;
        let tasks = Tasks::new(host.env().clone());
        let tls = certificate.map(|certificate| {
            let tls = Arc::new(Tls::new(host.clone(), &certificate, ALPN));
            tasks.spawn_until_stopped("gateway-certificate", tls.clone().watch(certificate));
            tls
        });
        let scheme = if tls.is_some() { HTTPS_LISTENER } else { HTTP_LISTENER };
        let status = ListenerStatus { name: scheme.to_owned(), address: address.to_string() };
        let meter = host.register(HTTP_LISTENER, status);
        let limit = connection_limit(config.connections_max);
        let connections =
            Connections::new(host.env().clone(), meter.clone(), limit, config.idle_timeout);
        let server = Arc::new(HttpServer::new(host, meter, tls, tasks.clone()));
        tasks.spawn_until_stopped(
            "http-accept",
            accept(listener, connections, server, tasks.clone()),
        );
        tracing::info!(url = %format_args!("{scheme}://{address}"), "HTTP gateway open");
        Ok(Gateway { tasks })
    }
}

impl Gateway {
    /// Stops accepting, answers the requests in flight, and closes all connections.
    pub async fn stop(self) {
        self.tasks.stop().await;
    }
}

/// `wanted`, but at most half of the file descriptors: the storage engine must never run out.
fn connection_limit(wanted: usize) -> usize {
    let half =
        getrlimit(Resource::Nofile).current.and_then(|files| usize::try_from(files / 2).ok());
    let limit = half.unwrap_or(usize::MAX).min(wanted);
    if limit < wanted {
        tracing::warn!(
            wanted,
            limit,
            "gateway.connections_max is lowered to half the limit on open files"
        );
    }
    limit
}

async fn accept(
    listener: TcpListener,
    connections: Arc<Connections>,
    server: Arc<HttpServer>,
    tasks: Tasks,
) {
    loop {
        match listener.accept().await {
            Ok((stream, remote)) => {
                if let Some(slot) = connections.admit() {
                    tasks.spawn("http-connection", server.clone().serve(stream, remote.ip(), slot));
                }
                // Lets this connection authenticate, and an evicted one close, before the next one is accepted.
                tokio::task::yield_now().await;
            }
            Err(error) => {
                tracing::warn!(%error, "the gateway cannot accept a connection");
                tokio::time::sleep(ACCEPT_RETRY).await;
            }
        }
    }
}
