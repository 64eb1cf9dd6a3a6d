//! The cluster directory that `atoll init` writes, and `atoll cert` and `atoll app` maintain.
//!
//! ```text
//! init.toml      the options and the topology of the first run, or of the last rebuild
//! members.toml   the members when the cluster was last reached (`source.rs`)
//! client.toml    the operator's profile
//! certs/         the CA, and the operator's certificates
//! NODE/          atoll.toml, topology.toml, certs/
//! removed-nodes/ the earlier folders of nodes that have returned, or that a rebuild left out
//! apps/NAME/     an application's credentials
//! ```
//!
//! Invariant: each private key is stored once, in its holder's folder.

use std::path::{Path, PathBuf};

use atoll_quic::{NODE_CA_FILE, REVOKED_FILE};

use super::exit::Error;
use super::files;

pub(super) const RECORD: &str = "init.toml";
pub(super) const MEMBERS: &str = "members.toml";
pub(super) const PROFILE: &str = "client.toml";
pub(super) const CERTS: &str = "certs";
pub(super) const APPS: &str = "apps";
pub(super) const REMOVED: &str = "removed-nodes";
pub(super) const CONFIG: &str = "atoll.toml";
pub(super) const TOPOLOGY: &str = "topology.toml";
pub(super) const CA: &str = "ca.crt";
pub(super) const CA_KEY: &str = "ca.key";
pub(super) const GATEWAY_CA: &str = "gateway-ca.crt";

/// The cluster directory whose CA is in `ca_dir`, if `atoll init` created it.
pub(super) fn cluster_dir(ca_dir: &Path) -> Option<PathBuf> {
    [ca_dir.to_path_buf(), ca_dir.canonicalize().ok()?]
        .iter()
        .filter(|dir| dir.ends_with(CERTS))
        .map(|dir| files::parent(dir).to_path_buf())
        .find(|dir| dir.join(RECORD).exists())
}

/// The node folders in a cluster directory.
pub(super) fn node_dirs(cluster_dir: &Path) -> Result<Vec<PathBuf>, Error> {
    Ok(files::entries(cluster_dir)?.into_iter().filter(|dir| dir.join(CONFIG).exists()).collect())
}

/// The profiles in the application folders of a cluster directory.
pub(super) fn app_profiles(cluster_dir: &Path) -> Result<Vec<PathBuf>, Error> {
    let folders = files::entries(&cluster_dir.join(APPS))?;
    Ok(folders.iter().map(|folder| folder.join(PROFILE)).filter(|path| path.exists()).collect())
}

/// `ca_dir`, followed by the certificate directories of nodes and applications.
pub(super) fn certificate_dirs(ca_dir: &Path) -> Result<Vec<PathBuf>, Error> {
    let mut dirs: Vec<PathBuf> = vec![ca_dir.to_path_buf()];
    if let Some(root) = cluster_dir(ca_dir) {
        dirs.extend(node_dirs(&root)?.iter().map(|node| node.join(CERTS)));
        dirs.extend(files::entries(&root.join(APPS))?);
    }
    Ok(dirs)
}

/// Copies the roots and revocation lists that `dir` lacks. `ca` is the file with the cluster's roots.
pub(super) fn copy_trust(ca: &Path, dir: &Path) -> Result<(), Error> {
    files::create_dir(dir)?;
    files::write_if_missing(&dir.join(CA), files::read(ca)?)?;
    for name in [GATEWAY_CA, NODE_CA_FILE, REVOKED_FILE] {
        let source: PathBuf = ca.with_file_name(name);
        if source.exists() {
            files::write_if_missing(&dir.join(name), files::read(&source)?)?;
        }
    }
    Ok(())
}
