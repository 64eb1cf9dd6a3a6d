//! Handshake code shared by dialers and listeners: reads the peer's identity, and explains failures.
//!
//! QUIC reports a failed handshake as an error code and a message from the TLS library. For operators, this module prefixes that
//! message with which side refused and why:
//!
//! | seen here | means |
//! |---|---|
//! | crypto error raised here | we refused the peer's certificate |
//! | crypto error sent by the peer | the peer refused ours |
//! | application close | the peer's `accept.rs` or `connect.rs` refused the identity |
//! | anything else | the path or the process, not the certificates |
//!
//! Source: RFC 9001 §4.8 (TLS alerts as QUIC errors 0x100 + alert); RFC 8446 §6.2 (alerts).

use quinn::crypto::rustls::HandshakeData;
use quinn::{ConnectionError, TransportErrorCode};

use crate::alpn::Alpn;
use crate::certified::{self, Certified, CertifiedError};
use crate::close::{CloseCode, CloseReason, ClosedBy};

/// The QUIC error codes that carry a TLS alert.
const CRYPTO_ERRORS: std::ops::Range<u64> = 0x100..0x200;

/// A handshake failure, classified by what the caller can do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// A certificate or role was rejected. Retrying does not help.
    Auth(String),
    /// The peer did not respond.
    Silence,
    /// The peer or QUIC ended it for another reason.
    Closed(CloseReason),
}

/// The protocol that TLS negotiated.
pub(crate) fn negotiated(quinn: &quinn::Connection) -> Option<Alpn> {
    let data = quinn.handshake_data()?.downcast::<HandshakeData>().ok()?;
    Alpn::from_bytes(&data.protocol?)
}

/// Reads the identity and expiry time from the peer's leaf certificate.
pub(crate) fn certified(quinn: &quinn::Connection) -> Result<Certified, CertifiedError> {
    certified::read(certified::chain(quinn).first().ok_or(CertifiedError::Missing)?)
}

/// Classifies a handshake error and adds a readable message.
pub(crate) fn explain(error: &ConnectionError) -> Failure {
    let reason = CloseReason::of(error, None);
    match error {
        ConnectionError::TimedOut => Failure::Silence,
        ConnectionError::TransportError(problem) => match alert(problem.code) {
            Some(alert) => Failure::Auth(format!(
                "this side refused the peer: {} ({})",
                meaning(alert),
                problem.reason
            )),
            None => Failure::Closed(reason),
        },
        ConnectionError::ConnectionClosed(close) => match alert(close.error_code) {
            Some(alert) => Failure::Auth(format!(
                "the peer refused this side: {} ({})",
                meaning(alert),
                String::from_utf8_lossy(&close.reason)
            )),
            None => Failure::Closed(reason),
        },
        ConnectionError::ApplicationClosed(_)
        | ConnectionError::VersionMismatch
        | ConnectionError::Reset
        | ConnectionError::LocallyClosed
        | ConnectionError::CidsExhausted => refused(reason),
    }
}

/// Distinguishes an authentication failure from other close reasons.
pub(crate) fn refused(reason: CloseReason) -> Failure {
    match (reason.by, reason.code) {
        (
            ClosedBy::Peer,
            Some(
                CloseCode::WrongRole
                | CloseCode::WrongCluster
                | CloseCode::Identity
                | CloseCode::Credentials,
            ),
        ) => Failure::Auth(format!("the peer refused this side: {}", reason.reason)),
        (ClosedBy::Timeout, _) => Failure::Silence,
        (ClosedBy::Peer | ClosedBy::Local, _) => Failure::Closed(reason),
    }
}

/// The TLS alert in a QUIC error code.
fn alert(code: TransportErrorCode) -> Option<u64> {
    let code = u64::from(code);
    CRYPTO_ERRORS.contains(&code).then(|| code - CRYPTO_ERRORS.start)
}

/// A readable description of a TLS alert.
fn meaning(alert: u64) -> &'static str {
    match alert {
        42 => "the certificate is not acceptable",
        43 => "the certificate is not meant for this use",
        44 => "the certificate is revoked",
        45 => "the certificate has expired",
        46 => "the certificate is not valid here",
        48 => "the certificate is signed by a CA that is not trusted",
        // The issuer has the name of a trusted CA but a different key, as happens after a cluster's CA is recreated.
        51 => "the certificate is not signed by the CA of that name that is trusted",
        116 => "no certificate was presented",
        120 => "the protocol is not spoken on this port",
        _ => "the TLS handshake failed",
    }
}
