//! Revokes certificates: signs a list of them with the CA's key.
//!
//! 1. Each certificate must have been issued by the CA. Bare serial numbers are not checked.
//! 2. The new list includes all entries of the CA's earlier lists, and has a higher CRL number.
//! 3. The file `revoked.crl` beside the CA is replaced as a whole.
//!
//! Invariant: a new list is a superset of all known earlier lists of its CA.
//!
//! Source: RFC 5280 §5.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use atoll_protocol::collections::VecMap;
use atoll_protocol::time::WallTime;
use atoll_quic::{REVOKED_FILE, Revoked};
use rcgen::{
    CertificateRevocationListParams, Issuer, KeyIdMethod, RevokedCertParams, SerialNumber,
    date_time_ymd,
};

use super::show::{read_certificate, revoked_beside};
use super::sign::{CA_CERTIFICATE, ca_paths, crypto, open_ca, since_1970};
use super::{CertError, sync_parent};

/// The certificates to revoke.
#[derive(Clone, Debug, Default)]
pub struct Revocation {
    /// Files with certificates.
    pub certificates: Vec<PathBuf>,
    /// Serial numbers, big-endian, of certificates whose files are lost.
    pub serials: Vec<Vec<u8>>,
}

/// Reads the revocation lists in `dir`. The result is empty if the file does not exist.
///
/// # Errors
/// [`CertError::Io`] and [`CertError::Content`].
pub fn read_revoked(dir: &Path) -> Result<Revoked, CertError> {
    revoked_beside(&dir.join(CA_CERTIFICATE))
}

/// Signs a cumulative revocation list with the CA in `dir`, and returns it merged with `known`. Returns `known` unchanged if
/// there is nothing to add.
///
/// # Errors
/// [`CertError`]; nothing is written in any case.
pub fn revoke(
    dir: &Path,
    wanted: &Revocation,
    known: &Revoked,
    now: WallTime,
) -> Result<Revoked, CertError> {
    let (ca, key) = open_ca(dir, &ca_paths(dir))?;
    let mut serials: Vec<Vec<u8>> = wanted.serials.clone();
    for path in &wanted.certificates {
        let certificate = read_certificate(path)?;
        let (issuer, name) = (certificate.summary.issuer, &ca.summary.subject);
        if issuer != *name || certificate.der == ca.der {
            let (path, dir, ca) = (path.clone(), dir.to_path_buf(), name.clone());
            return Err(CertError::OtherIssuer { path, issuer, dir, ca });
        }
        serials.push(certificate.serial);
    }
    let earlier: Vec<_> = known.lists().iter().filter(|list| list.is_of(&ca.der)).collect();
    let mut all: VecMap<Vec<u8>, WallTime> = VecMap::new();
    for (serial, since) in earlier.iter().flat_map(|list| list.serials()) {
        let first = all.entry(serial.clone()).or_insert(*since);
        *first = (*first).min(*since);
    }
    let is_known = serials.iter().all(|serial| all.contains_key(serial));
    if is_known && earlier.len() == 1 {
        return Ok(known.clone());
    }
    for serial in serials {
        all.entry(serial).or_insert(now);
    }
    let number = earlier.iter().map(|list| list.number()).max().unwrap_or(0).saturating_add(1);
    let moment = |time: WallTime| date_time_ymd(1_970, 1, 1) + since_1970(time);
    let entry = |(serial, since): (Vec<u8>, WallTime)| RevokedCertParams {
        serial_number: SerialNumber::from(serial),
        revocation_time: moment(since),
        reason_code: None,
        invalidity_date: None,
    };
    let list = CertificateRevocationListParams {
        this_update: moment(now),
        // There is no update schedule: the list is valid until it is replaced.
        next_update: moment(ca.summary.not_after),
        crl_number: SerialNumber::from_slice(significant(&number.to_be_bytes())),
        issuing_distribution_point: None,
        revoked_certs: all.into_iter().map(entry).collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let issuer = Issuer::from_ca_cert_der(&ca.der.into(), key).map_err(crypto)?;
    let signed = list.signed_by(&issuer).and_then(|list| list.pem()).map_err(crypto)?;
    let joined = Revoked::from_pem(signed.as_bytes()).and_then(|signed| known.join(&signed));
    joined.map_err(|problem| CertError::Crypto { problem: problem.to_string() })
}

/// Atomically replaces the revocation file in `dir` with a synced copy of `revoked`, and returns its path.
///
/// # Errors
/// [`CertError::Io`]; the file then has either its old or its new content.
pub fn write_revoked(dir: &Path, revoked: &Revoked) -> Result<PathBuf, CertError> {
    let path = dir.join(REVOKED_FILE);
    let draft = dir.join(format!("{REVOKED_FILE}.{}", std::process::id()));
    let mut options = OpenOptions::new();
    let created = options.write(true).create(true).truncate(true).mode(0o644).open(&draft);
    let written = created.and_then(|mut file| {
        file.write_all(revoked.to_pem().as_bytes())?;
        file.sync_all()?;
        fs::rename(&draft, &path)?;
        sync_parent(&path)
    });
    written.map_err(|source| {
        // Best effort: a leftover temporary file is harmless.
        let _ = fs::remove_file(&draft);
        CertError::Io { verb: "write", path: path.clone(), source }
    })?;
    Ok(path)
}

/// A number without its leading zeros.
fn significant(bytes: &[u8]) -> &[u8] {
    let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
    bytes.get(zeros..).unwrap_or_default()
}
