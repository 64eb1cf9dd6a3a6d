//! Reads the identity in a certificate.
//!
//! Used for our own certificate when it is loaded and for a peer's after TLS has verified its chain; this module
//! verifies no signature. It reads the subject alternative names and the extended key usage:
//!
//! 1. Exactly one URI of scheme `atoll` names the identity; URIs of other schemes are ignored.
//! 2. The key usage fits the role: a node is a TLS server and a TLS client, all others only clients.
//!
//! Invariants
//! - A certificate with more than one identity is refused.
//! - Only a node's certificate may be usable as a TLS server (promise P10).
//!
//! Source: RFC 5280 §4.2.1.6 (subject alternative name) and §4.2.1.12 (extended key usage).

use atoll_protocol::identity::{Identity, IdentityError};
use atoll_protocol::time::WallTime;
use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer;
use x509_parser::time::ASN1Time;

/// Why a certificate has no usable identity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertifiedError {
    /// The bytes are not an X.509 certificate that can be read.
    #[error("the certificate cannot be read: {problem}")]
    Unreadable {
        /// The parser's error message.
        problem: String,
    },
    /// No URI of scheme `atoll` among the subject alternative names.
    #[error(
        "the certificate names no Atoll identity (no atoll:// URI); issue it with `atoll cert`"
    )]
    Missing,
    /// The certificate has more than one `atoll` URI.
    #[error("the certificate names {count} Atoll identities; exactly one is allowed")]
    Several {
        /// The number of identities.
        count: usize,
    },
    /// The URI does not parse.
    #[error("the certificate's identity is malformed: {0}")]
    Malformed(#[from] IdentityError),
    /// The extended key usage does not fit the role.
    #[error("the certificate of {identity} must be usable {needed}; issue it with `atoll cert`")]
    KeyUsage {
        /// The identity in the certificate.
        identity: Box<Identity>,
        /// The key usage that the role requires.
        needed: &'static str,
    },
}

/// Returns the identity in a DER certificate, without verifying its signature or validity period.
///
/// # Errors
/// [`CertifiedError`] when it has no identity, or more than one, or its key usage does not fit the role.
pub fn identity_of(certificate: &[u8]) -> Result<Identity, CertifiedError> {
    identity_in(&parse(certificate)?)
}

/// The name of the CA that issued the last certificate of `chain`; `None` if the chain is empty or malformed.
pub fn issuer_of(chain: &[impl AsRef<[u8]>]) -> Option<String> {
    Some(parse(chain.last()?.as_ref()).ok()?.issuer().to_string())
}

/// The identity and expiry time from a peer's certificate.
pub(crate) struct Certified {
    pub(crate) identity: Identity,
    pub(crate) not_after: WallTime,
}

/// The peer's verified certificate chain, leaf first.
pub(crate) fn chain(quinn: &quinn::Connection) -> Vec<CertificateDer<'static>> {
    let chain = quinn.peer_identity();
    let chain = chain.and_then(|any| any.downcast::<Vec<CertificateDer<'static>>>().ok());
    chain.map(|chain| *chain).unwrap_or_default()
}

/// Like [`identity_of`], but also returns the expiry time.
pub(crate) fn read(certificate: &[u8]) -> Result<Certified, CertifiedError> {
    let parsed = parse(certificate)?;
    let not_after = wall(parsed.validity().not_after);
    Ok(Certified { identity: identity_in(&parsed)?, not_after })
}

/// A certificate's time as wall time; times before 1970 become the epoch.
pub(crate) fn wall(time: ASN1Time) -> WallTime {
    let seconds = u64::try_from(time.timestamp()).unwrap_or(0);
    WallTime::from_micros(seconds.saturating_mul(1_000_000))
}

/// Parses the certificate without verifying anything.
pub(crate) fn parse(certificate: &[u8]) -> Result<X509Certificate<'_>, CertifiedError> {
    match X509Certificate::from_der(certificate) {
        Ok((_, parsed)) => Ok(parsed),
        Err(problem) => Err(CertifiedError::Unreadable { problem: problem.to_string() }),
    }
}

/// The identity in a parsed certificate.
pub(crate) fn identity_in(parsed: &X509Certificate<'_>) -> Result<Identity, CertifiedError> {
    let unreadable = |problem: x509_parser::error::X509Error| CertifiedError::Unreadable {
        problem: problem.to_string(),
    };
    let names = parsed.subject_alternative_name().map_err(unreadable)?;
    let general_names = names.map(|extension| extension.value.general_names.as_slice());
    let uris: Vec<&str> = general_names.unwrap_or_default().iter().filter_map(atoll_uri).collect();
    let identity: Identity = match uris.as_slice() {
        [uri] => uri.parse()?,
        [] => return Err(CertifiedError::Missing),
        several => {
            return Err(CertifiedError::Several { count: several.len() });
        }
    };
    let usage = parsed.extended_key_usage().map_err(unreadable)?;
    let (server, client) =
        usage.map_or((false, false), |usage| (usage.value.server_auth, usage.value.client_auth));
    let needed = match (identity.is_node(), server, client) {
        (true, true, true) | (false, false, true) => return Ok(identity),
        (true, _, _) => "as TLS server and as TLS client",
        (false, _, _) => "as TLS client and not as TLS server",
    };
    Err(CertifiedError::KeyUsage { identity: Box::new(identity), needed })
}

fn atoll_uri<'a>(name: &GeneralName<'a>) -> Option<&'a str> {
    match name {
        GeneralName::URI(uri) if uri.starts_with("atoll:") => Some(uri),
        _ => None,
    }
}
