//! The life cycle of a gateway: bind before the node starts, accept once it runs, and drain before it stops.

use std::io;
use std::net::SocketAddr;

use std::sync::Arc;
use std::time::Duration;

use atoll_gateway_core::Frontend;
use atoll_node::runtime::env::BoxFuture;
use atoll_node::runtime::tasks::Tasks;
use atoll_node::server::config::{GatewayConfig, GatewayProtocol};
use atoll_node::server::node::GatewayHost;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::wire::{
    HTTP_LISTENER, HTTPS_LISTENER, ListenerStatus, MEMCACHED_LISTENER, MEMCACHED_TLS_LISTENER,
    REDIS_LISTENER, REDIS_TLS_LISTENER,
};
use rustix::process::{Resource, getrlimit};
use tokio::net::{TcpSocket, TcpStream};

use crate::accept::{self, BACKLOG, Excess, accept};
use crate::arrival::GaveUp;
use crate::connections::{Connections, Slot};
use crate::console::WebConsole;
use crate::http::HttpServer;
use crate::socket::SocketServer;
use crate::tls::{ServerCertificate, Tls};

/// Serves one connection.
type Serve = Box<dyn Fn(TcpStream, SocketAddr, Slot) -> BoxFuture<'static, ()> + Send>;

/// The server of one listener.
struct Listening {
    serve: Serve,
    gave_up: GaveUp,
    connections: Arc<Connections>,
    host: GatewayHost,
    tasks: Tasks,
}

impl accept::Server for Listening {
    fn start(&self, stream: std::net::TcpStream, remote: SocketAddr) {
        match stream.set_nonblocking(true).and_then(|()| TcpStream::from_std(stream)) {
            Ok(stream) => {
                let serving = (self.serve)(stream, remote, self.connections.admit());
                self.tasks.spawn("gateway-connection", serving);
            }
            Err(error) => tracing::warn!(%error, "the gateway cannot start a connection"),
        }
    }

    fn room(&self) -> usize {
        let counts = self.connections.counts();
        counts.limit.saturating_sub(counts.open)
    }

    fn gave_up_at(&self) -> Option<MonoTime> {
        *self.gave_up.lock()
    }

    fn on_abandoned(&self) {
        self.host.count_abandoned();
    }
}

/// Why a gateway cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum GatewayError {
    /// Its address cannot be used.
    #[error(
        "cannot listen on {address}: {source}; free the port, or change it in gateway.http, gateway.redis or gateway.memcached"
    )]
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
    sockets: Vec<(GatewayProtocol, SocketAddr, TcpSocket)>,
    certificate: Option<ServerCertificate>,
    console: WebConsole,
}

/// A running gateway.
pub struct Gateway {
    listeners: Tasks,
    tasks: Tasks,
}

/// Checks the certificate that `config` names, if any. One that is expired or not valid yet gives a warning, because the node starts with it.
///
/// # Errors
/// [`GatewayError::Certificate`] if the node would not start.
pub fn certificate_warning(
    config: &GatewayConfig,
    now: WallTime,
) -> Result<Option<String>, GatewayError> {
    let Some(files) = &config.tls else { return Ok(None) };
    let certificate = ServerCertificate::load(files).map_err(GatewayError::Certificate)?;
    Ok(certificate
        .valid_at(now)
        .err()
        .map(|reason| format!("{reason}, so clients of the gateways will refuse it")))
}

impl BoundGateway {
    /// Binds the gateways; `None` if all are off. An expired certificate is loaded and reported, because the node is a replica, too.
    ///
    /// # Errors
    /// [`GatewayError`].
    pub fn bind(config: &GatewayConfig) -> Result<Option<Self>, GatewayError> {
        let sockets = config.listeners().map(|(protocol, address)| {
            let bind = || {
                let socket =
                    if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
                socket.set_reuseaddr(true)?;
                socket.bind(address)?;
                Ok((protocol, socket.local_addr()?, socket))
            };
            bind().map_err(|source| GatewayError::Listen { address, source })
        });
        let sockets: Vec<_> = sockets.collect::<Result<_, _>>()?;
        if sockets.is_empty() {
            return Ok(None);
        }
        let certificate = config.tls.as_ref().map(ServerCertificate::load).transpose();
        Ok(Some(Self {
            config: config.clone(),
            sockets,
            certificate: certificate.map_err(GatewayError::Certificate)?,
            console: WebConsole::default(),
        }))
    }

    /// Serves `console` on the HTTP gateway, if that is on.
    #[must_use]
    pub fn with_console(self, console: WebConsole) -> Self {
        Self { console, ..self }
    }

    /// Starts to serve the node behind `host`.
    ///
    /// # Errors
    /// [`GatewayError::Listen`] if another process has taken the port in the meantime.
    pub fn serve(self, host: GatewayHost) -> Result<Gateway, GatewayError> {
        let Self { config, sockets, certificate, console } = self;
        let tasks = Tasks::new(host.env().clone());
        let listeners = Tasks::new(host.env().clone());
        let tls = certificate.map(|certificate| {
            let tls = Arc::new(Tls::new(host.clone(), &certificate, config.tls_version_min));
            tasks.spawn_until_stopped("gateway-certificate", tls.clone().watch(certificate));
            tls
        });
        let limit = connection_limit(config.connections_max, sockets.len());
        // HTTP opens last: `atoll dev env` takes it as the sign that all are open.
        for (protocol, address, socket) in sockets.into_iter().rev() {
            let listener = socket
                .listen(BACKLOG.into())
                .map_err(|source| GatewayError::Listen { address, source })?;
            let tls = tls.clone().filter(|_| !config.plaintext.contains(&protocol));
            let (title, scheme) = names_of(protocol, tls.as_deref());
            let meter = host.register(
                protocol.name(),
                ListenerStatus { name: scheme.to_owned(), address: address.to_string() },
            );
            // The pools of Redis and memcached clients expect idle connections to stay open.
            let idle_timeout =
                if protocol == GatewayProtocol::Http { config.idle_timeout } else { Duration::MAX };
            let connections =
                Connections::new(host.env().clone(), meter.clone(), limit, idle_timeout);
            let excess = match (protocol, &tls) {
                (GatewayProtocol::Http, Some(_)) => Excess::Closed,
                (GatewayProtocol::Http, None) => Excess::ClosedIfFull,
                _ => Excess::Ignored,
            };
            let gave_up = GaveUp::default();
            let serve: Serve = if protocol == GatewayProtocol::Http {
                let (host, tasks) = (host.clone(), tasks.clone());
                let server =
                    HttpServer::new(&config, &console, host, meter, tls, tasks, gave_up.clone());
                let server = Arc::new(server);
                Box::new(move |tcp, remote, slot| Box::pin(server.clone().serve(tcp, remote, slot)))
            } else {
                let config = Arc::new(config.clone());
                let frontend = Frontend::new(protocol, config, host.clone(), meter, tasks.clone());
                let server = Arc::new(SocketServer { frontend, tls, tasks: tasks.clone() });
                Box::new(move |tcp, remote, slot| Box::pin(server.clone().serve(tcp, remote, slot)))
            };
            let server =
                Listening { serve, gave_up, connections, host: host.clone(), tasks: tasks.clone() };
            let accepting = accept(listener, server, excess, host.env().clone(), listeners.clone());
            listeners.spawn("gateway-accept", accepting);
            tracing::info!(url = %format_args!("{scheme}://{address}"), "{title} gateway open");
        }
        Ok(Gateway { listeners, tasks })
    }
}

impl Gateway {
    /// Stops accepting, answers the requests in flight, and closes all connections.
    pub async fn stop(self) {
        // A client that is told to close connects again at once. It must be refused, and not be reset after it has sent a request.
        self.listeners.stop().await;
        self.tasks.stop().await;
    }
}

/// The title of a gateway, and the scheme of its URL.
fn names_of(protocol: GatewayProtocol, tls: Option<&Tls>) -> (&'static str, &'static str) {
    let (title, plain, secure) = match protocol {
        GatewayProtocol::Http => ("HTTP", HTTP_LISTENER, HTTPS_LISTENER),
        GatewayProtocol::Redis => ("Redis", REDIS_LISTENER, REDIS_TLS_LISTENER),
        GatewayProtocol::Memcached => ("memcached", MEMCACHED_LISTENER, MEMCACHED_TLS_LISTENER),
    };
    (title, if tls.is_some() { secure } else { plain })
}

/// `wanted`, but all listeners together get at most half of the file descriptors: the storage engine must never run out.
fn connection_limit(wanted: usize, listeners: usize) -> usize {
    let half =
        getrlimit(Resource::Nofile).current.and_then(|files| usize::try_from(files / 2).ok());
    let limit = half.map_or(usize::MAX, |half| half / listeners).min(wanted);
    if limit < wanted {
        tracing::warn!(
            wanted,
            limit,
            gateways = listeners,
            "gateway.connections_max is lowered, because the gateways share half of the open-file limit; raise it with ulimit -Hn or LimitNOFILE="
        );
    }
    limit
}
