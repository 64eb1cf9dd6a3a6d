//! TLS for gateways: their own server certificate, and optional client certificates from the cluster's CA.
//!
//! The files are polled, and changes apply to new connections.
//!
//! Invariant: files that cannot be used never replace a working certificate.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use atoll_node::control::pki::issue;
use atoll_node::server::config::GatewayTls;
use atoll_node::server::node::GatewayHost;
use atoll_protocol::time::WallTime;
use atoll_quic::{PeerVerifier, Stamp, crypto_provider, is_private};
use parking_lot::RwLock;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::NoClientAuth;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;

/// Time between two checks of the files, as for the node's own certificate.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// TCP or TLS, as one type, so that each protocol is compiled once.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A loaded server certificate.
#[derive(Clone)]
pub(crate) struct ServerCertificate {
    files: GatewayTls,
    /// The files before they were read.
    stamp: Stamp,
    key: Arc<CertifiedKey>,
    not_before: WallTime,
    not_after: WallTime,
}

/// The current TLS configuration of all listeners.
pub(crate) struct Tls {
    host: GatewayHost,
    config: RwLock<ServerConfig>,
}

/// Verifies a client certificate as the node does, but only if there is one.
#[derive(Debug)]
struct Optional(PeerVerifier);

impl ServerCertificate {
    /// Reads the files. Blocks on disk.
    pub(crate) fn load(files: &GatewayTls) -> Result<Self, String> {
        let GatewayTls { certificate, key } = files;
        let unusable =
            |path: &Path, reason: &dyn Display| format!("cannot use {}: {reason}", path.display());
        let stamp = stamp_of(files);
        let summary = issue::show(certificate).map_err(|error| error.to_string())?;
        let chain = CertificateDer::pem_file_iter(certificate).and_then(Iterator::collect);
        let chain = chain.map_err(|error| unusable(certificate, &error))?;
        if !is_private(&key.metadata().map_err(|error| unusable(key, &error))?) {
            return Err(unusable(key, &"other users can access it; run `chmod 600` on it"));
        }
        let secret = PrivateKeyDer::from_pem_file(key).map_err(|error| {
            unusable(key, &format!("expected an unencrypted private key in PEM ({error})"))
        })?;
        let certified =
            CertifiedKey::from_der(chain, secret, &crypto_provider()).map_err(|error| {
                unusable(key, &format!("it does not match {} ({error})", certificate.display()))
            })?;
        let (not_before, not_after) = (summary.not_before, summary.not_after);
        Ok(Self { files: files.clone(), stamp, key: Arc::new(certified), not_before, not_after })
    }

    /// The certificate, if clients accept it at `now`.
    pub(crate) fn valid_at(self, now: WallTime) -> Result<Self, String> {
        if (self.not_before..=self.not_after).contains(&now) {
            return Ok(self);
        }
        let [from, to] = [self.not_before, self.not_after].map(issue::rfc3339);
        Err(format!("{} is valid only from {from} to {to}", self.files.certificate.display()))
    }

    /// The new certificate, if the files have changed. Blocks on disk.
    fn reload(&self, now: WallTime) -> Option<Result<Self, String>> {
        (stamp_of(&self.files) != self.stamp).then(|| Self::load(&self.files)?.valid_at(now))
    }
}

impl Tls {
    pub(crate) fn new(host: GatewayHost, certificate: &ServerCertificate) -> Self {
        let config = RwLock::new(configure(certificate, host.peer_verifier()));
        Self { host, config }
    }

    /// An acceptor that offers `protocols` by ALPN.
    pub(crate) fn acceptor(&self, protocols: &[&[u8]]) -> TlsAcceptor {
        let mut config = self.config.read().clone();
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        Arc::new(config).into()
    }

    /// Follows changes of the certificate files, and of the roots that the node trusts. Never returns.
    pub(crate) async fn watch(self: Arc<Self>, mut certificate: ServerCertificate) {
        let env = self.host.env();
        let (mut verifier, mut previous_error): (Option<PeerVerifier>, _) = (None, None);
        loop {
            let (loaded, now) = (certificate.clone(), env.wall());
            let mut error = None;
            match env.blocking(move || loaded.reload(now)).await {
                Some(Ok(renewed)) => {
                    tracing::info!(
                        expires = issue::rfc3339(renewed.not_after),
                        "gateway certificate loaded"
                    );
                    (certificate, verifier) = (renewed, None);
                }
                Some(Err(reason)) => error = Some(reason),
                None => {}
            }
            let current = self.host.peer_verifier();
            if verifier.as_ref().zip(current.as_ref()).is_none_or(|(a, b)| !Arc::ptr_eq(a, b)) {
                verifier = current;
                *self.config.write() = configure(&certificate, verifier.clone());
            }
            // A single failure may have fallen between the writes of the two files.
            self.host
                .report_certificate(certificate.not_after, previous_error.and(error.as_deref()));
            previous_error = error;
            env.sleep(POLL_INTERVAL).await;
        }
    }
}

fn stamp_of(files: &GatewayTls) -> Stamp {
    Stamp::from_iter([files.certificate.as_path(), &files.key])
}

fn configure(certificate: &ServerCertificate, verifier: Option<PeerVerifier>) -> ServerConfig {
    let verifier: PeerVerifier = match verifier {
        Some(verifier) => Arc::new(Optional(verifier)),
        None => Arc::new(NoClientAuth),
    };
    ServerConfig::builder_with_provider(crypto_provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the provider has TLS 1.3 suites")
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(certificate.key.clone())))
}

impl ClientCertVerifier for Optional {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.0.verify_client_cert(leaf, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
