//! The admin port: an HTTP server for load balancers, monitoring and people.
//!
//! 1. [`AdminSocket::bind`] takes the configured address, or a free port that only this machine reaches.
//! 2. [`AdminSocket::serve`] answers until the node stops: while it drains, `/readyz` says so.
//!
//! It only shows. It has neither encryption nor access control, so that it must be reachable from trusted networks alone.
//!
//! Invariants
//! - Without an admin port a node serves all the same.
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

/// Connections at the same time: monitoring systems and load balancers have one each, browsers a few.
const CONNECTIONS_MAX: usize = 256;

/// Time for the head of a request; a connection that is kept open may be silent as long.
const HEAD_MAX: Duration = Duration::from_secs(75);

/// Pause after a connection could not be taken, because no open files are left for example.
const ACCEPT_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// A bound admin port.
#[derive(Debug)]
pub struct AdminSocket {
    listener: TcpListener,
    address: SocketAddr,
    /// Why it is not where it was configured to be.
    trouble: Option<String>,
}

impl AdminSocket {
    /// Takes `configured`. If that is impossible or there is none, takes a free port of this machine. `None` if there is no port
    /// at all; the log says why.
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

    /// Where it is.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Why it is not where it was configured to be.
    pub fn trouble(&self) -> Option<&str> {
        self.trouble.as_deref()
    }

    /// Answers with what `service` says, until the node stops.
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
                        // In a burst, a connection gets to read its request before the next one can evict it.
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
