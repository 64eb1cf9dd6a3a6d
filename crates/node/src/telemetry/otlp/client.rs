//! The HTTP client of the exporters. It applies the TLS and timeout variables, and logs the cause of a failure, which the
//! exporters leave out of their errors.

use std::error::Error;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyper::HeaderMap;
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use reqwest::{Certificate, Identity};

use super::resource::variable;

/// The default timeout of one attempt, from the specification.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Sends the requests of one signal.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) http: reqwest::Client,
    is_failing: AtomicBool,
}

impl Client {
    /// A client for `url`. `signal` is `METRICS` or `TRACES`, as in the names of the variables.
    pub(super) fn new(signal: &str, url: &str, headers: HeaderMap) -> Result<Self, String> {
        let setting = |name: &str| {
            variable(&format!("OTEL_EXPORTER_OTLP_{signal}_{name}"))
                .or_else(|| variable(&format!("OTEL_EXPORTER_OTLP_{name}")))
        };
        let file = |name| {
            let read =
                |path| std::fs::read(&path).map_err(|error| format!("cannot read {path}: {error}"));
            setting(name).map(read).transpose()
        };
        let millis =
            setting("TIMEOUT").and_then(|text| text.parse().ok()).filter(|millis| *millis > 0);
        let mut builder = reqwest::Client::builder()
            .default_headers(headers)
            // Do not follow redirects, which would send the configured headers to another host.
            .redirect(reqwest::redirect::Policy::none())
            .timeout(millis.map_or(TIMEOUT_DEFAULT, Duration::from_millis));
        let explain = |error: reqwest::Error| with_causes(&error);
        if url.starts_with("http://") {
            // Plain HTTP is for a nearby collector. Bypass any proxy, and load no root certificates, which the system may lack.
            builder = builder.tls_certs_only([]).no_proxy();
        } else if let Some(pem) = file("CERTIFICATE")? {
            builder = builder.tls_certs_only(Certificate::from_pem_bundle(&pem).map_err(explain)?);
        }
        match (file("CLIENT_CERTIFICATE")?, file("CLIENT_KEY")?) {
            (Some(chain), Some(key)) => {
                builder = builder
                    .identity(Identity::from_pem(&[chain, key].join(&b'\n')).map_err(explain)?);
            }
            (None, None) => {}
            _ => return Err(
                "set both OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY"
                    .to_owned(),
            ),
        }
        Ok(Self { http: builder.build().map_err(explain)?, is_failing: AtomicBool::new(false) })
    }
}

#[async_trait::async_trait]
impl HttpClient for Client {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let url = request.uri().clone();
        let response = self.http.send_bytes(request).await;
        let error = match &response {
            Ok(response) if response.status().is_success() => None,
            Ok(response) => Some(format!("the collector answered {}", response.status())),
            Err(error) => Some(with_causes(error.as_ref())),
        };
        let (host, path) = (url.host(), url.path());
        match (self.is_failing.swap(error.is_some(), Ordering::Relaxed), error) {
            (false, Some(error)) => tracing::warn!(
                host,
                path,
                error,
                "OTLP export fails; check telemetry.otlp and the collector"
            ),
            (true, None) => tracing::info!(host, path, "OTLP export works again"),
            _ => {}
        }
        response
    }
}

fn with_causes(error: &(dyn Error + 'static)) -> String {
    let chain = std::iter::successors(Some(error), |&error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
