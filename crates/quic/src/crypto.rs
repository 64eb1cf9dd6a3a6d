//! Selects all cryptography: aws-lc-rs and the TLS 1.3 cipher suites, with AES-128-GCM preferred.
//!
//! The provider is passed explicitly everywhere, so no process-wide default has to be installed and a second
//! provider in the dependency tree can never be picked by accident.
//!
//! Key exchange is rustls' order with `prefer-post-quantum`: X25519MLKEM768 first. AES-128-GCM comes first because
//! it is the cheapest where AES instructions exist (5.4-7 µs per exchange against 6.6 for AES-256 and 8.2 for
//! ChaCha20), and is what QUIC's Initial packets need anyway.

use std::sync::Arc;

use ::aws_lc_rs::{hkdf, hmac};
use quinn::crypto::{HandshakeTokenKey, HmacKey};
use rustls::crypto::{CryptoProvider, aws_lc_rs};

/// The provider of every TLS configuration and key in Atoll.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        cipher_suites: vec![
            aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256,
            aws_lc_rs::cipher_suite::TLS13_AES_256_GCM_SHA384,
            aws_lc_rs::cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
        ],
        ..aws_lc_rs::default_provider()
    })
}

/// The SHA-256 fingerprint of a DER certificate, which operators compare out of band.
pub fn fingerprint(certificate: &[u8]) -> [u8; 32] {
    digest(certificate)
}

/// SHA-256.
///
/// # Panics
/// Never: the cipher suite that supplies the hash function is a TLS 1.3 suite.
pub(crate) fn digest(bytes: &[u8]) -> [u8; 32] {
    let suite = aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256.tls13();
    let digest = suite.map(|suite| suite.common.hash_provider.hash(bytes));
    let bytes = digest.and_then(|digest| digest.as_ref().try_into().ok());
    bytes.expect("SHA-256 of a TLS 1.3 suite has 32 bytes")
}

/// The key for stateless reset tokens.
pub(crate) fn reset_key(secret: &[u8; 32]) -> Arc<dyn HmacKey> {
    Arc::new(hmac::Key::new(hmac::HMAC_SHA256, secret))
}

/// The key for Retry tokens.
pub(crate) fn token_key(secret: &[u8; 32]) -> Arc<dyn HandshakeTokenKey> {
    Arc::new(hkdf::Salt::new(hkdf::HKDF_SHA256, &[]).extract(secret))
}

/// 256 bits from the cryptographic random number generator.
///
/// # Panics
/// If the operating system has none.
pub fn random_secret() -> [u8; 32] {
    let mut secret = [0; 32];
    ::aws_lc_rs::rand::fill(&mut secret).expect("the system has a random number generator");
    secret
}
