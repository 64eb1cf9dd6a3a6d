//! `[gateway]`: the listeners for protocols other than QUIC. All are off by default.
//!
//! ```toml
//! [gateway]
//! http = "0.0.0.0:7480"
//! redis = "0.0.0.0:6379"
//! certificate = "certs/gateway.crt"
//! key = "certs/gateway.key"
//! ```

use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::units::{expand_home, format_span, parse_positive_span};
use serde::{Deserialize, Serialize};

use super::take_address;

/// The default connection limit of a gateway. At 50 KiB of buffers per busy connection, it allows about 200 MiB in total.
const CONNECTIONS_DEFAULT: usize = 4_096;

/// The default HTTP idle timeout. It exceeds the 60 s of common load balancers, which must be the side that closes first.
const IDLE_TIMEOUT_DEFAULT: Duration = Duration::from_secs(75);

/// The valid values of `session_bytes_max`. The minimum fits a session token with one key of the maximum length. The maximum is
/// the longest token that the gateway accepts in a header.
const SESSION_BYTES: RangeInclusive<usize> = 2_000..=8_000;

/// The validated `[gateway]` section.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GatewayConfig {
    /// The address of the HTTP gateway.
    pub http: Option<SocketAddr>,
    /// The address of the Redis gateway.
    pub redis: Option<SocketAddr>,
    /// The client name of Redis connections without credentials; `None` refuses them.
    pub redis_client: Option<Name>,
    /// The address of the memcached gateway.
    pub memcached: Option<SocketAddr>,
    /// The client name of memcached connections without credentials; `None` refuses them.
    pub memcached_client: Option<Name>,
    /// The database that the memcached gateway serves.
    pub memcached_database: u16,
    /// The gateways that use no TLS even with a certificate.
    pub plaintext: Vec<GatewayProtocol>,
    lua: Option<bool>,
    /// The server certificate; `None` for plain TCP.
    pub tls: Option<GatewayTls>,
    /// Whether plain TCP is allowed on other addresses than loopback.
    pub allow_plaintext: bool,
    /// The most open connections of each gateway.
    pub connections_max: usize,
    /// How long an HTTP connection may stay without a request.
    pub idle_timeout: Duration,
    /// Hosts under which the web console may be reached, in addition to loopback and the node's own addresses.
    pub console_hosts: Vec<String>,
    /// The oldest TLS version that the gateways accept.
    pub tls_version_min: TlsVersion,
    /// The longest session token in an HTTP response header.
    pub session_bytes_max: Option<usize>,
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum TlsVersion {
    /// TLS 1.2, with forward secrecy and authenticated encryption only.
    #[default]
    #[serde(rename = "1.2")]
    Tls12,
    /// TLS 1.3.
    #[serde(rename = "1.3")]
    Tls13,
}

/// The protocol of a gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GatewayProtocol {
    /// The HTTP API.
    Http,
    /// RESP2 and RESP3.
    Redis,
    /// The text, meta and binary protocols of memcached.
    Memcached,
}

/// The files of the gateways' server certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GatewayTls {
    /// The certificate chain, PEM, leaf first.
    pub certificate: PathBuf,
    /// The private key, PEM.
    pub key: PathBuf,
}

/// The `[gateway]` section before validation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawGateway {
    http: Option<String>,
    redis: Option<String>,
    redis_client: Option<Name>,
    memcached: Option<String>,
    memcached_client: Option<Name>,
    memcached_database: Option<u16>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    plaintext: Vec<GatewayProtocol>,
    lua: Option<bool>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    #[serde(default)]
    allow_plaintext: bool,
    connections_max: Option<usize>,
    idle_timeout: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    console_hosts: Vec<String>,
    tls_version_min: Option<TlsVersion>,
    session_bytes_max: Option<usize>,
}

impl GatewayProtocol {
    /// The name of the protocol's address setting, which is also its label in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Redis => "redis",
            Self::Memcached => "memcached",
        }
    }
}

impl Default for GatewayConfig {
    fn default() -> Self {
        RawGateway::default().check(Path::new(""), &mut Vec::new())
    }
}

impl GatewayConfig {
    /// The gateways that are on, with their addresses.
    pub fn listeners(&self) -> impl Iterator<Item = (GatewayProtocol, SocketAddr)> + use<> {
        let all = [
            (GatewayProtocol::Http, self.http),
            (GatewayProtocol::Redis, self.redis),
            (GatewayProtocol::Memcached, self.memcached),
        ];
        all.into_iter().filter_map(|(protocol, address)| Some((protocol, address?)))
    }

    /// Whether this node runs Lua scripts, for its own gateway or for those of other nodes.
    pub fn runs_lua(&self) -> bool {
        self.lua.unwrap_or(true)
    }

    /// The section with all defaults; `None` if no gateway is on.
    pub(super) fn to_raw(&self) -> Option<RawGateway> {
        let [http, redis, memcached] =
            [self.http, self.redis, self.memcached].map(|address| Some(address?.to_string()));
        (self.listeners().next().is_some() || self.lua.is_some()).then(|| RawGateway {
            http,
            redis,
            memcached,
            redis_client: self.redis_client.clone(),
            memcached_client: self.memcached_client.clone(),
            memcached_database: self.memcached.map(|_| self.memcached_database),
            plaintext: self.plaintext.clone(),
            lua: self.lua.or(self.redis.map(|_| true)),
            certificate: self.tls.as_ref().map(|tls| tls.certificate.clone()),
            key: self.tls.as_ref().map(|tls| tls.key.clone()),
            allow_plaintext: self.allow_plaintext,
            connections_max: Some(self.connections_max),
            idle_timeout: Some(format_span(self.idle_timeout)),
            console_hosts: self.console_hosts.clone(),
            tls_version_min: self.tls.as_ref().map(|_| self.tls_version_min),
            session_bytes_max: self.session_bytes_max,
        })
    }
}

impl RawGateway {
    /// Checks every value. Paths are relative to `base`.
    pub(super) fn check(&self, base: &Path, problems: &mut Vec<String>) -> GatewayConfig {
        let [http, redis, memcached] = [
            ("gateway.http", &self.http),
            ("gateway.redis", &self.redis),
            ("gateway.memcached", &self.memcached),
        ]
        .map(|(key, text)| take_address(key, text.as_ref()?, problems));
        let mut report = |key, problem: &str| problems.push(format!("  gateway.{key}: {problem}"));
        match (&self.certificate, &self.key) {
            (Some(_), None) => report("key", "missing; gateway.certificate needs its private key"),
            (None, Some(_)) => report("certificate", "missing; gateway.key needs its certificate"),
            _ => {}
        }
        self.check_limits(&mut report);
        let idle_timeout = self.idle_timeout.as_deref().and_then(|text| {
            parse_positive_span(text)
                .map_err(|error| report("idle_timeout", &error.to_string()))
                .ok()
        });
        for host in self.console_hosts.iter().filter(|host| !is_host(host)) {
            report(
                "console_hosts",
                &format!(
                    "`{host}` is not a host name or IP address; write it without scheme, port or wildcard"
                ),
            );
        }
        let resolve = |path: &PathBuf| base.join(expand_home(path, std::env::home_dir));
        let files = self.certificate.as_ref().map(resolve).zip(self.key.as_ref().map(resolve));
        let config = GatewayConfig {
            http,
            redis,
            memcached,
            redis_client: self.redis_client.clone(),
            memcached_client: self.memcached_client.clone(),
            memcached_database: self.memcached_database.unwrap_or(0),
            plaintext: self.plaintext.clone(),
            lua: self.lua,
            tls: files.map(|(certificate, key)| GatewayTls { certificate, key }),
            allow_plaintext: self.allow_plaintext,
            connections_max: self.connections_max.unwrap_or(CONNECTIONS_DEFAULT),
            idle_timeout: idle_timeout.unwrap_or(IDLE_TIMEOUT_DEFAULT),
            console_hosts: self.console_hosts.clone(),
            tls_version_min: self.tls_version_min.unwrap_or_default(),
            session_bytes_max: self.session_bytes_max,
        };
        let needs_consent =
            self.certificate.is_none() && self.key.is_none() && !self.allow_plaintext;
        for (protocol, address) in config.listeners() {
            if needs_consent
                && !address.ip().to_canonical().is_loopback()
                && !self.plaintext.contains(&protocol)
            {
                report(
                    protocol.name(),
                    "passwords and data would cross the network unencrypted; set gateway.certificate and gateway.key (`atoll cert \
                 gateway` issues them), listen on 127.0.0.1, or set gateway.allow_plaintext = true behind a TLS proxy",
                );
            }
        }
        config
    }

    fn check_limits(&self, report: &mut impl FnMut(&'static str, &str)) {
        if self.connections_max == Some(0) {
            report(
                "connections_max",
                "0 would refuse every connection; remove a gateway's address to turn it off",
            );
        }
        if self.session_bytes_max.is_some_and(|bytes| !SESSION_BYTES.contains(&bytes)) {
            let (min, max) = SESSION_BYTES.into_inner();
            report(
                "session_bytes_max",
                &format!("must be {min} to {max}; 3000 fits the default buffer of nginx"),
            );
        }
    }
}

fn is_host(text: &str) -> bool {
    let is_name = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    (is_name && !text.is_empty()) || text.parse::<IpAddr>().is_ok()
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
            ("redis = ':1'", Some("gateway.redis")),
            ("redis = ':1'\nmemcached = ':2'\nplaintext = ['redis']", Some("gateway.memcached")),
            ("console_hosts = ['db.example', 'fd00::1']", None),
            ("console_hosts = ['db.example:443']", Some("gateway.console_hosts")),
            ("session_bytes_max = 3000\ntls_version_min = '1.3'", None),
            ("session_bytes_max = 0", Some("gateway.session_bytes_max")),
            ("idle_timeout = '0s'", Some("gateway.idle_timeout")),
        ] {
            let mut problems = Vec::new();
            toml::from_str::<RawGateway>(text).unwrap().check(Path::new("."), &mut problems);
            let keys = problems.iter().filter_map(|problem| problem.trim().split(':').next());
            assert_eq!(
                keys.collect::<Vec<_>>(),
                faulty_key.into_iter().collect::<Vec<_>>(),
                "{text}"
            );
        }
    }
}
