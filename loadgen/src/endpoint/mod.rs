//! The URL of a `--target`, and its login.
//!
//! Invariant: an endpoint is displayed and serialized without its login, and errors never quote the URL as it was given.

use std::fmt;
use std::path::PathBuf;

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use url::Url;

#[cfg(test)]
mod tests;

const FORMS: &str = "write redis://USER:PASSWORD@HOST:PORT/DATABASE or http://HOST:PORT, with rediss or https for TLS; \
                     give a password with special characters in LOADGEN_PASSWORD";

/// The protocol of an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Redis,
    Http,
}

/// A server that is reached over TCP.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Endpoint {
    url: Url,
    pub(crate) login: Login,
}

/// The secret part of a URL.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Login {
    /// As written in the URL.
    user: String,
    pub(crate) password: Option<String>,
}

/// The PEM files for endpoints with TLS.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TlsFiles {
    /// Replaces the system's certificate authorities.
    pub(crate) ca: Option<PathBuf>,
    pub(crate) certificate: Option<PathBuf>,
    pub(crate) key: Option<PathBuf>,
}

impl Endpoint {
    pub(crate) fn protocol(&self) -> Protocol {
        if self.url.scheme().starts_with("http") { Protocol::Http } else { Protocol::Redis }
    }

    pub(crate) fn uses_tls(&self) -> bool {
        matches!(self.url.scheme(), "https" | "rediss" | "valkeys")
    }

    /// The URL without its login.
    pub(crate) fn url(&self) -> &Url {
        &self.url
    }

    pub(crate) fn with_login(&self) -> Url {
        let mut url = self.url.clone();
        let password = self
            .login
            .password
            .as_deref()
            .map(|text| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string());
        // Neither fails for a URL with a host.
        let _ = (url.set_username(&self.login.user), url.set_password(password.as_deref()));
        url
    }

    /// Removes the password from `text`, however it is percent-encoded there.
    pub(crate) fn redact(&self, text: &str) -> String {
        let Some(password) = &self.login.password else { return text.to_owned() };
        let text = text.replace(password, "***");
        let decoded = percent_decode_str(&text).decode_utf8_lossy();
        if decoded.contains(password) { decoded.replace(password, "***") } else { text }
    }
}

impl TryFrom<String> for Endpoint {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let refuse = |problem: &str| format!("--target: {problem}; {FORMS}");
        let mut url = Url::parse(&text).map_err(|_| refuse("not a URL"))?;
        let has_valid_path = match url.scheme() {
            "redis" | "rediss" | "valkey" | "valkeys" => {
                url.path().trim_matches('/').bytes().all(|byte| byte.is_ascii_digit())
            }
            "http" | "https" => !url.path().contains('@'),
            _ => return Err(refuse("the scheme is missing or not supported")),
        };
        if !has_valid_path || !url.has_host() || url.query().is_some() || url.fragment().is_some() {
            return Err(refuse("the URL lacks a host, or has an unexpected path or query"));
        }
        let password =
            url.password().map(|text| percent_decode_str(text).decode_utf8_lossy().into_owned());
        let login = Login { user: url.username().to_owned(), password };
        // Neither fails for a URL with a host.
        let _ = (url.set_password(None), url.set_username(""));
        Ok(Self { url, login })
    }
}

impl From<Endpoint> for String {
    fn from(endpoint: Endpoint) -> Self {
        endpoint.url.into()
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.url.as_str())
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
