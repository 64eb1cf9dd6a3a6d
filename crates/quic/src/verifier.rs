//! Adds two checks to rustls' certificate verification: no certificate in the chain is revoked, and node-only roots are accepted
//! only for node certificates.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::certified::identity_of;
use crate::revocation::Revocations;

fn check(
    revocations: &Revocations,
    leaf: &CertificateDer<'_>,
    others: &[CertificateDer<'_>],
) -> Result<(), Error> {
    if revocations.has_any(leaf, others) { Err(CertificateError::Revoked.into()) } else { Ok(()) }
}

/// Verifies a dialer's certificate, including revocation. Additional roots are trusted for nodes.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    pub(crate) nodes: Arc<dyn ClientCertVerifier>,
    pub(crate) others: Arc<dyn ClientCertVerifier>,
    pub(crate) revocations: Revocations,
}

/// Verifies a listener's certificate: adds a revocation check to the wrapped verifier.
#[derive(Debug)]
pub(crate) struct NodeVerifier {
    pub(crate) verifier: Arc<dyn ServerCertVerifier>,
    pub(crate) revocations: Revocations,
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.nodes.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        // The identity is still unverified here, and is used only to select the verifier.
        let is_node = identity_of(leaf).is_ok_and(|identity| identity.is_node());
        let verifier = if is_node { &self.nodes } else { &self.others };
        let verified = verifier.verify_client_cert(leaf, others, now)?;
        check(&self.revocations, leaf, others).map(|()| verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.others.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.others.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.others.supported_verify_schemes()
    }
}

impl ServerCertVerifier for NodeVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = self.verifier.verify_server_cert(leaf, others, name, ocsp, now)?;
        check(&self.revocations, leaf, others).map(|()| verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}
