//! Sends requests to one HTTP gateway, over a bounded number of HTTP/1.1 connections.
//!
//! Invariant: a connection is reused only after a complete response, so no request can get the response to another.

use std::future::ready;
use std::time::Duration;

use atoll_client::{ErrorKind, Operation};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use hyper::header::{AUTHORIZATION, HOST, HeaderValue};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, timeout_at};
use url::Position;

use super::connection::{Connection, Dialer};
use super::documents::Problem;
use super::message::{Headers, Request};
use crate::driver::Failure;
use crate::driver::pool::{IDLE_MAX, Pool, after};
use crate::endpoint::{Endpoint, TlsFiles};
use crate::error::Error;

/// How many connections are opened at once before a run: half of the accept queue of macOS.
const DIALS_MAX: usize = 64;

/// The time for opening connections before a run. It suffices for 256 over TLS at a round trip of 150 ms.
const OPENING_MAX: Duration = Duration::from_secs(2);

pub(super) struct Transport {
    dialer: Dialer,
    /// The path of the API, which ends in `/v1`.
    base: String,
    host: HeaderValue,
    authorization: Option<HeaderValue>,
    pub(super) pool: Pool,
    /// The free connections, each with the time of its last use. The newest is last.
    idle: Mutex<Vec<(Connection, Instant)>>,
}

/// The right to use one connection until a deadline.
pub(super) struct Lease<'a> {
    transport: &'a Transport,
    _turn: SemaphorePermit<'a>,
    began: Instant,
    deadline: Instant,
}

/// A response, as a value or as the API's error.
pub(super) struct Answer {
    pub(super) headers: Headers,
    pub(super) body: Result<Bytes, Problem>,
}

impl Transport {
    pub(super) fn new(
        endpoint: &Endpoint,
        tls: &TlsFiles,
        connections: usize,
    ) -> Result<Self, Error> {
        let (url, password) = (endpoint.url(), endpoint.login.password.as_deref());
        let value = |text: &str| {
            HeaderValue::try_from(text)
                .map_err(|_| Error::usage("the password has a control character; remove it"))
        };
        Ok(Self {
            dialer: Dialer::new(endpoint, tls)?,
            base: format!("{}/v1", url.path().trim_end_matches('/')),
            host: value(&url[Position::BeforeHost..Position::AfterPort])?,
            authorization: password
                .map(|password| value(&format!("Bearer {password}")))
                .transpose()?,
            pool: Pool::new(connections),
            idle: Mutex::default(),
        })
    }

    /// Opens connections until there are `count`. Each sends `first()`, whose response shows that the gateway has accepted it and
    /// checked its login. One that fails, or is not open in time, is opened when it is needed.
    pub(super) async fn open(&self, count: usize, first: impl Fn() -> Request) {
        let missing = count.saturating_sub(self.idle.lock().len());
        let open = |request| async move {
            let mut connection = self.dialer.dial().await.ok()?;
            connection.exchange(request).await.ok().map(|_| connection)
        };
        let opened: Vec<_> = stream::iter(0..missing)
            .map(|_| open(first()))
            .buffer_unordered(DIALS_MAX)
            .take_until(tokio::time::sleep(OPENING_MAX))
            .filter_map(ready)
            .collect()
            .await;
        let now = after(Duration::ZERO);
        self.idle.lock().extend(opened.into_iter().map(|connection| (connection, now)));
    }

    /// A request for the `path` below `/v1`.
    pub(super) fn request<'a>(
        &self,
        method: &str,
        path: impl IntoIterator<Item = &'a str>,
        query: &[(&str, &str)],
    ) -> Request {
        let request = Request::new(method, &self.base, path, query).header(HOST, &self.host);
        self.authorization
            .iter()
            .fold(request, |request, value| request.header(AUTHORIZATION, value))
    }

    pub(super) async fn lease(&self, timeout: Duration) -> Result<Lease<'_>, Failure> {
        let (turn, began) = (self.pool.turn(timeout).await?, after(Duration::ZERO));
        Ok(Lease { transport: self, _turn: turn, began, deadline: began + timeout })
    }

    /// Sends a request whose response is a JSON document.
    pub(super) async fn fetch<T: DeserializeOwned>(
        &self,
        request: Request,
        operation: Operation,
        timeout: Duration,
    ) -> Result<T, Failure> {
        let body = self.lease(timeout).await?.send(request, operation).await?.body?;
        serde_json::from_slice(&body).map_err(Failure::malformed)
    }

    fn take_idle(&self, now: Instant) -> Option<Connection> {
        loop {
            let (mut connection, used) = self.idle.lock().pop()?;
            if now < used + IDLE_MAX && connection.is_usable() {
                return Some(connection);
            }
        }
    }
}

impl Lease<'_> {
    pub(super) async fn send(
        &self,
        request: Request,
        operation: Operation,
    ) -> Result<Answer, Failure> {
        let mut connection = match self.transport.take_idle(self.began) {
            Some(connection) => connection,
            None => Box::pin(self.dial()).await?,
        };
        let response = timeout_at(self.deadline, connection.exchange(request))
            .await
            .map_err(|_| Failure::timed_out(operation))?
            .map_err(|error| Failure::lost(operation, error))?;
        self.transport.idle.lock().push((connection, self.began));
        let body = match response.status {
            200..300 => Ok(response.body),
            status => Err(Problem::parse(status, &response.body, operation)),
        };
        Ok(Answer { headers: response.headers, body })
    }

    async fn dial(&self) -> Result<Connection, Failure> {
        timeout_at(self.deadline, self.transport.dialer.dial())
            .await
            .map_err(|_| Failure::new(ErrorKind::Deadline, "no connection within the deadline"))?
            .map_err(|error| Failure::new(ErrorKind::Unreachable, error))
    }
}
