//! Finds the CA's directory, and the certificates that belong to it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use atoll_client::{ProfileFile, find_profile};
use atoll_node::control::pki::issue::{self, CertError, CertificateKind, PemCertificate};
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use atoll_quic::Revoked;
use clap::Args;

use crate::cli::exit::Error;
use crate::cli::files;
use crate::cli::layout::{self, CA, CERTS, RECORD};
use crate::cli::output::Console;

/// The subdirectory of the CA's directory that keeps replaced certificates, so that they can be revoked.
pub(in crate::cli) const REPLACED: &str = "replaced";

/// The subdirectory with the old CA during a rotation. Its own subdirectory [`NEW`] has the new one.
pub(in crate::cli) const ROTATION: &str = "rotation";
pub(super) const NEW: &str = "new";

#[derive(Debug, Args)]
pub(super) struct CaLocation {
    /// Directory with ca.crt and ca.key [default: certs if it has a CA, or the directory of the profile's CA]
    #[arg(long, alias = "dir", value_name = "DIR")]
    pub(super) ca_dir: Option<PathBuf>,
    /// Client profile that provides the defaults
    #[arg(long, value_name = "FILE")]
    pub(super) profile: Option<PathBuf>,
}

/// A certificate on disk.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) path: PathBuf,
    pub(super) certificate: PemCertificate,
    pub(super) revoked: Option<WallTime>,
}

impl CaLocation {
    /// The profile, unless it belongs to another cluster than `cluster`.
    pub(super) fn profile(&self, cluster: Option<&Name>) -> Result<Option<ProfileFile>, Error> {
        match find_profile(self.profile.as_deref()).and_then(|path| ProfileFile::load(&path)) {
            Err(error) if self.profile.is_some() => Err(error.into()),
            found => {
                Ok(found.ok().filter(|profile| cluster.is_none_or(|name| *name == profile.cluster)))
            }
        }
    }

    pub(super) fn directory(&self, profile: Option<&ProfileFile>) -> PathBuf {
        let has_local_ca = self.profile.is_none() && Path::new(CERTS).join(CA).exists();
        match (&self.ca_dir, profile) {
            (Some(dir), _) if dir.join(RECORD).exists() => dir.join(CERTS),
            (Some(dir), _) => dir.clone(),
            (None, Some(profile)) if !has_local_ca => files::parent(&profile.ca).to_path_buf(),
            (None, _) => CERTS.into(),
        }
    }

    /// The directory, which must have a CA certificate.
    pub(super) fn find(&self) -> Result<PathBuf, Error> {
        let dir: PathBuf = self.directory(self.profile(None)?.as_ref());
        let path: PathBuf = dir.join(CA);
        if path.exists() { Ok(dir) } else { Err(CertError::NoCa { dir, path }.into()) }
    }
}

impl Entry {
    pub(super) fn new(path: &Path, certificate: PemCertificate, revoked: &Revoked) -> Self {
        Self { path: path.to_path_buf(), revoked: revoked.since(certificate.der()), certificate }
    }

    pub(super) fn is_ca(&self) -> bool {
        self.certificate.summary().kind == CertificateKind::Ca
    }
}

/// The directory of the incoming CA. It exists only during a rotation.
pub(super) fn new_ca_dir(ca_dir: &Path) -> PathBuf {
    ca_dir.join(ROTATION).join(NEW)
}

/// The cluster's CA, and the outgoing one during a rotation, each with its directory.
pub(super) fn authorities(ca_dir: &Path) -> Result<Vec<(PathBuf, PemCertificate)>, Error> {
    read_authorities(&[ca_dir.to_path_buf(), ca_dir.join(ROTATION)])
}

/// The CAs that finished rotations have replaced, each with its directory.
pub(super) fn retired(ca_dir: &Path) -> Result<Vec<(PathBuf, PemCertificate)>, Error> {
    read_authorities(&files::entries(&ca_dir.join(REPLACED))?)
}

/// The current certificates in `ca_dir` and its cluster directory.
pub(super) fn current(ca_dir: &Path, console: &mut Console) -> Result<Vec<Entry>, Error> {
    scan(ca_dir, &layout::certificate_dirs(ca_dir)?, console)
}

/// The certificates that renewals have replaced.
pub(super) fn replaced(ca_dir: &Path, console: &mut Console) -> Result<Vec<Entry>, Error> {
    scan(ca_dir, &[ca_dir.join(REPLACED)], console)
}

/// Reads all `.crt` files in `dirs`. Further copies of a CA certificate are omitted.
pub(super) fn scan(
    ca_dir: &Path,
    dirs: &[PathBuf],
    console: &mut Console,
) -> Result<Vec<Entry>, Error> {
    let revoked: Revoked = issue::read_revoked(ca_dir)?;
    let mut entries: Vec<Entry> = Vec::new();
    for dir in dirs {
        for path in files::entries(dir)? {
            if path.extension().is_none_or(|extension| extension != "crt") {
                continue;
            }
            match PemCertificate::read_all(&path) {
                Ok(all) if all.is_empty() => {
                    console.talk(format!("warning: {} contains no PEM certificate", path.display()))
                }
                Ok(all) => {
                    entries.extend(all.into_iter().map(|one| Entry::new(&path, one, &revoked)))
                }
                Err(error) => console.talk(format!("warning: {error}")),
            }
        }
    }
    let mut seen: BTreeSet<Vec<u8>> = BTreeSet::new();
    entries.retain(|entry| !entry.is_ca() || seen.insert(entry.certificate.der().to_vec()));
    Ok(entries)
}

fn read_authorities(dirs: &[PathBuf]) -> Result<Vec<(PathBuf, PemCertificate)>, Error> {
    dirs.iter()
        .filter(|dir| dir.join(CA).exists())
        .map(|dir| Ok((dir.clone(), PemCertificate::read(&dir.join(CA))?)))
        .collect()
}
