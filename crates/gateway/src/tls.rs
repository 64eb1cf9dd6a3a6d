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
use atoll_node::server::config::{GatewayTls, TlsVersion};
use atoll_node::server::node::GatewayHost;
use atoll_protocol::time::WallTime;
use atoll_quic::{PeerVerifier, Stamp, crypto_provider, is_private};
use parking_lot::RwLock;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::client::verify_server_name;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoClientAuth, ParsedCertificate};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};
use tokio_rustls::TlsAcceptor;

/// Time between two checks of the files, as for the node's own certificate.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A loaded server certificate.
#[derive(Clone)]
pub(crate) struct ServerCertificate {
    files: GatewayTls,
    /// The files before they were read.
    stamp: Stamp,
    key: Arc<CertifiedKey>,
    not_before: WallTime,
    /// The earliest expiry in the chain.
    not_after: WallTime,
}

/// The current TLS configuration of all listeners.
pub(crate) struct Tls {
    host: GatewayHost,
    version_min: TlsVersion,
    config: RwLock<ServerConfig>,
    key: RwLock<Arc<CertifiedKey>>,
}

/// Saves the handshake for a client that has already closed its side. It cannot complete it, so it has sent no request.
pub(crate) fn check_open(tcp: &tokio::net::TcpStream) -> std::io::Result<()> {
    if atoll_platform::TcpInput::of(tcp).has_ended {
        return Err(std::io::ErrorKind::ConnectionAborted.into());
    }
    Ok(())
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
        let chain = chain.map_err(|error| unusable(certificate, &describe(&error)))?;
        if !is_private(&key.metadata().map_err(|error| unusable(key, &error))?) {
            return Err(unusable(key, &"other users can access it; run `chmod 600` on it"));
        }
        let secret = PrivateKeyDer::from_pem_file(key).map_err(|error| {
            unusable(
                key,
                &format!("expected an unencrypted private key in PEM ({})", describe(&error)),
            )
        })?;
        let certified = CertifiedKey::from_der(chain, secret, &crypto_provider()).map_err(
            |error| match error {
                Error::InconsistentKeys(_) => {
                    unusable(key, &format!("it does not match {}", certificate.display()))
                }
                Error::InvalidCertificate(_) => {
                    unusable(certificate, &"it is not a valid X.509 v3 certificate")
                }
                other => unusable(key, &other),
            },
        )?;
        let not_before = summary.not_before;
        // Some CAs append a cross-certificate that had expired before the leaf was issued. Clients ignore it.
        let expiries = certified.cert.iter().filter_map(expiry_of).filter(|end| *end > not_before);
        let not_after = expiries.fold(summary.not_after, WallTime::min);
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
    pub(crate) fn new(
        host: GatewayHost,
        certificate: &ServerCertificate,
        version_min: TlsVersion,
    ) -> Self {
        let config = RwLock::new(configure(certificate, host.peer_verifier(), version_min));
        Self { host, version_min, config, key: RwLock::new(certificate.key.clone()) }
    }

    /// Whether the certificate was issued for `host`, a name or an IP address.
    pub(crate) fn covers(&self, host: &str) -> bool {
        let key = self.key.read();
        let leaf = key.end_entity_cert().and_then(ParsedCertificate::try_from);
        leaf.ok()
            .zip(ServerName::try_from(host).ok())
            .is_some_and(|(leaf, name)| verify_server_name(&leaf, &name).is_ok())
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
                    *self.key.write() = renewed.key.clone();
                    (certificate, verifier) = (renewed, None);
                }
                Some(Err(reason)) => error = Some(reason),
                None => {}
            }
            let current = self.host.peer_verifier();
            if verifier.as_ref().zip(current.as_ref()).is_none_or(|(a, b)| !Arc::ptr_eq(a, b)) {
                verifier = current;
                *self.config.write() = configure(&certificate, verifier.clone(), self.version_min);
                self.host.report_chain(&certificate.key.cert);
            }
            // A single failure may have fallen between the writes of the two files.
            self.host
                .report_certificate(certificate.not_after, previous_error.and(error.as_deref()));
            previous_error = error;
            env.sleep(POLL_INTERVAL).await;
        }
    }
}

/// The library's own text for these errors has raw byte values.
fn describe(error: &pem::Error) -> String {
    match error {
        pem::Error::MissingSectionEnd { .. }
        | pem::Error::IllegalSectionStart { .. }
        | pem::Error::Base64Decode(_) => "a PEM section is truncated or malformed".to_owned(),
        other => other.to_string(),
    }
}

fn expiry_of(certificate: &CertificateDer<'_>) -> Option<WallTime> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let seconds: u64 = parsed.validity().not_after.timestamp().try_into().ok()?;
    Some(WallTime::from_micros(seconds.saturating_mul(1_000_000)))
}

fn stamp_of(files: &GatewayTls) -> Stamp {
    Stamp::from_iter([files.certificate.as_path(), &files.key])
}

fn configure(
    certificate: &ServerCertificate,
    verifier: Option<PeerVerifier>,
    version_min: TlsVersion,
) -> ServerConfig {
    let verifier: PeerVerifier = match verifier {
        Some(verifier) => Arc::new(Optional(verifier)),
        None => Arc::new(NoClientAuth),
    };
    let mut provider: CryptoProvider = Arc::unwrap_or_clone(crypto_provider());
    let mut versions = vec![&rustls::version::TLS13];
    if version_min == TlsVersion::Tls12 {
        versions.push(&rustls::version::TLS12);
        let suites = aws_lc_rs::DEFAULT_CIPHER_SUITES.iter();
        provider.cipher_suites.extend(suites.filter(|suite| suite.tls13().is_none()));
    }
    let mut config = ServerConfig::builder_with_provider(provider.into())
        .with_protocol_versions(&versions)
        .expect("the provider has suites for these versions")
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(certificate.key.clone())));
    // The default cache has 256 tickets, each for one use. A new configuration has a new key, so no session outlives a change of trust.
    config.ticketer = aws_lc_rs::Ticketer::new().expect("the system has random numbers");
    config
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
