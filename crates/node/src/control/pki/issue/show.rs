//! Parses a certificate into a summary for display and for scripts.
//!
//! Accepts any PEM file whose first certificate can be parsed. One that Atoll did not issue has no identity and is marked as
//! foreign. Signatures and dates are not verified; the TLS handshake does that.
//!
//! Invariants
//! - No file is read beyond [`PEM_BYTES_MAX`].
//! - No file makes it panic.
//!
//! The fingerprint is SHA-256 over the DER form, as `openssl x509 -fingerprint -sha256` prints it, without colons.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::time::WallTime;
use atoll_quic::{REVOKED_FILE, Revoked, fingerprint, identity_of};
use serde::{Serialize, Serializer};
use x509_parser::certificate::X509Certificate;
use x509_parser::pem::parse_x509_pem;
use x509_parser::time::ASN1Time;

use super::{CertError, rfc3339};

/// The maximum size of a PEM file, in bytes.
const PEM_BYTES_MAX: u64 = 1_024 * 1_024;

/// The main fields of a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CertificateSummary {
    /// The identity in it; `None` for a CA and for certificates that are not Atoll's. Serialized as its URI.
    #[serde(serialize_with = "as_uri")]
    pub identity: Option<Identity>,
    /// The certificate's role.
    pub kind: CertificateKind,
    /// The subject name.
    pub subject: String,
    /// The name of the CA that signed it.
    pub issuer: String,
    /// The first moment at which it is valid. Serialized as RFC 3339.
    #[serde(serialize_with = "as_rfc3339")]
    pub not_before: WallTime,
    /// The last moment at which it is valid. Serialized as RFC 3339.
    #[serde(serialize_with = "as_rfc3339")]
    pub not_after: WallTime,
    /// The serial number, in hexadecimal.
    pub serial: String,
    /// The revocation time, according to the lists in the same directory. Serialized as RFC 3339.
    #[serde(serialize_with = "as_rfc3339_if_any")]
    pub revoked: Option<WallTime>,
    /// SHA-256 of its DER form, hexadecimal.
    pub fingerprint: String,
}

/// The role of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum CertificateKind {
    /// A certificate authority.
    Ca,
    /// A node certificate.
    Node,
    /// An application's client certificate.
    Client,
    /// An operator's admin certificate.
    Admin,
    /// A certificate without an Atoll identity.
    Foreign,
}

/// A parsed certificate, with the fields needed for issuing and revoking.
#[derive(Clone, Debug)]
pub(super) struct ReadCertificate {
    pub(super) summary: CertificateSummary,
    pub(super) der: Vec<u8>,
    /// The first organization of the subject: a CA's cluster.
    pub(super) organization: String,
    pub(super) public_key: Vec<u8>,
    /// The serial number, as big-endian bytes.
    pub(super) serial: Vec<u8>,
}

/// Reads the first certificate in the PEM file at `path`.
///
/// # Errors
/// [`CertError::Io`] and [`CertError::Content`].
pub fn show(path: &Path) -> Result<CertificateSummary, CertError> {
    read_certificate(path).map(|read| read.summary)
}

pub(super) fn read_certificate(path: &Path) -> Result<ReadCertificate, CertError> {
    parse_certificate(path, &read_pem(path)?)
}

pub(super) fn read_pem(path: &Path) -> Result<Vec<u8>, CertError> {
    let mut bytes: Vec<u8> = Vec::new();
    File::open(path)
        .and_then(|file| file.take(PEM_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(|source| CertError::Io { verb: "read", path: path.to_path_buf(), source })?;
    Ok(bytes)
}

/// Parses the first PEM section of `bytes`, which were read from `path`.
pub(super) fn parse_certificate(path: &Path, bytes: &[u8]) -> Result<ReadCertificate, CertError> {
    let content = |problem: &dyn fmt::Display| CertError::Content {
        path: path.to_path_buf(),
        problem: problem.to_string(),
    };
    let (_, pem) = parse_x509_pem(bytes).map_err(|problem| content(&problem))?;
    if pem.label != "CERTIFICATE" {
        return Err(content(&format!("it holds a `{}`, not a certificate", pem.label)));
    }
    let parsed = pem.parse_x509().map_err(|problem| content(&problem))?;
    let mut summary = summarize(&parsed, &pem.contents);
    // Ignore unreadable revocation lists here. They are reported when credentials are loaded.
    let lists = revoked_beside(path).unwrap_or_default();
    summary.revoked = lists.since(&pem.contents);
    let organization = parsed.subject().iter_organization().next();
    let organization = organization.and_then(|name| name.as_str().ok()).unwrap_or("").to_owned();
    let public_key = parsed.public_key().subject_public_key.data.to_vec();
    let (serial, der) = (parsed.serial.to_bytes_be(), pem.contents.clone());
    Ok(ReadCertificate { summary, organization, public_key, serial, der })
}

fn summarize(parsed: &X509Certificate<'_>, der: &[u8]) -> CertificateSummary {
    let identity = identity_of(der).ok();
    let kind = match &identity {
        _ if parsed.is_ca() => CertificateKind::Ca,
        Some(Identity { role: Role::Node { .. }, .. }) => CertificateKind::Node,
        Some(Identity { role: Role::Client { .. }, .. }) => CertificateKind::Client,
        Some(Identity { role: Role::Admin { .. }, .. }) => CertificateKind::Admin,
        None => CertificateKind::Foreign,
    };
    CertificateSummary {
        identity,
        kind,
        subject: parsed.subject().to_string(),
        issuer: parsed.issuer().to_string(),
        not_before: wall(parsed.validity().not_before),
        not_after: wall(parsed.validity().not_after),
        serial: hex::encode(parsed.serial.to_bytes_be()),
        revoked: None,
        fingerprint: hex::encode(fingerprint(der)),
    }
}

/// A certificate's time as wall time; times before 1970 become the epoch.
fn wall(time: ASN1Time) -> WallTime {
    let seconds = u64::try_from(time.timestamp()).unwrap_or(0);
    WallTime::from_micros(seconds.saturating_mul(1_000_000))
}

/// The lists of revoked certificates in the folder of `path`; none if there is no such file.
pub(super) fn revoked_beside(path: &Path) -> Result<Revoked, CertError> {
    let path = path.with_file_name(REVOKED_FILE);
    let failed = |source| CertError::Io { verb: "read", path: path.clone(), source };
    let mut pem = Vec::new();
    match File::open(&path) {
        Ok(file) => file.take(PEM_BYTES_MAX).read_to_end(&mut pem).map_err(failed)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Revoked::default()),
        Err(error) => return Err(failed(error)),
    };
    Revoked::from_pem(&pem)
        .map_err(|problem| CertError::Content { path: path.clone(), problem: problem.to_string() })
}

fn as_rfc3339_if_any<S: Serializer>(time: &Option<WallTime>, to: S) -> Result<S::Ok, S::Error> {
    match time {
        Some(time) => as_rfc3339(time, to),
        None => to.serialize_none(),
    }
}

fn as_uri<S: Serializer>(identity: &Option<Identity>, to: S) -> Result<S::Ok, S::Error> {
    match identity {
        Some(identity) => to.collect_str(identity),
        None => to.serialize_none(),
    }
}

fn as_rfc3339<S: Serializer>(time: &WallTime, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&rfc3339(*time))
}

impl CertificateSummary {
    /// The expiry as RFC 3339 in UTC.
    pub fn not_after_text(&self) -> String {
        rfc3339(self.not_after)
    }

    /// The start of validity as RFC 3339 in UTC.
    pub fn not_before_text(&self) -> String {
        rfc3339(self.not_before)
    }
}

impl fmt::Display for CertificateKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Ca => "ca",
            Self::Node => "node",
            Self::Client => "client",
            Self::Admin => "admin",
            Self::Foreign => "foreign",
        })
    }
}
