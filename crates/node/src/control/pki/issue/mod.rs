//! Creates a cluster's CA, and issues certificates to nodes, clients and admins.
//!
//! Used by `atoll cert` and `atoll dev`. This module only handles files; `crates/quic` loads and verifies them.
//!
//! 1. `create_ca` makes a key and a self-signed certificate for one cluster (`sign.rs`).
//! 2. `issue` makes a key and a certificate for one [`Identity`], signed by that CA (`sign.rs`).
//! 3. `issue_missing` creates all certificates that a cluster lacks (`missing.rs`).
//! 4. `revoke` signs a certificate revocation list (`revoke.rs`).
//! 5. `show` reads any certificate back (`show.rs`).
//!
//! ```text
//! file       mode  holds                                   extensions
//! ca.crt     0644  CN = Atoll CA CLUSTER xxxxxxxx, O = …   CA, path length 0; keyCertSign, cRLSign
//! ca.key     0600  ECDSA P-256, PKCS #8
//! NAME.crt   0644  node NAME                               URI atoll://…, DNS atoll-node; serverAuth, clientAuth
//!                  client or admin NAME                    URI atoll://…; clientAuth
//!                  gateway NAME                            DNS names and IP addresses; serverAuth
//! NAME.key   0600  ECDSA P-256, PKCS #8
//! gateway-ca.crt, gateway-ca.key: an optional second CA, which signs gateway certificates instead
//! revoked.crl 0644 signed lists of revoked certificates
//! ```
//!
//! Invariants
//! - No file but `revoked.crl` is ever overwritten, and a key is never readable for other users, not even for a moment.
//! - A CA issues for its own cluster only, and nothing that outlives it.
//! - No clock is read: a [`Validity`] is an argument.
//!
//! New keys are ECDSA P-256, which browsers and Java 11 accept. Existing Ed25519 CAs keep signing.
//! The eight hex digits in the CA's name come
//! from its key, so that two CAs of one cluster (a rotation, a CA that was made anew) can be told apart.
//!
//! Source: RFC 5280 §4.2 (extensions), RFC 5480 (elliptic curve keys in X.509).

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use atoll_protocol::identity::Identity;
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use atoll_protocol::units::{Precision, format_timestamp};

mod missing;
mod revoke;
mod sign;
mod bundle;
mod show;

#[cfg(test)]
mod tests;

pub use bundle::PemCertificate;
pub(crate) use bundle::hosts_of;
pub use missing::{Present, issue_missing};
pub use revoke::{Revocation, read_revoked, revoke, write_revoked};
pub use show::{CertificateKind, CertificateSummary, show};
pub use sign::{
    PemPair, cluster_of, create_ca, create_gateway_ca, issue, issue_for_gateway, reissue,
    reissue_for_gateway,
};

/// The default lifetime of a CA. It is rotated manually, with both roots trusted for a while.
pub const CA_DAYS: u32 = 10 * 365;

/// The default lifetime of a leaf certificate. `atoll status` warns well before it expires.
pub const LEAF_DAYS: u32 = 365;

/// How far before `now` a certificate becomes valid: clocks of other machines may be behind.
const SKEW_MICROS: u64 = 60 * 60 * 1_000_000;

/// Length of a day.
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The validity period of a certificate. Certificates store whole seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The start (inclusive).
    pub not_before: WallTime,
    /// The expiry (inclusive).
    pub not_after: WallTime,
}

/// The two files of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssuedPaths {
    /// The certificate, PEM.
    pub certificate: PathBuf,
    /// Its private key, PEM, mode 0600.
    pub key: PathBuf,
}

/// An error in creating or reading a certificate. No partial files are left behind.
#[derive(Debug, thiserror::Error)]
pub enum CertError {
    /// A file of that name exists.
    #[error("{} exists and is not overwritten; remove it or choose another directory. `atoll cert renew` renews a certificate", path.display())]
    Exists {
        /// The file.
        path: PathBuf,
    },
    /// Two certificates would share a file name.
    #[error(
        "{} is for {holder}, and cannot be for {identity}; choose another name, or remove that certificate and its key",
        path.display()
    )]
    Taken {
        /// The file.
        path: PathBuf,
        /// The holder that already uses the file.
        holder: String,
        /// The identity that the certificate was requested for.
        identity: Box<Identity>,
    },
    /// A file system operation failed.
    #[error("cannot {verb} {}: {source}", path.display())]
    Io {
        /// The operation: `read`, `write` or `create`.
        verb: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// There is no CA in the directory.
    #[error(
        "there is no CA in {}: {} is missing; point to the directory with the cluster's ca.crt and ca.key. Only a new cluster \
         needs `atoll cert ca`",
        dir.display(), path.display()
    )]
    NoCa {
        /// The directory.
        dir: PathBuf,
        /// The file that is missing.
        path: PathBuf,
    },
    /// The CA's key is accessible to other users.
    #[error(
        "{} has mode {mode:04o}, so others can open the CA's key; run `chmod 600 {}`",
        path.display(), atoll_protocol::shell::shell_word(path)
    )]
    KeyMode {
        /// The key file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// A file has invalid content.
    #[error("{} is not usable: {problem}", path.display())]
    Content {
        /// The file.
        path: PathBuf,
        /// A description of the problem.
        problem: String,
    },
    /// The CA belongs to another cluster.
    #[error(
        "the CA {} is of cluster `{ca}` and does not issue for cluster `{}`; use that cluster's CA",
        path.display(), identity.cluster
    )]
    OtherCluster {
        /// The CA's certificate.
        path: PathBuf,
        /// The CA's cluster.
        ca: String,
        /// The identity that the certificate was requested for.
        identity: Box<Identity>,
    },
    /// The certificate would be valid longer than its CA.
    #[error(
        "the certificate would end on {leaf}, after its CA {} ({ca}); \
         ask for fewer days, or replace the CA with `atoll cert rotate-ca`",
        path.display()
    )]
    OutlivesCa {
        /// The CA's certificate.
        path: PathBuf,
        /// The CA's expiry, formatted for display.
        ca: String,
        /// The requested expiry, formatted for display.
        leaf: String,
    },
    /// The validity period is empty.
    #[error("a certificate cannot end ({not_after}) before it begins ({not_before})")]
    EmptyValidity {
        /// The start, formatted for display.
        not_before: String,
        /// The expiry, formatted for display.
        not_after: String,
    },
    /// Another CA has issued the certificate.
    #[error(
        "{} was issued by `{issuer}`, and only that CA can revoke it; the one in {} is `{ca}`",
        path.display(), dir.display()
    )]
    OtherIssuer {
        /// The certificate.
        path: PathBuf,
        /// The certificate's issuer.
        issuer: String,
        /// The directory of the CA.
        dir: PathBuf,
        /// The name of the CA.
        ca: String,
    },
    /// The cryptographic library failed.
    #[error("cannot make the certificate: {problem}")]
    Crypto {
        /// The library's error message.
        problem: String,
    },
}

impl Validity {
    /// Valid for `days` from `now` on, and for an hour before.
    pub fn days(now: WallTime, days: u32) -> Self {
        let not_before = WallTime::from_micros(now.as_micros().saturating_sub(SKEW_MICROS));
        Self { not_before, not_after: now.after(DAY.saturating_mul(days)) }
    }

    /// The default validity of a CA created at `now`.
    pub fn of_ca(now: WallTime) -> Self {
        Self::days(now, CA_DAYS)
    }

    /// The default validity of a leaf certificate issued at `now`.
    pub fn of_leaf(now: WallTime) -> Self {
        Self::days(now, LEAF_DAYS)
    }
}

/// The files of `name` in a directory.
fn paths_of(dir: &Path, name: &Name) -> IssuedPaths {
    // Names have no separators and do not begin with a dot, so they cannot leave the directory.
    IssuedPaths {
        certificate: dir.join(format!("{name}.crt")),
        key: dir.join(format!("{name}.key")),
    }
}

/// Makes the directory entry of `path` durable.
fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

/// A wall time as RFC 3339 in UTC, whole seconds.
pub fn rfc3339(time: WallTime) -> String {
    let since_epoch = Duration::from_micros(time.as_micros());
    match std::time::UNIX_EPOCH.checked_add(since_epoch) {
        // The formatter, like X.509, supports years up to 9999.
        Some(moment) if time.as_micros() < YEAR_10000_MICROS => {
            format_timestamp(moment, Precision::Seconds)
        }
        Some(_) | None => "after the year 9999".to_owned(),
    }
}

/// 10000-01-01T00:00:00Z in microseconds since 1970.
const YEAR_10000_MICROS: u64 = 253_402_300_800 * 1_000_000;
