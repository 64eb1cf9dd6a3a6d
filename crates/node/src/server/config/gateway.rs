//! `[gateway]`: the listeners for protocols other than QUIC. All are off by default.
//!
//! ```toml
//! [gateway]
//! http = "0.0.0.0:7480"
//! certificate = "certs/gateway.crt"
//! key = "certs/gateway.key"
//! ```

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use atoll_protocol::units::{expand_home, parse_positive_span};
use serde::{Deserialize, Serialize};

use super::take_address;

/// At some 50 KiB of buffers for a busy connection, 200 MiB.
const CONNECTIONS_DEFAULT: usize = 4_096;

/// Longer than the 60 s of common load balancers, which must be the side that closes an idle connection.
const IDLE_TIMEOUT_DEFAULT: Duration = Duration::from_secs(75);

/// The checked section.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GatewayConfig {
    /// The address of the HTTP gateway.
    pub http: Option<SocketAddr>,
    /// The server certificate; `None` for plain TCP.
    pub tls: Option<GatewayTls>,
    /// Whether plain TCP is allowed on other addresses than loopback.
    pub allow_plaintext: bool,
    /// The most open connections.
    pub connections_max: usize,
    /// How long a connection may stay without a request.
    pub idle_timeout: Duration,
}

/// The files of the gateways' server certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GatewayTls {
    /// The certificate chain, PEM, leaf first.
    pub certificate: PathBuf,
    /// The private key, PEM.
    pub key: PathBuf,
}

/// `[gateway]` as it is written.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawGateway {
    http: Option<String>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    #[serde(default)]
    allow_plaintext: bool,
    connections_max: Option<usize>,
    idle_timeout: Option<String>,
}

impl GatewayConfig {
    /// The section with all defaults; `None` if no gateway is on.
    pub(super) fn to_raw(&self) -> Option<RawGateway> {
        Some(RawGateway {
            http: Some(self.http?.to_string()),
            certificate: self.tls.as_ref().map(|tls| tls.certificate.clone()),
            key: self.tls.as_ref().map(|tls| tls.key.clone()),
            allow_plaintext: self.allow_plaintext,
            connections_max: Some(self.connections_max),
            idle_timeout: Some(humantime::format_duration(self.idle_timeout).to_string()),
        })
    }
}

impl RawGateway {
    /// Checks every value. Paths are relative to `base`.
    pub(super) fn check(&self, base: &Path, problems: &mut Vec<String>) -> GatewayConfig {
        let http = self.http.as_ref().and_then(|text| take_address("gateway.http", text, problems));
        let mut report = |key, problem: &str| problems.push(format!("  gateway.{key}: {problem}"));
        let is_exposed = http.is_some_and(|address| !address.ip().to_canonical().is_loopback());
        match (&self.certificate, &self.key) {
            (Some(_), None) => report("key", "missing; gateway.certificate needs its private key"),
            (None, Some(_)) => report("certificate", "missing; gateway.key needs its certificate"),
            (None, None) if is_exposed && !self.allow_plaintext => report(
                "http",
                "passwords and data would cross the network unencrypted; set gateway.certificate and gateway.key (`atoll cert \
                 gateway` issues them), listen on 127.0.0.1, or set gateway.allow_plaintext = true behind a TLS proxy",
            ),
            _ => {}
        }
        if self.connections_max == Some(0) {
            report(
                "connections_max",
                "0 would refuse every connection; remove gateway.http to turn the gateway off",
            );
        }
        let idle_timeout = self.idle_timeout.as_deref().and_then(|text| {
            parse_positive_span(text)
                .map_err(|error| report("idle_timeout", &error.to_string()))
                .ok()
        });
        let resolve = |path: &PathBuf| base.join(expand_home(path, std::env::home_dir));
        let files = self.certificate.as_ref().map(resolve).zip(self.key.as_ref().map(resolve));
        GatewayConfig {
            http,
            tls: files.map(|(certificate, key)| GatewayTls { certificate, key }),
            allow_plaintext: self.allow_plaintext,
            connections_max: self.connections_max.unwrap_or(CONNECTIONS_DEFAULT),
            idle_timeout: idle_timeout.unwrap_or(IDLE_TIMEOUT_DEFAULT),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_tcp_needs_loopback_or_consent() {
        for (text, faulty_key) in [
            ("", None),
            ("http = '127.0.0.1:1'", None),
            ("http = '[::1]:1'", None),
            ("http = ':1'", Some("gateway.http")),
            ("http = ':1'\nallow_plaintext = true", None),
            ("http = ':1'\ncertificate = 'c'\nkey = 'k'", None),
            ("http = ':1'\ncertificate = 'c'", Some("gateway.key")),
            ("idle_timeout = '0s'", Some("gateway.idle_timeout")),
        ] {
            let mut problems = Vec::new();
            toml::from_str::<RawGateway>(text).unwrap().check(Path::new("."), &mut problems);
            let keys = problems.iter().filter_map(|problem| problem.trim().split(':').next());
            assert_eq!(Vec::from_iter(keys), Vec::from_iter(faulty_key), "{text}");
        }
    }
}
