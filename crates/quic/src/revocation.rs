//! Certificate revocation lists (CRLs).
//!
//! Handshakes and [`Endpoint::close_invalid`](crate::Endpoint::close_invalid) check certificates against [`Revoked`]. The node is
//! responsible for serving, storing and distributing the lists.
//!
//! 1. A list is parsed from PEM: its issuer, its CRL number and the revoked serial numbers.
//! 2. A list that names a trusted root must have its signature. Other lists may be of an intermediate CA, which only a peer's chain
//!    contains: they are kept, and verified against that chain when they name one of its certificates.
//! 3. When two sets are merged, a list is dropped if one that is at least as new contains all its entries.
//!
//! Invariants
//! - A revoked certificate stays revoked, regardless of later lists from its CA and of the order in which lists arrive.
//! - A set keeps only the newest [`LISTS_MAX`] lists per CA.
//!
//! Source: RFC 5280 §5 (certificate revocation lists).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use atoll_protocol::time::WallTime;
use parking_lot::RwLock;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use x509_parser::oid_registry::OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER;
use x509_parser::prelude::FromDer;
use x509_parser::revocation_list::CertificateRevocationList;

use crate::certified::{self, wall};
use crate::crypto;

/// Maximum lists per CA. Normally there is one; there are more only if they were issued independently of each other.
const LISTS_MAX: usize = 8;

/// Maximum size of a set of lists in PEM: enough for 20 000 certificates.
pub const REVOKED_BYTES_MAX: usize = 1_024 * 1_024;

/// Signed lists of revoked certificates. Cheap to clone.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Revoked {
    lists: Arc<Vec<RevocationList>>,
}

/// One signed list.
#[derive(Clone, PartialEq, Eq)]
pub struct RevocationList {
    /// The name of the CA, in DER.
    issuer: Vec<u8>,
    /// The authority key identifier, which distinguishes CAs with the same name.
    issuer_key: Vec<u8>,
    /// The CRL number, which increases with each list that the CA issues.
    number: u128,
    /// The revocation time of each serial number.
    serials: BTreeMap<Vec<u8>, WallTime>,
    der: Vec<u8>,
}

/// Why lists cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RevocationError {
    /// The input is not a valid CRL.
    #[error("it is not a list of revoked certificates: {problem}")]
    Unreadable {
        /// The parser's error message.
        problem: String,
    },
    /// The list is not signed by the CA that it names as its issuer.
    #[error("the list of {issuer} is not signed by it")]
    Signature {
        /// The CA's name.
        issuer: String,
    },
    /// The lists exceed the size limit.
    #[error("the lists have more than {REVOKED_BYTES_MAX} bytes")]
    TooLong,
}

/// The revocation lists in effect on an endpoint. Clones are cheap and share the lists.
#[derive(Clone, Debug)]
pub(crate) struct Revocations {
    current: Arc<RwLock<Revoked>>,
    /// The trusted root certificates. They are needed to verify the lists' signatures, because peers' chains omit the root.
    roots: Arc<Vec<CertificateDer<'static>>>,
}

impl Revoked {
    /// Reads the lists in a PEM text. Verifies no signature.
    ///
    /// # Errors
    /// [`RevocationError::Unreadable`] if the text is malformed or contains no list; `TooLong` if it exceeds the size limit.
    pub fn from_pem(pem: &[u8]) -> Result<Self, RevocationError> {
        let unreadable = |problem: &dyn fmt::Display| RevocationError::Unreadable {
            problem: problem.to_string(),
        };
        if pem.len() > REVOKED_BYTES_MAX {
            return Err(RevocationError::TooLong);
        }
        let mut lists = Vec::new();
        for der in CertificateRevocationListDer::pem_slice_iter(pem) {
            let der = der.map_err(|problem| unreadable(&crate::pem::describe(&problem)))?;
            lists.push(RevocationList::read(&der).map_err(|problem| unreadable(&problem))?);
        }
        if lists.is_empty() {
            return Err(unreadable(&"there is no PEM section `X509 CRL`"));
        }
        Ok(Self::of(lists))
    }

    /// The lists as PEM; empty if there are none.
    pub fn to_pem(&self) -> String {
        let section = |list: &RevocationList| pem::encode(&pem::Pem::new("X509 CRL", &*list.der));
        self.lists.iter().map(section).collect()
    }

    /// Merges these lists with those of `other`.
    ///
    /// # Errors
    /// [`RevocationError::TooLong`].
    pub fn join(&self, other: &Self) -> Result<Self, RevocationError> {
        let joined = Self::of(self.lists.iter().chain(&*other.lists).cloned().collect());
        if joined.to_pem().len() > REVOKED_BYTES_MAX {
            return Err(RevocationError::TooLong);
        }
        Ok(joined)
    }

    /// Whether there is no list.
    pub fn is_empty(&self) -> bool {
        self.lists.is_empty()
    }

    /// The lists.
    pub fn lists(&self) -> &[RevocationList] {
        &self.lists
    }

    /// The SHA-256 of all lists, for comparing sets.
    pub fn digest(&self) -> [u8; 32] {
        let ders: Vec<u8> = self.lists.iter().flat_map(|list| list.der.iter().copied()).collect();
        crypto::digest(&ders)
    }

    /// When a DER certificate was revoked; `None` if it is not revoked or cannot be parsed.
    pub fn since(&self, certificate: &[u8]) -> Option<WallTime> {
        if self.is_empty() {
            return None;
        }
        let parsed = certified::parse(certificate).ok()?;
        let (issuer, serial) = (parsed.issuer().as_raw(), parsed.serial.to_bytes_be());
        let lists = self.lists.iter().filter(|list| list.issuer == issuer);
        lists.filter_map(|list| list.serials.get(&serial)).min().copied()
    }

    /// Whether a certificate of a chain is on a list that its issuer has signed.
    pub(crate) fn revokes_chain(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        roots: &[CertificateDer<'_>],
    ) -> bool {
        if self.is_empty() {
            return false;
        }
        let is_genuine = |list: &RevocationList| {
            let mut cas = roots.iter().chain(others).filter_map(|ca| certified::parse(ca).ok());
            cas.any(|ca| ca.subject().as_raw() == list.issuer && list.is_signed_by(&ca))
        };
        let mut chain =
            std::iter::once(leaf).chain(others).filter_map(|der| certified::parse(der).ok());
        chain.any(|certificate| {
            let (issuer, serial) =
                (certificate.issuer().as_raw(), certificate.serial.to_bytes_be());
            self.lists.iter().any(|list| {
                list.issuer == issuer && list.serials.contains_key(&serial) && is_genuine(list)
            })
        })
    }

    /// Verifies the lists that name one of `roots`.
    ///
    /// # Errors
    /// [`RevocationError::Signature`] if a list is not signed by the root that it names.
    pub(crate) fn verify(&self, roots: &[CertificateDer<'_>]) -> Result<(), RevocationError> {
        for list in &*self.lists {
            let parsed = roots.iter().filter_map(|root| certified::parse(root).ok());
            let mut issuers =
                parsed.filter(|root| root.subject().as_raw() == list.issuer).peekable();
            let Some(issuer) = issuers.peek().map(|root| root.subject().to_string()) else {
                continue;
            };
            if !issuers.any(|root| list.is_signed_by(&root)) {
                return Err(RevocationError::Signature { issuer });
            }
        }
        Ok(())
    }

    /// Drops redundant lists, and sorts the rest into a canonical order.
    fn of(mut lists: Vec<RevocationList>) -> Self {
        let order = |list: &RevocationList| (list.issuer.clone(), list.number, list.serials.len());
        lists.sort_by(|a, b| (order(b), &b.der).cmp(&(order(a), &a.der)));
        let mut kept: Vec<RevocationList> = Vec::new();
        for list in lists {
            let mut of_issuer = kept
                .iter()
                .filter(|newer| newer.issuer == list.issuer && newer.issuer_key == list.issuer_key);
            let is_full = of_issuer.clone().count() >= LISTS_MAX;
            if !is_full && !of_issuer.any(|newer| newer.has_all_of(&list)) {
                kept.push(list);
            }
        }
        Self { lists: Arc::new(kept) }
    }
}

impl RevocationList {
    fn read(der: &[u8]) -> Result<Self, String> {
        let (_, parsed) =
            CertificateRevocationList::from_der(der).map_err(|problem| problem.to_string())?;
        let number = parsed.crl_number().map_or(Ok(0), |number| number.try_into());
        let number = number.map_err(|_| "its number has more than 128 bits".to_owned())?;
        let entries = parsed.iter_revoked_certificates();
        let serials = entries
            .map(|entry| (entry.serial().to_bytes_be(), wall(entry.revocation_date)))
            .collect();
        let issuer = parsed.issuer().as_raw().to_vec();
        let key = parsed
            .extensions()
            .iter()
            .find(|extension| extension.oid == OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER);
        let issuer_key = key.map(|extension| extension.value.to_vec()).unwrap_or_default();
        Ok(Self { issuer, issuer_key, number, serials, der: der.to_vec() })
    }

    /// The CRL number, which increases with each list that the CA issues.
    pub fn number(&self) -> u128 {
        self.number
    }

    /// The revoked serial numbers (big-endian), with their revocation times.
    pub fn serials(&self) -> &BTreeMap<Vec<u8>, WallTime> {
        &self.serials
    }

    /// Whether the list names the DER certificate `ca` as its issuer. Does not verify the signature.
    pub fn is_of(&self, ca: &[u8]) -> bool {
        certified::parse(ca).is_ok_and(|ca| ca.subject().as_raw() == self.issuer)
    }

    fn is_signed_by(&self, root: &x509_parser::certificate::X509Certificate<'_>) -> bool {
        let parsed = CertificateRevocationList::from_der(&self.der);
        parsed.is_ok_and(|(_, parsed)| parsed.verify_signature(root.public_key()).is_ok())
    }

    fn has_all_of(&self, other: &Self) -> bool {
        other.serials.keys().all(|serial| self.serials.contains_key(serial))
    }
}

impl Revocations {
    pub(crate) fn of(revoked: &Revoked) -> Self {
        Self { current: Arc::new(RwLock::new(revoked.clone())), roots: Arc::default() }
    }

    /// Returns a handle that shares these lists, but uses `roots` to verify their signatures.
    pub(crate) fn trusting(&self, roots: Arc<Vec<CertificateDer<'static>>>) -> Self {
        Self { current: Arc::clone(&self.current), roots }
    }

    /// Merges `revoked` into the current lists.
    pub(crate) fn add(&self, revoked: &Revoked) -> Result<(), RevocationError> {
        let mut current = self.current.write();
        *current = current.join(revoked)?;
        Ok(())
    }

    pub(crate) fn current(&self) -> Revoked {
        self.current.read().clone()
    }

    /// Whether any certificate of a chain is revoked.
    pub(crate) fn has_any(&self, leaf: &CertificateDer<'_>, others: &[CertificateDer<'_>]) -> bool {
        self.current().revokes_chain(leaf, others, &self.roots)
    }
}

impl fmt::Debug for Revoked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.lists.iter()).finish()
    }
}

impl fmt::Debug for RevocationList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "list {} of {} certificates", self.number, self.serials.len())
    }
}
