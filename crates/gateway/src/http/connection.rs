//! One HTTP connection: TLS, the choice between HTTP/1.1 and HTTP/2, and a close that loses no response.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use atoll_gateway_core::Stream;
use atoll_node::runtime::env::Env;
use atoll_node::runtime::tasks::Tasks;
use atoll_node::server::config::GatewayConfig;
use atoll_node::server::node::GatewayHost;
use atoll_node::telemetry::protocols::GatewayMeter;
use atoll_protocol::time::MonoTime;
use axum::Router;
use axum::body::Body;
use axum::response::Response;
use futures_util::FutureExt;
use hyper::Request;
use hyper::body::Incoming;
use hyper::header::{CONNECTION, HeaderValue};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tower_service::Service;

use super::api::{Api, Peer};
use super::corked::Corked;
use super::hang_up::{HangUp, ReadAhead};
use super::router::router;
use crate::arrival::{Arrival, GaveUp, Timed};
use crate::connections::Slot;
use crate::console::WebConsole;
use crate::login::Caller;
use crate::tls::Tls;

/// The protocols to offer in a TLS handshake, the preferred one first.
const ALPN: &[&[u8]] = &[b"h2", b"http/1.1"];

/// The request line and all headers: a percent-encoded key of 3 KiB, a session of 8 KiB, a context, and those of proxies.
const HEADER_BYTES_MAX: u16 = 32 << 10;

/// Concurrent requests on one HTTP/2 connection.
const STREAMS_MAX: u32 = 256;

/// Time for requests in flight when a connection is to close: twice their default timeout.
const DRAIN_MAX: Duration = Duration::from_secs(2);

/// Time for which connections stay open after the stop has begun. HTTP/1 can announce a close only in a response, and a client cannot
/// tell whether a request that crossed an unannounced close was run. This exceeds a round trip between any two regions.
const STOP_GRACE: Duration = Duration::from_secs(1);

/// Time for which input is discarded after the last response. A close with unread input sends a reset, and a client that is still
/// uploading would never see why it was refused.
const LINGER_MAX: Duration = Duration::from_secs(2);

const USE_TLS: &[u8] = b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\nthis port uses TLS; use https://\n";

/// Serves the connections of one listener.
pub(crate) struct HttpServer {
    api: Arc<Api>,
    router: Router,
    tls: Option<Arc<Tls>>,
    tasks: Tasks,
    env: Env,
    gave_up: GaveUp,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Version {
    Http1,
    Http2,
}

impl HttpServer {
    pub(crate) fn new(
        config: &GatewayConfig,
        console: &WebConsole,
        host: GatewayHost,
        meter: Arc<GatewayMeter>,
        tls: Option<Arc<Tls>>,
        tasks: Tasks,
        gave_up: GaveUp,
    ) -> Self {
        let env = host.env().clone();
        let api = Arc::new(Api::new(config, host, meter, tls.clone()));
        let router = router(api.clone(), console, &tasks);
        Self { router, api, tls, tasks, env, gave_up }
    }

    /// Serves a connection until it ends, times out or is evicted.
    pub(crate) async fn serve(self: Arc<Self>, mut tcp: TcpStream, remote: SocketAddr, slot: Slot) {
        let slot = Arc::new(slot);
        let served = async {
            // Buffers are allocated only once the client has sent something.
            let mut first = [0; 3];
            self.unless_closing(&slot, tcp.peek(&mut first)).await?;
            let result = Box::pin(self.negotiate(&mut tcp, first, remote, &slot)).await;
            tcp.shutdown().await?;
            let mut sink = tokio::io::sink();
            let linger = self.unless_closing(&slot, tokio::io::copy(&mut tcp, &mut sink));
            let _ = timeout(LINGER_MAX, linger).await;
            result
        };
        tokio::select! {
            biased;
            () = slot.evicted() => {}
            result = served => {
                if let Err(error) = result {
                    tracing::debug!(%remote, %error, "HTTP connection ended");
                }
            }
        }
    }

    /// Serves a connection whose first bytes are `first`.
    async fn negotiate(
        self: &Arc<Self>,
        tcp: &mut TcpStream,
        first: [u8; 3],
        remote: SocketAddr,
        slot: &Arc<Slot>,
    ) -> io::Result<()> {
        tcp.set_nodelay(true)?;
        let arrival = Arc::<Arrival>::default();
        let peer = |chain| {
            Arc::new(Peer {
                arrival: arrival.clone(),
                caller: Caller::new(remote, chain),
                slot: slot.clone(),
                hang_up: HangUp::default(),
            })
        };
        let Some(tls) = &self.tls else {
            let version = if first == *b"PRI" { Version::Http2 } else { Version::Http1 };
            return self
                .exchange(
                    &mut Timed::new(tcp, &self.env, arrival.clone(), None),
                    version,
                    peer(Vec::new()),
                )
                .await;
        };
        if first.iter().all(u8::is_ascii_uppercase) {
            return tcp.write_all(USE_TLS).await;
        }
        crate::tls::check_open(tcp)?;
        let tcp = Timed::new(tcp, &self.env, arrival.clone(), Some(&self.gave_up));
        let mut stream = self
            .unless_closing(slot, Box::pin(tls.acceptor(ALPN).accept(tcp)))
            .await
            .inspect_err(|error| self.api.logins.record_failed_handshake(remote, error))?;
        let (_, session) = stream.get_ref();
        let version =
            if session.alpn_protocol() == Some(b"h2") { Version::Http2 } else { Version::Http1 };
        let peer = peer(session.peer_certificates().unwrap_or_default().to_vec());
        self.exchange(&mut stream, version, peer).await
    }

    async fn exchange(
        self: &Arc<Self>,
        stream: &mut dyn Stream,
        version: Version,
        peer: Arc<Peer>,
    ) -> io::Result<()> {
        let (server, extension) = (self.clone(), peer.clone());
        let service = service_fn(move |request: Request<Incoming>| {
            server
                .clone()
                .answer(extension.clone(), version, request.map(Body::new))
                .map(Ok::<_, Infallible>)
        });
        let closing = pin!(self.closing_of(&peer, version));
        match version {
            Version::Http1 => {
                let stream = ReadAhead::new(stream);
                let connection = http1::Builder::new()
                    .half_close(true)
                    .header_read_timeout(None)
                    .max_buf_size(HEADER_BYTES_MAX.into())
                    .serve_connection(TokioIo::new(&stream), service);
                let connection = pin!(connection);
                let driven =
                    pin!(drive(closing, connection, |connection| connection.graceful_shutdown()));
                stream.run(&peer.hang_up, driven).await
            }
            Version::Http2 => {
                let corked = Corked::new(stream);
                let connection = http2::Builder::new(TokioExecutor::new())
                    .max_concurrent_streams(STREAMS_MAX)
                    .max_header_list_size(HEADER_BYTES_MAX.into())
                    .serve_connection(TokioIo::new(&corked), service);
                let connection = pin!(connection);
                corked
                    .run(pin!(
                        drive(closing, connection, |connection| connection.graceful_shutdown())
                    ))
                    .await
            }
        }
    }

    async fn answer(
        self: Arc<Self>,
        peer: Arc<Peer>,
        version: Version,
        mut request: Request<Body>,
    ) -> Response {
        request.extensions_mut().insert(peer.clone());
        let Ok(mut response) = self.router.clone().call(request).await;
        peer.arrival.has_response.store(true, Relaxed);
        if version == Version::Http1 && self.api.closes_at.get().is_some() {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    async fn unless_closing<T>(
        &self,
        slot: &Slot,
        work: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        tokio::select! {
            biased;
            () = slot.timed_out() => Err(io::ErrorKind::TimedOut.into()),
            () = self.stopped() => Err(io::ErrorKind::TimedOut.into()),
            result = work => result,
        }
    }

    /// Resolves when an established connection is to close. A stop ends its long polls at once.
    async fn closing_of(&self, peer: &Peer, version: Version) {
        tokio::select! {
            biased;
            () = peer.slot.timed_out() => return,
            () = self.tasks.cancelled() => peer.hang_up.announce(),
        }
        self.note_stop();
        // HTTP/2 tells the client which requests were not run.
        if version == Version::Http1 {
            self.stopped().await;
        }
    }

    /// Resolves [`STOP_GRACE`] after the stop has begun.
    async fn stopped(&self) {
        self.tasks.cancelled().await;
        self.env.sleep_until(self.note_stop()).await;
    }

    /// Returns when connections close.
    fn note_stop(&self) -> MonoTime {
        *self.api.closes_at.get_or_init(|| self.env.mono().after(STOP_GRACE))
    }
}

/// Runs `connection`. When `closing` resolves, `shutdown` tells the client, and the requests in flight may finish.
async fn drive<C: Future<Output = hyper::Result<()>>>(
    closing: Pin<&mut impl Future<Output = ()>>,
    mut connection: Pin<&mut C>,
    shutdown: impl FnOnce(Pin<&mut C>),
) -> io::Result<()> {
    tokio::select! {
        biased;
        ended = connection.as_mut() => return ended.map_err(io::Error::other),
        () = closing => shutdown(connection.as_mut()),
    }
    timeout(DRAIN_MAX, connection).await?.map_err(io::Error::other)
}
