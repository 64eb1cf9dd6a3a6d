//! Makes a CA, and certificates that it signs.
//!
//! 1. For a leaf, read the CA's certificate and key. Check that they match, and check the CA's cluster and expiry.
//! 2. Make a key, fill in the certificate, sign it.
//! 3. Write both files: exclusively, the key with mode 0600 from the start, the key removed again if the certificate
//!    cannot be written.
//!
//! Invariants
//! - Everything is checked before the first file is created.
//! - A pair of files is either complete and on disk, or absent.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use atoll_quic::{SERVER_NAME, fingerprint, is_private};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, date_time_ymd,
};
use rustls_pki_types::PrivatePkcs8KeyDer;

use super::show::{ReadCertificate, read_certificate};
use super::{
    CertError, IssuedPaths, PemCertificate, Validity, YEAR_10000_MICROS, paths_of, rfc3339,
    sync_parent,
};

/// Names of the CA's files.
pub(super) const CA_CERTIFICATE: &str = "ca.crt";
const CA_KEY: &str = "ca.key";

/// The maximum size of a key file, in bytes: a P-256 key in PEM has 241.
const KEY_BYTES_MAX: u64 = 16 * 1_024;

/// A new certificate and its private key, not yet written.
#[non_exhaustive]
pub struct PemPair {
    /// The certificate.
    pub certificate: String,
    /// The unencrypted private key.
    pub key: String,
}

/// Creates the CA of `cluster` in `dir`, which is created if need be.
///
/// # Errors
/// [`CertError`]; an existing CA is never touched.
pub fn create_ca(dir: &Path, cluster: &Name, validity: Validity) -> Result<IssuedPaths, CertError> {
    write_pair(dir, ca_paths(dir), &sign_ca("Atoll CA", cluster, validity)?)
}

/// Creates a second CA beside the one in `dir`. It signs all later gateway certificates, and nodes do not trust it.
///
/// # Errors
/// As [`create_ca`], or `dir` has no CA.
pub fn create_gateway_ca(dir: &Path, validity: Validity) -> Result<IssuedPaths, CertError> {
    write_pair(
        dir,
        gateway_ca_paths(dir),
        &sign_ca("Atoll gateway CA", &cluster_of(dir)?, validity)?,
    )
}

/// The cluster that the CA in `dir` belongs to.
///
/// # Errors
/// The CA certificate is missing, or names no cluster.
pub fn cluster_of(dir: &Path) -> Result<Name, CertError> {
    let path: PathBuf = dir.join(CA_CERTIFICATE);
    if !path.exists() {
        return Err(CertError::NoCa { dir: dir.to_path_buf(), path });
    }
    Name::new(&read_certificate(&path)?.organization).map_err(|_| CertError::Content {
        path,
        problem: "its organization (O) is not a cluster name".to_owned(),
    })
}

fn sign_ca(title: &str, cluster: &Name, validity: Validity) -> Result<PemPair, CertError> {
    let key = generate_key()?;
    let mut params = params_of(validity)?;
    let [a, b, c, d, ..] = fingerprint(&key.subject_public_key_info());
    let common_name = format!("{title} {cluster} {a:02x}{b:02x}{c:02x}{d:02x}");
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.distinguished_name.push(DnType::OrganizationName, cluster.as_str());
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let certificate = params.self_signed(&key).map_err(crypto)?;
    Ok(PemPair { certificate: certificate.pem(), key: key.serialize_pem() })
}

/// Issues a certificate for `identity` by the CA in `ca_dir`, into `out_dir`, which is created if need be.
///
/// # Errors
/// [`CertError`]; existing files are never touched.
pub fn issue(
    ca_dir: &Path,
    out_dir: &Path,
    identity: &Identity,
    validity: Validity,
) -> Result<IssuedPaths, CertError> {
    let pair: PemPair = sign_identity(ca_dir, identity, validity)?;
    write_pair(out_dir, paths_of(out_dir, name_of(identity)), &pair)
}

fn sign_identity(
    ca_dir: &Path,
    identity: &Identity,
    validity: Validity,
) -> Result<PemPair, CertError> {
    let issuer = read_ca(ca_dir, &ca_paths(ca_dir), identity, validity)?;
    let mut params = params_of(validity)?;
    let (name, usages) = match &identity.role {
        Role::Node { node, .. } => {
            params.subject_alt_names.push(SanType::DnsName(ia5(SERVER_NAME)?));
            let server = ExtendedKeyUsagePurpose::ServerAuth;
            (node, vec![server, ExtendedKeyUsagePurpose::ClientAuth])
        }
        Role::Client { name } | Role::Admin { name } => {
            (name, vec![ExtendedKeyUsagePurpose::ClientAuth])
        }
    };
    params.subject_alt_names.push(SanType::URI(ia5(&identity.to_string())?));
    params.extended_key_usages = usages;
    sign_leaf(params, &issuer, &identity.cluster, name)
}

/// Issues a server certificate for gateways that clients reach at `hosts`, which are DNS names or IP addresses. It has no Atoll
/// identity, so it grants no access to the cluster. The gateway CA signs it, if `ca_dir` has one.
///
/// # Errors
/// As [`issue`].
pub fn issue_for_gateway(
    ca_dir: &Path,
    out_dir: &Path,
    cluster: &Name,
    name: &Name,
    hosts: &[String],
    validity: Validity,
) -> Result<IssuedPaths, CertError> {
    let pair: PemPair = sign_gateway(ca_dir, cluster, name, hosts, validity)?;
    write_pair(out_dir, paths_of(out_dir, name), &pair)
}

/// Signs a successor of `old`, with the same identity or hosts and a new key. The caller must have verified `old`.
///
/// # Errors
/// As [`issue`].
pub fn reissue(
    ca_dir: &Path,
    old: &PemCertificate,
    validity: Validity,
) -> Result<PemPair, CertError> {
    match &old.summary().identity {
        Some(identity) => sign_identity(ca_dir, identity, validity),
        None => reissue_for_gateway(ca_dir, old, &old.hosts(), validity),
    }
}

/// Signs a successor of the gateway certificate `old` that is valid for `hosts`.
///
/// # Errors
/// As [`issue`].
pub fn reissue_for_gateway(
    ca_dir: &Path,
    old: &PemCertificate,
    hosts: &[String],
    validity: Validity,
) -> Result<PemPair, CertError> {
    let cluster: Name = cluster_of(ca_dir)?;
    let name: Option<Name> = old.common_name().and_then(|name| Name::new(&name).ok());
    sign_gateway(ca_dir, &cluster, name.as_ref().unwrap_or(&cluster), hosts, validity)
}

fn sign_gateway(
    ca_dir: &Path,
    cluster: &Name,
    name: &Name,
    hosts: &[String],
    validity: Validity,
) -> Result<PemPair, CertError> {
    let gateway_ca: IssuedPaths = gateway_ca_paths(ca_dir);
    let ca: IssuedPaths =
        if gateway_ca.certificate.exists() { gateway_ca } else { ca_paths(ca_dir) };
    let holder = Identity { cluster: cluster.clone(), role: Role::Client { name: name.clone() } };
    let issuer = read_ca(ca_dir, &ca, &holder, validity)?;
    let mut params = params_of(validity)?;
    params.subject_alt_names = CertificateParams::new(hosts).map_err(crypto)?.subject_alt_names;
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    sign_leaf(params, &issuer, cluster, name)
}

fn sign_leaf(
    mut params: CertificateParams,
    issuer: &Issuer<'_, KeyPair>,
    cluster: &Name,
    name: &Name,
) -> Result<PemPair, CertError> {
    let key = generate_key()?;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    params.distinguished_name.push(DnType::CommonName, name.as_str());
    params.distinguished_name.push(DnType::OrganizationName, cluster.as_str());
    let certificate = params.signed_by(&key, issuer).map_err(crypto)?;
    Ok(PemPair { certificate: certificate.pem(), key: key.serialize_pem() })
}

pub(super) fn ca_paths(dir: &Path) -> IssuedPaths {
    IssuedPaths { certificate: dir.join(CA_CERTIFICATE), key: dir.join(CA_KEY) }
}

fn gateway_ca_paths(dir: &Path) -> IssuedPaths {
    IssuedPaths { certificate: dir.join("gateway-ca.crt"), key: dir.join("gateway-ca.key") }
}

pub(super) fn name_of(identity: &Identity) -> &Name {
    match &identity.role {
        Role::Node { node, .. } => node,
        Role::Client { name } | Role::Admin { name } => name,
    }
}

/// Reads the CA and checks that it may issue for `identity` until the end of `validity`.
fn read_ca(
    dir: &Path,
    paths: &IssuedPaths,
    identity: &Identity,
    validity: Validity,
) -> Result<Issuer<'static, KeyPair>, CertError> {
    let certificate_path = paths.certificate.clone();
    let (ca, key) = open_ca(dir, paths)?;
    if ca.organization != identity.cluster.as_str() {
        let identity = Box::new(identity.clone());
        return Err(CertError::OtherCluster {
            path: certificate_path,
            ca: ca.organization,
            identity,
        });
    }
    if validity.not_after > ca.summary.not_after {
        let (leaf, ca) = (rfc3339(validity.not_after), rfc3339(ca.summary.not_after));
        return Err(CertError::OutlivesCa { path: certificate_path, ca, leaf });
    }
    Issuer::from_ca_cert_der(&ca.der.into(), key).map_err(crypto)
}

/// Reads the CA in `dir` with its key.
pub(super) fn open_ca(
    dir: &Path,
    paths: &IssuedPaths,
) -> Result<(ReadCertificate, KeyPair), CertError> {
    let no_ca = |error: CertError| match error {
        CertError::Io { path, source, .. } if source.kind() == io::ErrorKind::NotFound => {
            CertError::NoCa { dir: dir.to_path_buf(), path }
        }
        other => other,
    };
    let ca = read_certificate(&paths.certificate).map_err(no_ca)?;
    let key = read_key(&paths.key).map_err(no_ca)?;
    check_ca(&ca, &paths.certificate, &key)?;
    Ok((ca, key))
}

fn check_ca(ca: &ReadCertificate, path: &Path, key: &KeyPair) -> Result<(), CertError> {
    let content = |problem: &str| {
        Err(CertError::Content { path: path.to_path_buf(), problem: problem.to_owned() })
    };
    if ca.summary.kind != super::CertificateKind::Ca {
        return content("it is not a CA certificate");
    }
    if ca.public_key != key.der_bytes() {
        return content("it does not belong to the key beside it");
    }
    Ok(())
}

fn read_key(path: &Path) -> Result<KeyPair, CertError> {
    let failed = |source| CertError::Io { verb: "read", path: path.to_path_buf(), source };
    let file = File::open(path).map_err(failed)?;
    let metadata = file.metadata().map_err(failed)?;
    if !is_private(&metadata) {
        let mode = metadata.permissions().mode() & 0o7777;
        return Err(CertError::KeyMode { path: path.to_path_buf(), mode });
    }
    let mut pem = String::new();
    file.take(KEY_BYTES_MAX).read_to_string(&mut pem).map_err(failed)?;
    KeyPair::from_pem(&pem).map_err(|problem| CertError::Content {
        path: path.to_path_buf(),
        problem: problem.to_string(),
    })
}

/// A new key. It is kept in version 1 of PKCS #8: OpenSSL and Python refuse version 2.
fn generate_key() -> Result<KeyPair, CertError> {
    let key =
        EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING).and_then(|key| key.to_pkcs8v1());
    let key = key.map_err(|problem| CertError::Crypto { problem: problem.to_string() })?;
    let key = PrivatePkcs8KeyDer::from(key.as_ref());
    KeyPair::from_pkcs8_der_and_sign_algo(&key, &PKCS_ECDSA_P256_SHA256).map_err(crypto)
}

/// Creates certificate parameters with the given validity period and an empty subject name.
fn params_of(validity: Validity) -> Result<CertificateParams, CertError> {
    let Validity { not_before, not_after } = validity;
    if not_after <= not_before {
        let (not_before, not_after) = (rfc3339(not_before), rfc3339(not_after));
        return Err(CertError::EmptyValidity { not_before, not_after });
    }
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.not_before = date_time_ymd(1_970, 1, 1) + since_1970(not_before);
    params.not_after = date_time_ymd(1_970, 1, 1) + since_1970(not_after);
    Ok(params)
}

/// The time since the Unix epoch as certificates store it: in whole seconds, capped at the end of the year 9999.
pub(super) fn since_1970(time: WallTime) -> Duration {
    Duration::from_secs(time.as_micros().min(YEAR_10000_MICROS - 1) / 1_000_000)
}

fn write_pair(dir: &Path, paths: IssuedPaths, pair: &PemPair) -> Result<IssuedPaths, CertError> {
    let create = |source| CertError::Io { verb: "create", path: dir.to_path_buf(), source };
    let is_missing = |dir: &&Path| !dir.as_os_str().is_empty() && !dir.exists();
    let missing: Vec<&Path> = dir.ancestors().take_while(is_missing).collect();
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(create)?;
    missing.into_iter().try_for_each(sync_parent).map_err(create)?;
    write_new(&paths.key, 0o600, &pair.key)?;
    if let Err(error) = write_new(&paths.certificate, 0o644, &pair.certificate) {
        // A key without its certificate is useless; if it cannot be removed, it does no harm.
        let _ = fs::remove_file(&paths.key);
        return Err(error);
    }
    Ok(paths)
}

/// Creates `path`, which must not exist, with `mode`, and makes its text and its name durable.
fn write_new(path: &Path, mode: u32, text: &str) -> Result<(), CertError> {
    let created = OpenOptions::new().write(true).create_new(true).mode(mode).open(path);
    let written = created.and_then(|mut file| {
        let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
        let written = written.and_then(|()| sync_parent(path));
        if written.is_err() {
            let _ = fs::remove_file(path);
        }
        written
    });
    written.map_err(|source| match source.kind() {
        io::ErrorKind::AlreadyExists => CertError::Exists { path: path.to_path_buf() },
        _ => CertError::Io { verb: "write", path: path.to_path_buf(), source },
    })
}

fn ia5(text: &str) -> Result<rcgen::string::Ia5String, CertError> {
    text.try_into().map_err(crypto)
}

pub(super) fn crypto(problem: rcgen::Error) -> CertError {
    CertError::Crypto { problem: problem.to_string() }
}
