//! Errors from loading credential files. The messages suggest a fix.

use std::path::PathBuf;
use std::{fmt, io};

use atoll_protocol::identity::Identity;

use crate::certified::CertifiedError;

/// Which file an error is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialFile {
    /// The trusted roots.
    Ca,
    /// This process's certificate.
    Certificate,
    /// This process's private key.
    Key,
    /// The lists of revoked certificates.
    Revoked,
    /// The roots that are trusted for nodes only.
    NodeCa,
}

/// Why credentials cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    /// The file cannot be opened or read.
    #[error("cannot read the {file} file {}: {source}", path.display())]
    Read {
        /// The kind of file.
        file: CredentialFile,
        /// The file's path.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The file has no usable PEM section.
    #[error("the {file} file {} is not usable: {problem}", path.display())]
    Content {
        /// The kind of file.
        file: CredentialFile,
        /// The file's path.
        path: PathBuf,
        /// A description of the problem.
        problem: String,
    },
    /// Other users have access to the key file.
    #[error(
        "the key file {} has mode {mode:04o}, so others can open it; run `chmod 600 {}`",
        path.display(), atoll_protocol::shell::shell_word(path)
    )]
    KeyMode {
        /// The file's path.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The certificate has no identity.
    #[error("the certificate file {}: {source}", path.display())]
    Identity {
        /// The file's path.
        path: PathBuf,
        /// What is wrong with the leaf.
        source: CertifiedError,
    },
    /// The certificate has expired.
    #[error(
        "the certificate {} of {identity} expired on {not_after}; issue a new one with `atoll cert`",
        path.display()
    )]
    Expired {
        /// The file's path.
        path: PathBuf,
        /// The identity in the certificate.
        identity: Box<Identity>,
        /// The expiry time, formatted for display.
        not_after: String,
    },
    /// The certificate is not valid yet.
    #[error(
        "the certificate {} of {identity} is valid from {not_before} on; check this machine's clock",
        path.display()
    )]
    NotYetValid {
        /// The file's path.
        path: PathBuf,
        /// The identity in the certificate.
        identity: Box<Identity>,
        /// The start of the validity period, formatted for display.
        not_before: String,
    },
}

impl fmt::Display for CredentialFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ca => "CA",
            Self::Certificate => "certificate",
            Self::Key => "key",
            Self::Revoked => "revocation",
            Self::NodeCa => "node CA",
        })
    }
}
