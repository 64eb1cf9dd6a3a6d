//! A certificate authority for one test.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use atoll_protocol::time::WallTime;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, PKCS_ED25519,
    RevokedCertParams, SanType, date_time_ymd,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use tempfile::TempDir;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use crate::{CredentialPaths, Credentials, Revoked, SERVER_NAME};

/// A CA with a temporary directory for the issued files.
pub(super) struct Authority {
    pub(super) dir: TempDir,
    pub(super) pem: String,
    /// For an intermediate CA, its own certificate in PEM, which is appended to each one that it issues. Empty for a root CA.
    chain: String,
    issuer: Issuer<'static, KeyPair>,
}

/// The contents of a leaf certificate, for `issue`.
pub(super) struct Leaf {
    pub(super) uris: Vec<String>,
    pub(super) usages: Vec<ExtendedKeyUsagePurpose>,
    pub(super) not_after_year: i32,
}

pub(super) fn now() -> WallTime {
    WallTime::from_micros(UnixTime::now().as_secs() * 1_000_000)
}

/// A moment in May 2021, when the expired certificates of these tests were valid.
pub(super) const LONG_AGO: WallTime = WallTime::from_micros(1_620_000_000 * 1_000_000);

impl Leaf {
    pub(super) fn new(uri: &str) -> Self {
        let client = ExtendedKeyUsagePurpose::ClientAuth;
        let usages = if uri.contains("/node/") {
            vec![ExtendedKeyUsagePurpose::ServerAuth, client]
        } else {
            vec![client]
        };
        Self { uris: vec![uri.to_owned()], usages, not_after_year: 2_100 }
    }

    pub(super) fn expired(uri: &str) -> Self {
        Self { not_after_year: 2_022, ..Self::new(uri) }
    }
}

impl Authority {
    pub(super) fn new() -> Self {
        Self::named("reef CA")
    }

    pub(super) fn named(name: &str) -> Self {
        Self::below(None, name)
    }

    /// Creates an intermediate CA that is signed by `root`, or a self-signed root CA if `root` is `None`.
    pub(super) fn below(root: Option<&Self>, name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(root.is_none().into()));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
        let (pem, chain) = match root {
            Some(root) => (root.pem.clone(), params.signed_by(&key, &root.issuer).unwrap().pem()),
            None => (params.self_signed(&key).unwrap().pem(), String::new()),
        };
        let issuer = Issuer::new(params, key);
        Self { dir: TempDir::new().unwrap(), pem, chain, issuer }
    }

    /// Issues a certificate for `uri` and loads it.
    pub(super) fn credentials(&self, uri: &str) -> Credentials {
        let paths = self.issue("leaf", &Leaf::new(uri));
        Credentials::load(&paths, now()).unwrap()
    }

    /// Signs a CRL that revokes the certificates in these files.
    pub(super) fn revoke(&self, number: u64, certificates: &[&Path]) -> Revoked {
        let entry = |path: &&Path| {
            let der = CertificateDer::from_pem_file(path).unwrap();
            let (_, parsed) = X509Certificate::from_der(&der).unwrap();
            RevokedCertParams {
                serial_number: parsed.serial.to_bytes_be().into(),
                revocation_time: date_time_ymd(2_026, 1, 1),
                reason_code: None,
                invalidity_date: None,
            }
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2_026, 1, 1),
            next_update: date_time_ymd(2_027, 1, 1),
            crl_number: number.into(),
            issuing_distribution_point: None,
            revoked_certs: certificates.iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let pem = list.signed_by(&self.issuer).unwrap().pem().unwrap();
        Revoked::from_pem(pem.as_bytes()).unwrap()
    }

    /// Writes the CA, a certificate and its key under `label`.
    pub(super) fn issue(&self, label: &str, leaf: &Leaf) -> CredentialPaths {
        let mut params = CertificateParams::new(vec![SERVER_NAME.to_owned()]).unwrap();
        let uris = leaf.uris.iter().map(|uri| SanType::URI(uri.as_str().try_into().unwrap()));
        params.subject_alt_names.extend(uris);
        params.extended_key_usages.clone_from(&leaf.usages);
        params.not_before = date_time_ymd(2_020, 1, 1);
        params.not_after = date_time_ymd(leaf.not_after_year, 1, 1) + Duration::from_secs(1);
        let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let path = |ending: &str| self.dir.path().join(format!("{label}.{ending}"));
        let paths = CredentialPaths { ca: path("ca"), certificate: path("crt"), key: path("key") };
        fs::write(&paths.ca, &self.pem).unwrap();
        fs::write(&paths.certificate, certificate.pem() + &self.chain).unwrap();
        write_key(&paths.key, &key.serialize_pem(), 0o600);
        paths
    }
}

pub(super) fn write_key(path: &Path, pem: &str, mode: u32) {
    fs::write(path, pem).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}
