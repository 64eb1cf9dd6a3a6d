//! The TLS credentials of this process: trusted CA roots, certificate chain and private key.
//!
//! They are loaded at startup and on reload. Problems with the files are reported here, with the path and a fix, instead of
//! surfacing later as a TLS alert on a peer.
//!
//! 1. Read the CA file: one or more roots (two during a rotation).
//! 2. Read the certificate file: leaf first, then intermediates; take the identity from the leaf.
//! 3. Refuse a certificate that is expired or not yet valid at `now`.
//! 4. Read the list of revoked certificates beside the CA file, if there is one ([`REVOKED_FILE`]), and the roots that may
//!    certify nodes only ([`NODE_CA_FILE`]).
//! 5. Read the key file, refusing it if other users have access ([`is_private`]), and check that the key matches the leaf.
//!
//! Invariants
//! - Permissions are checked on the open key file, not by path, so the file cannot be swapped between the check and the read.
//! - Key bytes are neither logged nor printed; `Debug` shows the identity and the expiry only.
//! - No file is read beyond [`PEM_BYTES_MAX`].
//!
//! [`Credentials::from_pem`] and [`Credentials::from_der`] take their input from memory and check the same, except for the mode.
//!
//! Whether our own leaf chains to the CA file is not checked: during a rotation of roots it need not.

mod error;
mod stamp;

use std::fmt;
use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use atoll_protocol::identity::Identity;
use atoll_protocol::time::WallTime;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::CertifiedKey;

use crate::certified::{self, CertifiedError, wall};
use crate::crypto;
use crate::revocation::{RevocationError, Revoked};

pub use error::{CredentialFile, CredentialsError};
pub use stamp::Stamp;

/// The maximum size of a PEM file, in bytes. Even a file with 100 root certificates of 2 KiB each is far smaller.
pub(crate) const PEM_BYTES_MAX: u64 = 1_024 * 1_024;

/// Permission bits that a key file must not have: any for group and others. A file owned by root may be group-readable, because
/// that is how an unprivileged service, or a pod with an `fsGroup`, is given a secret.
const FORBIDDEN: u32 = 0o077;
const FORBIDDEN_OF_ROOT: u32 = 0o037;

/// Name of the PEM file with certificate revocation lists (CRLs), in the CA file's directory.
pub const REVOKED_FILE: &str = "revoked.crl";

/// Name of the PEM file with additional roots that are trusted only for node certificates, in the CA file's directory.
pub const NODE_CA_FILE: &str = "node-ca.crt";

/// The path shown in errors for credentials that do not come from files.
const IN_MEMORY: &str = "(in memory)";

/// The paths of the CA, certificate and key files from which credentials are loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CredentialPaths {
    /// PEM file with the trusted roots.
    pub ca: PathBuf,
    /// PEM file with the certificate chain, leaf first.
    pub certificate: PathBuf,
    /// PEM file with the private key, with mode 0600, or 0640 if root owns it.
    pub key: PathBuf,
}

impl CredentialPaths {
    /// The path of the optional CRL file.
    pub fn revoked(&self) -> PathBuf {
        self.ca.with_file_name(REVOKED_FILE)
    }

    /// The path of the optional file with roots that are trusted only for nodes.
    pub fn node_ca(&self) -> PathBuf {
        self.ca.with_file_name(NODE_CA_FILE)
    }
}

/// Credentials supplied in memory instead of in files.
#[derive(Clone, PartialEq, Eq)]
pub struct CredentialParts {
    /// The trusted roots, X.509 in DER.
    pub roots: Vec<Vec<u8>>,
    /// The certificate chain, X.509 in DER, leaf first.
    pub chain: Vec<Vec<u8>>,
    /// The private key, PKCS #8 in DER.
    pub key: Vec<u8>,
}

/// The contents of the credential files, as PEM text. `Debug` shows none of them.
#[derive(Clone)]
#[non_exhaustive]
pub struct CredentialPem {
    ca: Vec<u8>,
    certificate: Vec<u8>,
    key: Vec<u8>,
    node_ca: Vec<u8>,
    revoked: Vec<u8>,
}

impl CredentialPem {
    /// Takes the trusted roots, the certificate chain (leaf first) and the private key.
    pub fn new(
        ca: impl Into<Vec<u8>>,
        certificate: impl Into<Vec<u8>>,
        key: impl Into<Vec<u8>>,
    ) -> Self {
        Self {
            ca: ca.into(),
            certificate: certificate.into(),
            key: key.into(),
            node_ca: Vec::new(),
            revoked: Vec::new(),
        }
    }

    /// Sets the contents of `node-ca.crt`: roots that are trusted only for nodes. Empty by default.
    #[must_use]
    pub fn node_ca(self, pem: impl Into<Vec<u8>>) -> Self {
        Self { node_ca: pem.into(), ..self }
    }

    /// Sets the contents of `revoked.crl`: certificate revocation lists. Empty by default.
    #[must_use]
    pub fn revoked(self, pem: impl Into<Vec<u8>>) -> Self {
        Self { revoked: pem.into(), ..self }
    }
}

/// Loaded credentials. Cheap to clone.
#[derive(Clone)]
pub struct Credentials {
    identity: Identity,
    not_after: WallTime,
    issuer_not_after: Option<WallTime>,
    roots: Arc<RootCertStore>,
    /// `roots`, plus the roots that are trusted only for nodes.
    node_roots: Arc<RootCertStore>,
    /// The certificates of all trusted root CAs. Those in `roots` come first, followed by those trusted only for nodes.
    authorities: Arc<Vec<CertificateDer<'static>>>,
    /// The revocation lists loaded with, or added to, these credentials.
    revoked: Revoked,
    certified: Arc<CertifiedKey>,
}

impl Credentials {
    /// Reads and validates the credential files. The certificate must be valid at `now`.
    ///
    /// # Errors
    /// [`CredentialsError`] names the file, what is wrong with it and the fix.
    pub fn load(paths: &CredentialPaths, now: WallTime) -> Result<Self, CredentialsError> {
        let roots = load_certificates(CredentialFile::Ca, &paths.ca)?;
        let chain = load_certificates(CredentialFile::Certificate, &paths.certificate)?;
        let leaf = check_leaf(&paths.certificate, &chain, now)?;
        let key = load_key(&paths.key)?;
        let mut credentials = Self::of((&paths.ca, roots), leaf, (&paths.key, chain, key))?;
        let path = paths.node_ca();
        if let Some(more) = if_found(load_certificates(CredentialFile::NodeCa, &path))? {
            credentials.trust_for_nodes(&path, more)?;
        }
        let path = paths.revoked();
        let revoked = load_revoked(&path)?;
        let problem = |problem| content(CredentialFile::Revoked, &path, &problem);
        credentials.with_revoked(&revoked).map_err(problem)
    }

    /// Like [`load`](Self::load), for the contents of the files.
    ///
    /// # Errors
    /// [`CredentialsError`], as if they were files called `(in memory)`.
    pub fn from_pem(pem: &CredentialPem, now: WallTime) -> Result<Self, CredentialsError> {
        let nowhere = Path::new(IN_MEMORY);
        let roots = parse_certificates(CredentialFile::Ca, nowhere, &pem.ca)?;
        let chain = parse_certificates(CredentialFile::Certificate, nowhere, &pem.certificate)?;
        let leaf = check_leaf(nowhere, &chain, now)?;
        let key = parse_key(nowhere, &pem.key)?;
        let mut credentials = Self::of((nowhere, roots), leaf, (nowhere, chain, key))?;
        if !pem.node_ca.is_empty() {
            let more = parse_certificates(CredentialFile::NodeCa, nowhere, &pem.node_ca)?;
            credentials.trust_for_nodes(nowhere, more)?;
        }
        if pem.revoked.is_empty() {
            return Ok(credentials);
        }
        Revoked::from_pem(&pem.revoked)
            .and_then(|lists| credentials.with_revoked(&lists))
            .map_err(|problem| content(CredentialFile::Revoked, nowhere, &problem))
    }

    /// Validates in-memory credentials. The certificate must be valid at `now`.
    ///
    /// # Errors
    /// [`CredentialsError`], as if they were files called `(in memory)`.
    pub fn from_der(parts: CredentialParts, now: WallTime) -> Result<Self, CredentialsError> {
        let nowhere = Path::new(IN_MEMORY);
        let (roots, chain) = (certificates(parts.roots), certificates(parts.chain));
        let leaf = check_leaf(nowhere, &chain, now)?;
        let key = PrivatePkcs8KeyDer::from(parts.key).into();
        Self::of((nowhere, roots), leaf, (nowhere, chain, key))
    }

    fn of(
        (ca, roots): (&Path, Vec<CertificateDer<'static>>),
        (identity, not_after): (Identity, WallTime),
        (path, chain, key): (&Path, Vec<CertificateDer<'static>>, PrivateKeyDer<'static>),
    ) -> Result<Self, CredentialsError> {
        let issuer_not_after = issuer_not_after(&chain, &roots);
        let certified = Arc::new(pair(path, chain, key)?);
        let (authorities, roots) =
            (Arc::new(roots.clone()), Arc::new(trust((CredentialFile::Ca, ca), roots)?));
        let (node_roots, revoked) = (Arc::clone(&roots), Revoked::default());
        Ok(Self {
            identity,
            not_after,
            issuer_not_after,
            roots,
            node_roots,
            authorities,
            revoked,
            certified,
        })
    }

    /// Trusts the roots `more`, which came from `path`, for nodes.
    fn trust_for_nodes(
        &mut self,
        path: &Path,
        more: Vec<CertificateDer<'static>>,
    ) -> Result<(), CredentialsError> {
        let own = issuer_not_after(&self.certified.cert, &more);
        self.issuer_not_after = self.issuer_not_after.max(own);
        Arc::make_mut(&mut self.authorities).extend(more.iter().cloned());
        let mut roots = RootCertStore::clone(&self.node_roots);
        roots.roots.extend(trust((CredentialFile::NodeCa, path), more)?.roots);
        self.node_roots = Arc::new(roots);
        Ok(())
    }

    /// Returns these credentials with the revocation `lists` added.
    ///
    /// # Errors
    /// [`RevocationError`] if a list has a wrong signature, or there are too many.
    pub fn with_revoked(mut self, lists: &Revoked) -> Result<Self, RevocationError> {
        lists.verify(&self.authorities)?;
        self.revoked = self.revoked.join(lists)?;
        Ok(self)
    }

    /// The revocation lists loaded with, or added to, these credentials.
    pub fn revoked(&self) -> &Revoked {
        &self.revoked
    }

    /// The identity in our certificate.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// When our certificate expires.
    pub fn not_after(&self) -> WallTime {
        self.not_after
    }

    /// When the root CA of our certificate expires; `None` if that root is not trusted.
    pub fn issuer_not_after(&self) -> Option<WallTime> {
        self.issuer_not_after
    }

    /// The name of the CA that issued our certificate chain.
    pub fn issuer(&self) -> Option<String> {
        certified::issuer_of(&self.certified.cert)
    }

    /// Our own certificate, without the rest of its chain.
    pub fn leaf(&self) -> Option<&CertificateDer<'static>> {
        self.certified.cert.first()
    }

    /// The roots of the CA file, without those that are trusted only for nodes.
    pub fn ca_certificates(&self) -> impl Iterator<Item = &CertificateDer<'static>> {
        self.authorities.iter().take(self.roots.len())
    }

    /// Whether `lists` revoke our certificate or one of its intermediate CAs.
    pub fn is_revoked_by(&self, lists: &Revoked) -> bool {
        let chain = self.certified.cert.split_first();
        chain.is_some_and(|(leaf, others)| lists.revokes_chain(leaf, others, &self.authorities))
    }

    pub(crate) fn authorities(&self) -> Arc<Vec<CertificateDer<'static>>> {
        Arc::clone(&self.authorities)
    }

    pub(crate) fn roots(&self) -> Arc<RootCertStore> {
        Arc::clone(&self.roots)
    }

    pub(crate) fn node_roots(&self) -> Arc<RootCertStore> {
        Arc::clone(&self.node_roots)
    }

    pub(crate) fn certified(&self) -> Arc<CertifiedKey> {
        Arc::clone(&self.certified)
    }
}

fn certificates(ders: Vec<Vec<u8>>) -> Vec<CertificateDer<'static>> {
    ders.into_iter().map(CertificateDer::from).collect()
}

/// The expiry time of the root that issued `chain`.
fn issuer_not_after(
    chain: &[CertificateDer<'static>],
    roots: &[CertificateDer<'static>],
) -> Option<WallTime> {
    let last = certified::parse(chain.last()?).ok()?;
    let roots = roots.iter().filter_map(|root| certified::parse(root).ok());
    let issuers = roots.filter(|root| root.subject().as_raw() == last.issuer().as_raw());
    issuers.map(|root| wall(root.validity().not_after)).max()
}

fn trust(
    (file, path): (CredentialFile, &Path),
    certificates: Vec<CertificateDer<'static>>,
) -> Result<RootCertStore, CredentialsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        let problem = |problem: rustls::Error| content(file, path, &problem);
        roots.add(certificate).map_err(problem)?;
    }
    Ok(roots)
}

fn check_leaf(
    path: &Path,
    chain: &[CertificateDer<'static>],
    now: WallTime,
) -> Result<(Identity, WallTime), CredentialsError> {
    let path = || path.to_path_buf();
    let named = |source| CredentialsError::Identity { path: path(), source };
    let leaf = chain.first().ok_or_else(|| named(CertifiedError::Missing))?;
    let parsed = certified::parse(leaf).map_err(named)?;
    let identity = certified::identity_in(&parsed).map_err(named)?;
    let validity = parsed.validity();
    let (not_before, not_after) = (wall(validity.not_before), wall(validity.not_after));
    if now > not_after {
        let identity = Box::new(identity);
        let not_after = validity.not_after.to_string();
        return Err(CredentialsError::Expired { path: path(), identity, not_after });
    }
    if now < not_before {
        let identity = Box::new(identity);
        let not_before = validity.not_before.to_string();
        return Err(CredentialsError::NotYetValid { path: path(), identity, not_before });
    }
    Ok((identity, not_after))
}

/// Whether only its owner can access a key file. A file owned by root may also be group-readable.
pub fn is_private(key: &Metadata) -> bool {
    let forbidden = if key.uid() == 0 { FORBIDDEN_OF_ROOT } else { FORBIDDEN };
    key.mode() & forbidden == 0
}

fn load_key(path: &Path) -> Result<PrivateKeyDer<'static>, CredentialsError> {
    let file = open(CredentialFile::Key, path)?;
    let metadata = file.metadata().map_err(|source| read(CredentialFile::Key, path, source))?;
    if !is_private(&metadata) {
        let mode = metadata.mode() & 0o7777;
        return Err(CredentialsError::KeyMode { path: path.to_path_buf(), mode });
    }
    parse_key(path, &read_bounded(CredentialFile::Key, path, file)?)
}

fn parse_key(path: &Path, pem: &[u8]) -> Result<PrivateKeyDer<'static>, CredentialsError> {
    PrivateKeyDer::from_pem_slice(pem)
        .map_err(|problem| content(CredentialFile::Key, path, &crate::pem::describe(&problem)))
}

fn pair(
    path: &Path,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, CredentialsError> {
    CertifiedKey::from_der(chain, key, &crypto::provider())
        .map_err(|problem| content(CredentialFile::Key, path, &problem))
}

fn load_certificates(
    what: CredentialFile,
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, CredentialsError> {
    parse_certificates(what, path, &read_bounded(what, path, open(what, path)?)?)
}

fn parse_certificates(
    what: CredentialFile,
    path: &Path,
    pem: &[u8],
) -> Result<Vec<CertificateDer<'static>>, CredentialsError> {
    let sections = CertificateDer::pem_slice_iter(pem);
    let certificates: Vec<_> = sections
        .collect::<Result<_, _>>()
        .map_err(|problem| content(what, path, &crate::pem::describe(&problem)))?;
    if certificates.is_empty() {
        return Err(content(what, path, &"it holds no PEM section `CERTIFICATE`"));
    }
    Ok(certificates)
}

/// Loads the revocation lists at `path`. A missing file yields an empty set.
fn load_revoked(path: &Path) -> Result<Revoked, CredentialsError> {
    let Some(file) = if_found(open(CredentialFile::Revoked, path))? else {
        return Ok(Revoked::default());
    };
    let pem = read_bounded(CredentialFile::Revoked, path, file)?;
    Revoked::from_pem(&pem).map_err(|problem| content(CredentialFile::Revoked, path, &problem))
}

/// Maps a "file not found" error to `None`.
fn if_found<T>(read: Result<T, CredentialsError>) -> Result<Option<T>, CredentialsError> {
    match read {
        Err(CredentialsError::Read { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
            Ok(None)
        }
        read => read.map(Some),
    }
}

fn open(file: CredentialFile, path: &Path) -> Result<File, CredentialsError> {
    File::open(path).map_err(|source| read(file, path, source))
}

fn read_bounded(
    what: CredentialFile,
    path: &Path,
    file: File,
) -> Result<Vec<u8>, CredentialsError> {
    let mut pem = Vec::new();
    file.take(PEM_BYTES_MAX + 1)
        .read_to_end(&mut pem)
        .map_err(|source| read(what, path, source))?;
    if pem.len() as u64 > PEM_BYTES_MAX {
        return Err(content(what, path, &format!("it is larger than {PEM_BYTES_MAX} bytes")));
    }
    Ok(pem)
}

fn read(file: CredentialFile, path: &Path, source: io::Error) -> CredentialsError {
    CredentialsError::Read { file, path: path.to_path_buf(), source }
}

fn content(file: CredentialFile, path: &Path, problem: &dyn fmt::Display) -> CredentialsError {
    CredentialsError::Content { file, path: path.to_path_buf(), problem: problem.to_string() }
}

impl fmt::Debug for CredentialParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CredentialParts").finish_non_exhaustive()
    }
}

impl fmt::Debug for CredentialPem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CredentialPem").finish_non_exhaustive()
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("identity", &self.identity)
            .field("not_after", &self.not_after)
            .finish_non_exhaustive()
    }
}
