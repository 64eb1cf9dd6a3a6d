//! The connection to the Redis server that is imported: pipelined RESP2.
//!
//! Invariants
//! - A reply that exceeds the size limit is discarded as it arrives, which client libraries cannot do.
//! - No message contains the password.

use std::io::{self, Error};
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::limits::RECORD_BYTES_MAX_CEILING;
use atoll_protocol::types::number;
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use url::Url;

/// Redis's default port.
const PORT: u16 = 6379;

/// The time for connecting, and for each reply.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The longest line of a reply.
const LINE_BYTES_MAX: u64 = 4 << 10;

/// What is kept of one reply: more than the largest value, or a page of the longest keys.
const REPLY_BYTES_MAX: u64 = 2 * RECORD_BYTES_MAX_CEILING as u64;

/// The variable with the password, as for `redis-cli`.
const PASSWORD_VARIABLE: &str = "REDISCLI_AUTH";

pub(super) const PERMISSIONS_FIX: &str = "grant the Redis user `~* +@read +@connection`";

/// The strings and numbers of a reply in order, without nulls; or its first error.
pub(super) type Flat = Result<Vec<Bytes>, String>;

trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// A checked URL.
#[derive(Clone)]
pub(super) struct Address {
    url: Url,
    pub(super) database: u16,
}

pub(super) struct Source {
    stream: BufReader<Box<dyn Stream>>,
    unsent: Vec<u8>,
}

impl Address {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let url = Url::parse(text).ok().filter(|url| {
            matches!(url.scheme(), "redis" | "rediss") && url.has_host() && url.query().is_none()
        })?;
        let path = url.path().trim_matches('/');
        Some(Self { database: if path.is_empty() { 0 } else { path.parse().ok()? }, url })
    }

    pub(super) fn server(&self) -> String {
        format!("{}:{}", self.url.host_str().unwrap_or_default(), self.url.port().unwrap_or(PORT))
    }

    /// The address of the cluster node `HOST:PORT`, with the same credentials. An empty host means this one.
    pub(super) fn redirect(&self, endpoint: &str) -> Option<Self> {
        let (host, port) = endpoint.rsplit_once(':')?;
        let mut url = self.url.clone();
        match host.parse() {
            Ok(ip) => url.set_ip_host(ip).ok()?,
            Err(_) if host.is_empty() => {}
            Err(_) => url.set_host(Some(host)).ok()?,
        }
        url.set_port(Some(port.parse().ok()?)).ok()?;
        Some(Self { url, database: self.database })
    }

    async fn open(&self) -> io::Result<Box<dyn Stream>> {
        let tcp = TcpStream::connect(self.server()).await?;
        tcp.set_nodelay(true)?;
        if self.url.scheme() == "redis" {
            return Ok(Box::new(tcp));
        }
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let config = ClientConfig::builder_with_provider(
            rustls::crypto::aws_lc_rs::default_provider().into(),
        )
        .with_safe_default_protocol_versions()
        .map_err(Error::other)?;
        let connector = TlsConnector::from(Arc::new(
            config.with_root_certificates(roots).with_no_client_auth(),
        ));
        let name = self
            .url
            .host_str()
            .unwrap_or_default()
            .trim_matches(['[', ']'])
            .to_owned()
            .try_into()
            .map_err(Error::other)?;
        let stream = connector.connect(name, tcp).await;
        Ok(Box::new(
            stream.map_err(|error| {
                Error::other(format!("{error}; SSL_CERT_FILE names a private CA"))
            })?,
        ))
    }
}

impl Source {
    pub(super) async fn connect(address: &Address) -> io::Result<Self> {
        let mut source = Self {
            stream: BufReader::new(timeout(TIMEOUT, address.open()).await??),
            unsent: Vec::new(),
        };
        let decode = |text| percent_decode_str(text).collect::<Vec<_>>();
        if let Some(password) = address
            .url
            .password()
            .map(decode)
            .or_else(|| Some(std::env::var(PASSWORD_VARIABLE).ok()?.into()))
        {
            match address.url.username() {
                "" => source.call(&[b"AUTH", &password]).await?,
                name => source.call(&[b"AUTH", &decode(name), &password]).await?,
            };
        }
        if address.database > 0 {
            source.call(&[b"SELECT", address.database.to_string().as_bytes()]).await?;
        }
        Ok(source)
    }

    /// One command that must succeed.
    pub(super) async fn call(&mut self, words: &[&[u8]]) -> io::Result<Vec<Bytes>> {
        self.try_call(words).await?.map_err(refusal)
    }

    /// One command that the server may refuse.
    pub(super) async fn try_call(&mut self, words: &[&[u8]]) -> io::Result<Flat> {
        self.send(words);
        self.receive().await
    }

    /// The text of a report such as `INFO`; `None` if the server refuses it.
    pub(super) async fn report(&mut self, words: &[&[u8]]) -> io::Result<Option<String>> {
        let reply = self.try_call(words).await?.ok();
        Ok(reply.map(|parts| String::from_utf8_lossy(&parts.concat()).into_owned()))
    }

    /// Queues a command until the next [`receive`](Self::receive).
    pub(super) fn send(&mut self, words: &[&[u8]]) {
        self.unsent.extend(format!("*{}\r\n", words.len()).bytes());
        for word in words {
            self.unsent.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
        }
    }

    pub(super) async fn receive(&mut self) -> io::Result<Flat> {
        timeout(TIMEOUT, self.exchange()).await?
    }

    async fn exchange(&mut self) -> io::Result<Flat> {
        self.stream.write_all(&std::mem::take(&mut self.unsent)).await?;
        self.stream.flush().await?;
        let (mut flat, mut left, mut bytes): (Flat, u64, u64) = (Ok(Vec::new()), 1, 0);
        while left > 0 {
            left -= 1;
            let mut line = Vec::new();
            (&mut self.stream).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await?;
            let (mark, text) =
                line.strip_suffix(b"\r\n").and_then(<[u8]>::split_first).ok_or_else(not_redis)?;
            let length = number::parse::<u32>(text).map(u64::from);
            bytes += line.len() as u64 + length.filter(|_| *mark == b'$').unwrap_or(0);
            if bytes > REPLY_BYTES_MAX {
                flat = flat.and(Err("it is too large".to_owned()));
            }
            match (mark, length, &mut flat) {
                (b'$' | b'*', None, _) if text == b"-1" => {}
                (b'*', Some(count), _) => left += count,
                (b'-', _, Ok(_)) => flat = Err(String::from_utf8_lossy(text).into_owned()),
                (b'+' | b':', _, Ok(values)) => values.push(Bytes::copy_from_slice(text)),
                (b'+' | b':' | b'-', _, Err(_)) => {}
                (b'$', Some(length), Ok(values)) => {
                    let mut value = vec![0; usize::try_from(length).map_err(Error::other)?];
                    self.stream.read_exact(&mut value).await?;
                    self.stream.read_u16().await?;
                    values.push(value.into());
                }
                (b'$', Some(length), Err(_)) => drop(
                    tokio::io::copy(
                        &mut (&mut self.stream).take(length + 2),
                        &mut tokio::io::sink(),
                    )
                    .await?,
                ),
                _ => return Err(not_redis()),
            }
        }
        Ok(flat)
    }
}

/// The error for a reply that ends the import.
pub(super) fn refusal(reply: String) -> Error {
    Error::other(match reply.split(' ').next() {
        Some("NOAUTH") => {
            format!("it needs a password; put it into the URL or {PASSWORD_VARIABLE}")
        }
        Some("NOPERM") => format!("{reply}; {PERMISSIONS_FIX}"),
        _ => reply,
    })
}

pub(super) fn not_redis() -> Error {
    Error::other(
        "it closed the connection, or does not answer as Redis does; check the port, and use rediss:// for TLS",
    )
}
