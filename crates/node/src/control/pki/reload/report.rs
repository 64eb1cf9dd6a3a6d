//! Reports the certificates in use, so that a CA rotation can check its next step.

use atoll_protocol::wire::methods::{GatewayCertificate, NodeCertificates};
use atoll_quic::{fingerprint, issuer_of};
use rustls_pki_types::CertificateDer;

use super::{CLIENTS_MAX, Certificates};
use crate::control::pki::issue::hosts_of;

impl Certificates {
    /// The certificates that are loaded, which may differ from the files.
    pub(crate) fn report(&self) -> NodeCertificates {
        let own = self.inner.own.lock().clone();
        let mut report = NodeCertificates::default();
        report.trusted = own.ca_certificates().map(|root| hex::encode(fingerprint(root))).collect();
        report.issuer = own.issuer();
        report.fingerprint = own.leaf().map(|leaf| hex::encode(fingerprint(leaf)));
        report.gateway = self.inner.gateway.lock().clone();
        for (issuer, clients) in self.inner.endpoint.clients_by_issuer() {
            let clients = clients.iter().take(CLIENTS_MAX).map(ToString::to_string);
            report.clients.insert(issuer, clients.collect());
        }
        report
    }

    pub(crate) fn set_gateway_chain(&self, chain: &[CertificateDer<'_>]) {
        let mut gateway = GatewayCertificate::default();
        gateway.issuer = issuer_of(chain);
        gateway.hosts = chain.first().map(|leaf| hosts_of(leaf)).unwrap_or_default();
        *self.inner.gateway.lock() = Some(gateway);
    }
}
