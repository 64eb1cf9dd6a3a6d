//! Opens connections to one HTTP gateway, with or without TLS. Each carries one exchange at a time.
//!
//! A connection has no task: the request that uses it drives it, which saves two task switches.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Waker};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::message::{Headers, Request, Response};
use crate::driver::support::read_pem;
use crate::endpoint::{Endpoint, TlsFiles};
use crate::error::Error;

pub(super) struct Dialer {
    host: String,
    port: u16,
    tls: Option<TlsConnector>,
}

pub(super) struct Connection {
    sender: http1::SendRequest<Full<Bytes>>,
    driver: Driver,
}

/// What reads and writes a connection; `None` once that is closed.
struct Driver(Option<Box<Io>>);

type Io = http1::Connection<TokioIo<Box<dyn Stream>>, Full<Bytes>>;

trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for T {}

impl Dialer {
    pub(super) fn new(endpoint: &Endpoint, files: &TlsFiles) -> Result<Self, Error> {
        let ca = read_pem(files.ca.as_deref())?;
        let identity = read_pem(files.certificate.as_deref())?.zip(read_pem(files.key.as_deref())?);
        // Without TLS, the system's certificates need not exist.
        let tls =
            endpoint.uses_tls().then(|| connector(ca, identity)).transpose().map_err(|error| {
                let fix = "check --tls-ca, --tls-cert and --tls-key";
                Error::usage(format!("cannot set up TLS: {error}; {fix}"))
            })?;
        let url = endpoint.url();
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        Ok(Self { host, port: url.port_or_known_default().unwrap_or_default(), tls })
    }

    pub(super) async fn dial(&self) -> io::Result<Connection> {
        let socket = TcpStream::connect((self.host.as_str(), self.port)).await?;
        socket.set_nodelay(true)?;
        let stream: Box<dyn Stream> = match &self.tls {
            Some(tls) => {
                let name = ServerName::try_from(self.host.clone()).map_err(io::Error::other)?;
                Box::new(tls.connect(name, socket).await?)
            }
            None => Box::new(socket),
        };
        let (sender, io) =
            http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        Ok(Connection { sender, driver: Driver(Some(Box::new(io))) })
    }
}

impl Connection {
    pub(super) async fn exchange(&mut self, request: Request) -> io::Result<Response> {
        let Self { sender, driver } = self;
        let request = request.build().map_err(io::Error::other)?;
        let mut response = pin!(async {
            sender.ready().await?;
            let (head, body) = sender.send_request(request).await?.into_parts();
            let body = body.collect().await?.to_bytes();
            hyper::Result::Ok(Response {
                status: head.status.as_u16(),
                headers: Headers(head.headers),
                body,
            })
        });
        let mut is_queued = false;
        let driven = poll_fn(|context| {
            if !std::mem::replace(&mut is_queued, true)
                && let ended @ std::task::Poll::Ready(_) = response.as_mut().poll(context)
            {
                return ended;
            }
            driver.poll(context);
            response.as_mut().poll(context)
        });
        driven.await.map_err(io::Error::other)
    }

    /// Whether this idle connection is still open. The runtime knows that without a system call.
    pub(super) fn is_usable(&mut self) -> bool {
        self.driver.poll(&mut Context::from_waker(Waker::noop()));
        self.driver.0.is_some()
    }
}

impl Driver {
    fn poll(&mut self, context: &mut Context<'_>) {
        // An error also reaches the request.
        self.0.take_if(|io| Pin::new(&mut **io).poll(context).is_ready());
    }
}

/// The arguments are PEM: the CAs, and the client's chain and key.
fn connector(
    ca: Option<Vec<u8>>,
    identity: Option<(Vec<u8>, Vec<u8>)>,
) -> Result<TlsConnector, Box<dyn std::error::Error>> {
    let mut roots = RootCertStore::empty();
    if let Some(pem) = ca {
        for certificate in CertificateDer::pem_slice_iter(&pem) {
            roots.add(certificate?)?;
        }
    } else {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let builder = ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots);
    let mut config = match identity {
        Some((chain, key)) => builder.with_client_auth_cert(
            CertificateDer::pem_slice_iter(&chain).collect::<Result<_, _>>()?,
            PrivateKeyDer::from_pem_slice(&key)?,
        )?,
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config).into())
}
