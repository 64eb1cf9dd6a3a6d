//! One HTTP request to S3 or to a credential service. It may take any time while bytes are moving.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use atoll_protocol::units::parse_span;
use bytes::Bytes;
use futures_util::stream;
use http_body_util::BodyExt;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey as Key, ClientOptions};
use reqwest::{Body, Certificate, Client, ClientBuilder, NoProxy, Proxy};

use crate::store::convert::flatten;

/// The unit in which the progress of an upload is observed: one TLS record.
const CHUNK_BYTES: usize = 16 << 10;

/// Progress checks per stall limit. Counting checks, not time, keeps a pause of this process from looking like a stall.
const CHECKS: u32 = 8;

/// Sent bytes leave the socket buffer unobserved. This many of them allow one more check, so 1 MiB doubles the stall limit.
const BUFFERED_BYTES_PER_CHECK: usize = 128 << 10;

/// The default maximum of a TCP send buffer on Linux.
const BUFFERED_BYTES_MAX: usize = 4 << 20;

/// A failure that a retry may fix.
#[derive(Debug, thiserror::Error)]
pub(super) enum Transient {
    #[error("the transfer stalled")]
    Stalled,
    #[error("{0}")]
    Failed(String),
}

#[derive(Debug)]
pub(super) struct Connector {
    /// Trusted in addition to the system's root certificates.
    pub(super) roots: Vec<Certificate>,
    pub(super) stall_limit: Duration,
}

#[derive(Debug)]
struct Transport {
    client: Client,
    stall_limit: Duration,
}

/// The body bytes of one request and its response.
#[derive(Default)]
struct Progress {
    sent: AtomicUsize,
    received: AtomicUsize,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = self
            .client(options)
            .map_err(|error| object_store::Error::Generic { store: "S3", source: error.into() })?;
        Ok(HttpClient::new(Transport { client, stall_limit: self.stall_limit }))
    }
}

impl Connector {
    fn client(&self, options: &ClientOptions) -> reqwest::Result<Client> {
        let mut roots = self.roots.clone();
        if let Some(pem) = options.get_config_value(&Key::ProxyCaCertificate) {
            roots.push(Certificate::from_pem(pem.as_bytes())?);
        }
        if !is_on(options, Key::NoSystemCertificates) {
            match builder(options)?.tls_certs_merge(roots.clone()).build() {
                // Plain HTTP also works on a system without root certificates.
                Err(_) if is_on(options, Key::AllowHttp) => {}
                result => return result,
            }
        }
        builder(options)?.tls_certs_only(roots).build()
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let progress = Arc::new(Progress::default());
        tokio::select! {
            biased;
            result = self.exchange(request, &progress) => result,
            () = progress.stalled(self.stall_limit) => {
                Err(HttpError::new(HttpErrorKind::Timeout, Transient::Stalled))
            }
        }
    }
}

impl Transport {
    /// Sends the request and reads the whole response.
    async fn exchange(
        &self,
        request: HttpRequest,
        progress: &Arc<Progress>,
    ) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let body = counted_body(body.collect().await?.to_bytes(), progress.clone());
        let request = self.client.request(head.method, head.uri.to_string()).headers(head.headers);
        let mut response = request.body(body).send().await.map_err(classify)?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(classify)? {
            progress.received.fetch_add(chunk.len(), Ordering::Relaxed);
            body.extend_from_slice(&chunk);
        }
        let status = response.status();
        let is_transient = match status.as_u16() {
            400 => String::from_utf8_lossy(&body).contains("<Code>RequestTimeout</Code>"),
            code => matches!(code, 408 | 429 | 500 | 502..=599),
        };
        if is_transient {
            let text = format!("{status}: {}", String::from_utf8_lossy(&body));
            return Err(HttpError::new(HttpErrorKind::Request, Transient::Failed(text)));
        }
        Ok(http::Response::from(response).map(|_| body.into()))
    }
}

impl Progress {
    /// Resolves when no byte has moved for `limit`, plus an allowance for buffered bytes.
    async fn stalled(&self, limit: Duration) {
        let mut seen = 0;
        let mut idle_checks = 0;
        loop {
            tokio::time::sleep(limit / CHECKS).await;
            let sent = self.sent.load(Ordering::Relaxed);
            let moved = sent + self.received.load(Ordering::Relaxed);
            idle_checks = if moved == seen { idle_checks + 1 } else { 0 };
            seen = moved;
            let allowance = sent.min(BUFFERED_BYTES_MAX) / BUFFERED_BYTES_PER_CHECK;
            if idle_checks >= CHECKS as usize + allowance {
                return;
            }
        }
    }
}

/// Applies the connection settings that `object_store` reads from `AWS_*` variables.
fn builder(options: &ClientOptions) -> reqwest::Result<ClientBuilder> {
    let get = |key| options.get_config_value(&key);
    let agent = concat!("atoll/", env!("CARGO_PKG_VERSION"));
    let mut builder = Client::builder()
        .user_agent(get(Key::UserAgent).as_deref().unwrap_or(agent))
        .http1_only()
        .https_only(!is_on(options, Key::AllowHttp))
        .danger_accept_invalid_certs(is_on(options, Key::AllowInvalidCertificates));
    if let Some(Ok(limit)) = get(Key::ConnectTimeout).as_deref().map(parse_span) {
        builder = builder.connect_timeout(limit);
    }
    if let Some(url) = get(Key::ProxyUrl) {
        let excluded = get(Key::ProxyExcludes).as_deref().and_then(NoProxy::from_string);
        builder = builder.proxy(Proxy::all(url)?.no_proxy(excluded));
    }
    Ok(builder)
}

fn is_on(options: &ClientOptions, key: Key) -> bool {
    let value = options.get_config_value(&key).unwrap_or_default().to_ascii_lowercase();
    matches!(value.as_str(), "1" | "true" | "on" | "yes" | "y")
}

/// A body that records how much of it the connection has taken.
fn counted_body(mut bytes: Bytes, progress: Arc<Progress>) -> Body {
    if bytes.len() <= CHUNK_BYTES {
        return bytes.into();
    }
    Body::wrap_stream(stream::iter(std::iter::from_fn(move || {
        let chunk = bytes.split_to(bytes.len().min(CHUNK_BYTES));
        progress.sent.fetch_add(chunk.len(), Ordering::Relaxed);
        (!chunk.is_empty()).then_some(Ok::<_, Infallible>(chunk))
    })))
}

fn classify(error: reqwest::Error) -> HttpError {
    let is_invalid = error.is_builder() || error.is_redirect();
    // The URL of a request for credentials can contain a token.
    let text = flatten(error.without_url()).to_string();
    if text.contains("invalid peer certificate") {
        let text = format!("{text}; for a private CA, set AWS_CA_BUNDLE");
        HttpError::new_boxed(HttpErrorKind::Connect, text.into())
    } else if is_invalid {
        HttpError::new_boxed(HttpErrorKind::InvalidRequest, text.into())
    } else {
        HttpError::new(HttpErrorKind::Request, Transient::Failed(text))
    }
}
