//! Sends requests to one HTTP gateway, over a bounded number of HTTP/1.1 connections.

use std::time::Duration;

use atoll_client::{ErrorKind, Operation};
use bytes::Bytes;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use reqwest::{Certificate, Client, Identity, Method, RequestBuilder};
use serde::de::DeserializeOwned;
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, timeout_at};
use url::Url;

use super::documents::Problem;
use crate::driver::Failure;
use crate::driver::pool::{IDLE_MAX, Pool, after};
use crate::driver::support::read_pem;
use crate::endpoint::{Endpoint, TlsFiles};
use crate::error::Error;

pub(super) struct Transport {
    client: Client,
    base: Url,
    pub(super) pool: Pool,
}

/// The right to use one connection until a deadline.
pub(super) struct Lease<'a> {
    _turn: SemaphorePermit<'a>,
    deadline: Instant,
}

/// A complete response.
pub(super) struct Response {
    pub(super) headers: HeaderMap,
    pub(super) body: Result<Bytes, Problem>,
}

impl Transport {
    pub(super) fn new(
        endpoint: &Endpoint,
        tls: &TlsFiles,
        connections: usize,
    ) -> Result<Self, Error> {
        let invalid = |error| {
            Error::usage(format!(
                "cannot set up TLS: {}; check --tls-ca, --tls-cert and --tls-key",
                describe(error)
            ))
        };
        let mut builder = Client::builder()
            .http1_only()
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .retry(reqwest::retry::never())
            .pool_idle_timeout(IDLE_MAX);
        if let Some(password) = &endpoint.login.password {
            let value = HeaderValue::try_from(format!("Bearer {password}"));
            let value = value
                .map_err(|_| Error::usage("the password has a control character; remove it"))?;
            builder = builder.default_headers(HeaderMap::from_iter([(AUTHORIZATION, value)]));
        }
        // Without TLS, the system's certificates need not exist.
        if let Some(pem) = read_pem(tls.ca.as_deref())?.or((!endpoint.uses_tls()).then(Vec::new)) {
            builder = builder.tls_certs_only(Certificate::from_pem_bundle(&pem).map_err(invalid)?);
        }
        if let Some((chain, key)) =
            read_pem(tls.certificate.as_deref())?.zip(read_pem(tls.key.as_deref())?)
        {
            builder =
                builder.identity(Identity::from_pem(&[chain, key].join(&b'\n')).map_err(invalid)?);
        }
        let client = builder.build().map_err(invalid)?;
        Ok(Self { client, base: endpoint.url().clone(), pool: Pool::new(connections) })
    }

    /// A request for the `path` below `/v1`.
    pub(super) fn request(
        &self,
        method: Method,
        path: &[&str],
        query: &[(&str, &str)],
    ) -> RequestBuilder {
        let mut url = self.base.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().push("v1").extend(path);
        }
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        self.client.request(method, url)
    }

    pub(super) async fn lease(&self, timeout: Duration) -> Result<Lease<'_>, Failure> {
        Ok(Lease { _turn: self.pool.turn(timeout).await?, deadline: after(timeout) })
    }

    /// Sends a request whose response is a JSON document.
    pub(super) async fn fetch<T: DeserializeOwned>(
        &self,
        request: RequestBuilder,
        operation: Operation,
        timeout: Duration,
    ) -> Result<T, Failure> {
        let body = self.lease(timeout).await?.send(request, operation).await?.body?;
        serde_json::from_slice(&body).map_err(Failure::malformed)
    }
}

impl Lease<'_> {
    pub(super) async fn send(
        &self,
        request: RequestBuilder,
        operation: Operation,
    ) -> Result<Response, Failure> {
        let exchange = async {
            let mut response = request.send().await?;
            let (status, headers) = (response.status(), std::mem::take(response.headers_mut()));
            let body = match response.bytes().await? {
                body if status.is_success() => Ok(body),
                body => Err(Problem::parse(status.as_u16(), &body, operation)),
            };
            Ok(Response { headers, body })
        };
        let response =
            timeout_at(self.deadline, exchange).await.map_err(|_| Failure::timed_out(operation))?;
        response.map_err(|error: reqwest::Error| {
            if error.is_connect() {
                Failure::new(ErrorKind::Unreachable, describe(error))
            } else {
                Failure::lost(operation, describe(error))
            }
        })
    }
}

/// The innermost cause, because the outer messages only say that the request failed.
fn describe(error: reqwest::Error) -> String {
    let error: &dyn std::error::Error = &error;
    std::iter::successors(Some(error), |error| error.source()).last().unwrap_or(error).to_string()
}
