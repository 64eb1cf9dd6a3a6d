//! A collector, and how to send it something.
//!
//! Only `http://` is spoken: a collector belongs on the same machine or in the same network, and encrypts what leaves it.

use std::str::FromStr;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{CONNECTION, CONTENT_TYPE, HOST};
use hyper::http::{HeaderName, HeaderValue};
use hyper::{Method, Request, Uri};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// The port of collectors.
const PORT: u16 = 4318;

/// Bytes of an answer that are read: enough for the reason of a refusal.
const ANSWER_BYTES_MAX: usize = 1 << 16;

/// Where telemetry is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Collector {
    host: String,
    port: u16,
    /// What stands before `/v1/metrics`.
    path: String,
    headers: Vec<(HeaderName, HeaderValue)>,
}

/// Why a text names no collector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CollectorError {
    /// It is no address of an HTTP server.
    #[error("write for example http://127.0.0.1:4318")]
    Address,
    /// It asks for encryption.
    #[error(
        "https is not supported: run a collector beside the node, which encrypts what it sends on"
    )]
    Encrypted,
    /// The headers are no headers.
    #[error("write headers as `name=value,name=value`")]
    Headers,
}

impl FromStr for Collector {
    type Err = CollectorError;

    fn from_str(text: &str) -> Result<Self, CollectorError> {
        let uri: Uri = text.parse().map_err(|_| CollectorError::Address)?;
        match uri.scheme_str() {
            Some("http") => {}
            Some("https") => return Err(CollectorError::Encrypted),
            _ => return Err(CollectorError::Address),
        }
        let host = uri.host().ok_or(CollectorError::Address)?.trim_matches(['[', ']']).to_owned();
        let path = uri.path().trim_end_matches('/').to_owned();
        Ok(Self { host, port: uri.port_u16().unwrap_or(PORT), path, headers: Vec::new() })
    }
}

impl std::fmt::Display for Collector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "http://{}{}", self.authority(), self.path)
    }
}

impl Collector {
    /// The collector that `OTEL_EXPORTER_OTLP_ENDPOINT` and `OTEL_EXPORTER_OTLP_HEADERS` name, as for any program.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn from_environment() -> Result<Option<Self>, CollectorError> {
        let variable = |name| std::env::var(name).unwrap_or_default();
        let endpoint = variable("OTEL_EXPORTER_OTLP_ENDPOINT");
        if endpoint.is_empty() {
            return Ok(None);
        }
        endpoint.parse::<Self>()?.with_headers(&variable("OTEL_EXPORTER_OTLP_HEADERS")).map(Some)
    }

    /// The same with more headers in each request, written as `name=value,name=value`: an access token, for one.
    ///
    /// # Errors
    /// [`CollectorError::Headers`].
    pub fn with_headers(mut self, text: &str) -> Result<Self, CollectorError> {
        for pair in text.split(',').filter(|pair| !pair.trim().is_empty()) {
            let (name, value) = pair.split_once('=').ok_or(CollectorError::Headers)?;
            let name = name.trim().parse().map_err(|_| CollectorError::Headers)?;
            let value = value.trim().parse().map_err(|_| CollectorError::Headers)?;
            self.headers.push((name, value));
        }
        Ok(self)
    }

    /// Sends `body`, a protobuf message, to `path`, such as `/v1/metrics`.
    ///
    /// # Errors
    /// Why it was not taken, in words.
    pub async fn send(&self, path: &str, body: Vec<u8>) -> Result<(), String> {
        let address = (self.host.as_str(), self.port);
        let stream = TcpStream::connect(address).await.map_err(|error| error.to_string())?;
        let handshake = http1::handshake(TokioIo::new(stream)).await;
        let (mut sender, connection) = handshake.map_err(|error| error.to_string())?;
        let mut request = Request::new(Full::new(Bytes::from(body)));
        *request.method_mut() = Method::POST;
        *request.uri_mut() =
            format!("{}{path}", self.path).parse().map_err(|_| "its path is none".to_owned())?;
        let headers = request.headers_mut();
        headers.extend(self.headers.iter().cloned());
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
        let host = HeaderValue::from_str(&self.authority()).map_err(|error| error.to_string())?;
        headers.insert(HOST, host);
        // It owns the sender: the connection ends with it, whatever the collector does.
        let answered = async move {
            let answer = sender.send_request(request).await.map_err(|error| error.to_string())?;
            let status = answer.status();
            let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect().await;
            if status.is_success() {
                return Ok(());
            }
            let reason = body.map(|body| body.to_bytes()).unwrap_or_default();
            Err(format!("it answered {status}: {}", String::from_utf8_lossy(&reason)))
        };
        // The connection moves only while it is polled, and may end first.
        let (answered, _) = futures_util::future::join(answered, connection).await;
        answered
    }

    fn authority(&self) -> String {
        let (host, port) = (&self.host, self.port);
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_taken_or_refused_with_the_reason() {
        let shown = |text: &str| text.parse::<Collector>().map(|collector| collector.to_string());
        assert_eq!(shown("http://otel:4318").unwrap(), "http://otel:4318");
        assert_eq!(shown("http://otel").unwrap(), "http://otel:4318");
        assert_eq!(shown("http://[::1]:99/otlp/").unwrap(), "http://[::1]:99/otlp");
        assert_eq!(shown("https://otel:4318"), Err(CollectorError::Encrypted));
        assert_eq!(shown("otel:4318"), Err(CollectorError::Address));
        assert_eq!(shown(""), Err(CollectorError::Address));
        let collector: Collector = "http://otel".parse().unwrap();
        let with = collector.clone().with_headers("authorization=Bearer x=, a=b").unwrap();
        assert_eq!(with.headers.len(), 2);
        assert_eq!(with.headers[0].1, "Bearer x=");
        assert_eq!(collector.with_headers("nothing"), Err(CollectorError::Headers));
    }
}
