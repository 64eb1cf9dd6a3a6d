//! Reads all certificates of a PEM file, with the details that renewal and CA rotation need.

use std::net::IpAddr;
use std::path::Path;

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::oid_registry::OID_SIG_ED25519;
use x509_parser::parse_x509_certificate;

use super::show::{ReadCertificate, parse_certificate, read_pem};
use super::{CertError, CertificateSummary};

const PEM_BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const PEM_END: &str = "-----END CERTIFICATE-----";

/// One certificate of a PEM file.
#[derive(Clone, Debug)]
pub struct PemCertificate {
    read: ReadCertificate,
    pem: String,
}

impl PemCertificate {
    /// Reads all certificates in `path`, in order.
    ///
    /// # Errors
    /// The file is unreadable, or a certificate is malformed.
    pub fn read_all(path: &Path) -> Result<Vec<Self>, CertError> {
        String::from_utf8_lossy(&read_pem(path)?)
            .split_inclusive(PEM_END)
            .filter_map(|section| section.get(section.find(PEM_BEGIN)?..))
            .map(|section| {
                let pem = format!("{section}\n");
                Ok(Self { read: parse_certificate(path, pem.as_bytes())?, pem })
            })
            .collect()
    }

    /// Reads the first certificate in `path`.
    ///
    /// # Errors
    /// As [`Self::read_all`], or the file has no certificate.
    pub fn read(path: &Path) -> Result<Self, CertError> {
        Self::read_all(path)?.into_iter().next().ok_or_else(|| CertError::Content {
            path: path.to_path_buf(),
            problem: "it contains no PEM certificate".to_owned(),
        })
    }

    /// Its names and dates.
    pub fn summary(&self) -> &CertificateSummary {
        &self.read.summary
    }

    /// Its PEM section.
    pub fn pem(&self) -> &str {
        &self.pem
    }

    /// Its DER encoding.
    pub fn der(&self) -> &[u8] {
        &self.read.der
    }

    /// Whether it is a server certificate without an Atoll identity.
    pub fn is_gateway(&self) -> bool {
        self.summary().kind == super::CertificateKind::Foreign && !self.hosts().is_empty()
    }

    /// The DNS names and IP addresses that it is valid for.
    pub fn hosts(&self) -> Vec<String> {
        hosts_of(self.der())
    }

    /// Whether its key or signature is Ed25519, which browsers and Java 11 reject.
    pub fn uses_ed25519(&self) -> bool {
        let parsed: X509Certificate<'_> = self.parsed();
        parsed.signature_algorithm.algorithm == OID_SIG_ED25519
            || parsed.public_key().algorithm.algorithm == OID_SIG_ED25519
    }

    /// Whether it has a valid signature of `ca`. Dates are not checked.
    pub fn is_signed_by(&self, ca: &Self) -> bool {
        self.parsed().verify_signature(Some(ca.parsed().public_key())).is_ok()
    }

    pub(super) fn common_name(&self) -> Option<String> {
        Some(self.parsed().subject().iter_common_name().next()?.as_str().ok()?.to_owned())
    }

    fn parsed(&self) -> X509Certificate<'_> {
        parse_x509_certificate(self.der()).expect("it was parsed when it was read").1
    }
}

/// The DNS names and IP addresses in a DER certificate.
pub(crate) fn hosts_of(der: &[u8]) -> Vec<String> {
    let Ok((_, parsed)) = parse_x509_certificate(der) else { return Vec::new() };
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return Vec::new() };
    names.value.general_names.iter().filter_map(host).collect()
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => <[u8; 4]>::try_from(bytes)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
            .ok()
            .map(|address| address.to_string()),
        _ => None,
    }
}
