//! The address of a collector, and the headers that it needs.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use hyper::http::{HeaderName, HeaderValue};
use hyper::{HeaderMap, Uri};

/// The default port of plain HTTP: that of OTLP. HTTPS has its usual one, which hosted collectors use.
const PLAIN_PORT: u16 = 4318;

/// Where telemetry is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Collector {
    /// The URL before `/v1/metrics`.
    base: String,
    pub(super) headers: HeaderMap,
    headers_file: Option<PathBuf>,
}

/// A collector's address is not an HTTP or HTTPS URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("write for example http://127.0.0.1:4318 or https://otlp.example.com")]
pub struct CollectorError;

impl FromStr for Collector {
    type Err = CollectorError;

    fn from_str(text: &str) -> Result<Self, CollectorError> {
        let uri: Uri = text.parse().map_err(|_| CollectorError)?;
        let host = uri.host().ok_or(CollectorError)?;
        let path = uri.path().trim_end_matches('/');
        let base = match (uri.scheme_str(), uri.port_u16()) {
            (Some("http"), port) => format!("http://{host}:{}{path}", port.unwrap_or(PLAIN_PORT)),
            (Some("https"), Some(port)) => format!("https://{host}:{port}{path}"),
            (Some("https"), None) => format!("https://{host}{path}"),
            _ => return Err(CollectorError),
        };
        Ok(Self { base, headers: HeaderMap::new(), headers_file: None })
    }
}

impl std::fmt::Display for Collector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.base)
    }
}

impl Collector {
    /// Adds the headers in a file, one per line. The error never quotes a line, which holds a secret.
    pub(crate) fn read_headers(&mut self, path: &Path) -> Result<(), String> {
        let text = atoll_quic::read_config_file(path).map_err(|error| error.to_string())?;
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        let lines = (1..).zip(text.split(['\n', '\r']).map(str::trim));
        for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
            let problem = match line.split_once(['=', ':']).map(|(_, value)| value.trim()) {
                _ if !line.is_ascii() => {
                    "has a character that is not ASCII, such as a no-break space"
                }
                Some("") => "has no value",
                Some(value) if value.starts_with(['"', '\'']) => {
                    "has quotes, which would be sent with the value"
                }
                Some(value) if value.contains(" #") => {
                    "has a comment, which would be sent with the value"
                }
                _ if self.add_header(line).is_some() => continue,
                _ => "is not a header",
            };
            return Err(format!(
                "line {number} {problem}; write for example `Authorization=Bearer TOKEN`"
            ));
        }
        self.headers_file = Some(path.to_owned());
        Ok(())
    }

    pub(crate) fn headers_file(&self) -> Option<&Path> {
        self.headers_file.as_deref()
    }

    fn add_header(&mut self, pair: &str) -> Option<()> {
        let (name, value) = pair.split_once(['=', ':'])?;
        let mut value: HeaderValue = value.trim().parse().ok()?;
        value.set_sensitive(true);
        self.headers.insert(name.trim().parse::<HeaderName>().ok()?, value);
        Some(())
    }
}
