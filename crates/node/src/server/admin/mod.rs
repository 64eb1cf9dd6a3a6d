//! The admin port: an HTTP server for load balancers, monitoring and people.
//!
//! 1. [`AdminSocket::bind`] binds the configured address, or else a free loopback port.
//! 2. [`AdminSocket::serve`] runs until the node stops, so `/readyz` can report that the node is draining.
//!
//! The port is read-only. It has no encryption or access control, and must be reachable only from trusted networks.
//!
//! Invariants
//! - A node serves requests even if it cannot open an admin port.
//! - Its connections are bounded. A new one always gets in: the one that has been idle for the longest time is closed for it.

mod connections;
mod pages;
mod push;
mod status;

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};

use crate::request::service::Service;
use crate::runtime::env::Env;
use crate::runtime::tasks::Tasks;

use connections::{Connections, Slot};
pub(crate) use push::push_metrics;

/// The maximum number of open connections. Monitoring systems and load balancers use one each, browsers a few.
const CONNECTIONS_MAX: usize = 256;

/// The timeout for reading request headers, which is also the keep-alive timeout.
const HEAD_MAX: Duration = Duration::from_secs(75);

/// The delay after a failed accept, for example when file descriptors have run out.
const ACCEPT_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// A bound admin port.
#[derive(Debug)]
pub struct AdminSocket {
    listener: TcpListener,
    address: SocketAddr,
    /// Why the configured address could not be bound.
    trouble: Option<String>,
}

impl AdminSocket {
    /// Binds `configured`, or a free loopback port if that is unset or fails. Logs the error and returns `None` if no port can be
    /// bound.
    pub async fn bind(configured: Option<SocketAddr>) -> Option<Self> {
        let mut trouble = None;
        if let Some(wanted) = configured {
            match TcpListener::bind(wanted).await {
                Ok(listener) => return Self::new(listener, None),
                Err(error) => trouble = Some((wanted, error)),
            }
        }
        let free = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        match TcpListener::bind(free).await {
            Ok(listener) => Self::new(listener, trouble),
            Err(error) => {
                tracing::warn!(%error, "there is no admin port: no free port can be taken");
                None
            }
        }
    }

    fn new(listener: TcpListener, trouble: Option<(SocketAddr, std::io::Error)>) -> Option<Self> {
        let address = listener.local_addr().ok()?;
        let trouble = trouble.map(|(wanted, error)| {
            format!(
                "the admin port {wanted} cannot be taken ({error}), so that monitoring does not reach this node. It is at {address} \
                 until the next start: correct listen.admin, or end the process that has the port"
            )
        });
        Some(Self { listener, address, trouble })
    }

    /// The bound address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Why the configured address could not be bound, if that failed.
    pub fn trouble(&self) -> Option<&str> {
        self.trouble.as_deref()
    }

    /// Serves the health, metrics and status of `service` until the node stops.
    pub fn serve(self, env: Env, tasks: &Tasks, service: Service) {
        let (mut open, connections) = (Connections::new(CONNECTIONS_MAX), tasks.clone());
        tasks.spawn_until_stopped("admin", async move {
            loop {
                match self.listener.accept().await {
                    Ok((stream, _)) => {
                        let (service, slot) = (service.clone(), open.admit());
                        connections.spawn_until_stopped("admin-connection", async move {
                            tokio::select! {
                                () = answer(stream, service, &slot) => {}
                                () = slot.evicted() => {}
                            }
                        });
                        // Yield, so that in a burst this connection can read its request before the next one evicts it.
                        tokio::task::yield_now().await;
                    }
                    Err(error) => {
                        tracing::debug!(%error, "no connection to the admin port taken");
                        env.sleep(ACCEPT_AGAIN_AFTER).await;
                    }
                }
            }
        });
    }
}

/// Answers the requests of one connection.
async fn answer(stream: TcpStream, service: Service, slot: &Slot) {
    let handler = service_fn(move |request| {
        slot.touch();
        let service = service.clone();
        async move { Ok::<_, Infallible>(pages::answer(&service, &request).await) }
    });
    let mut server = http1::Builder::new();
    server.timer(TokioTimer::new()).header_read_timeout(HEAD_MAX);
    if let Err(error) = server.serve_connection(TokioIo::new(stream), handler).await {
        tracing::debug!(%error, "a connection to the admin port broke");
    }
}
