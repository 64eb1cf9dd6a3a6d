//! Copies the files given to `atoll init --adopt` into a new cluster directory. The originals are only read.

use std::path::{Path, PathBuf};

use atoll_client::ProfileFile;
use atoll_node::control::pki::issue::{CertificateKind, PemCertificate};
use atoll_node::server::config::{Config, ConfigFile};

use super::node::check_name;
use crate::cli::cert::{REPLACED, ROTATION, archive};
use crate::cli::exit::Error;
use crate::cli::files::{self, PRIVATE, PUBLIC};
use crate::cli::install::is_public;
use crate::cli::layout::{self, APPS, CA, CA_KEY, CERTS, CONFIG, PROFILE};
use crate::cli::source::TopologyReader;

/// What remains of a cluster's files.
#[derive(Default)]
pub(super) struct Remains {
    pub(super) seeds: Vec<String>,
    /// The first directory with the CA's key.
    pub(super) ca_dir: Option<PathBuf>,
    nodes: Vec<(PathBuf, Config)>,
    apps: Vec<PathBuf>,
    topologies: TopologyReader,
}

impl Remains {
    pub(super) fn find(paths: &[PathBuf]) -> Result<Self, Error> {
        let mut remains = Self::default();
        paths.iter().try_for_each(|path| remains.add(path))?;
        Ok(remains)
    }

    /// Copies everything to `out`, and returns the configurations of the copied nodes.
    pub(super) fn copy_to(&self, out: &Path) -> Result<Vec<ConfigFile>, Error> {
        let certs = out.join(CERTS);
        match (&self.ca_dir, self.nodes.first()) {
            (Some(ca_dir), _) => copy_ca(ca_dir, &certs)?,
            (None, Some((_, node))) => layout::copy_trust(&node.ca, &certs)?,
            (None, None) => {
                return Err(Error::usage(
                    "--adopt found neither the CA's key nor a node's files",
                    "add the directory with ca.key or, if that is lost, a copy of each node's /etc/atoll",
                ));
            }
        }
        for app in &self.apps {
            copy_tree(app, &out.join(APPS).join(app.file_name().unwrap_or_default()))?;
        }
        self.nodes.iter().map(|(folder, config)| copy_node(folder, config, out)).collect()
    }

    fn add(&mut self, path: &Path) -> Result<(), Error> {
        if path.is_file() {
            let profile = ProfileFile::load(path)?;
            self.add_ca(files::parent(&profile.ca));
            self.seeds.extend(profile.seeds);
        } else if path.join(CONFIG).exists() {
            self.add_node(path)?;
        } else if path.join(PROFILE).exists() {
            self.add(&path.join(PROFILE))?;
            layout::node_dirs(path)?.iter().try_for_each(|folder| self.add_node(folder))?;
            self.apps
                .extend(files::entries(&path.join(APPS))?.into_iter().filter(|app| app.is_dir()));
        } else if path.join(CA_KEY).exists() {
            self.add_ca(path);
        } else {
            return Err(Error::usage(
                format!("{} has no {CONFIG}, {PROFILE} or {CA_KEY}", path.display()),
                "name a copy of a node's /etc/atoll, a profile, or the CA's directory",
            ));
        }
        Ok(())
    }

    fn add_ca(&mut self, dir: &Path) {
        if self.ca_dir.is_none() && dir.join(CA_KEY).exists() {
            self.ca_dir = Some(dir.to_owned());
        }
    }

    fn add_node(&mut self, folder: &Path) -> Result<(), Error> {
        let config = Config::load(&folder.join(CONFIG)).map_err(Error::Config)?;
        check_name(&config.node)?;
        check_paths(folder, &config, folder)?;
        if let Some((other, _)) = self.nodes.iter().find(|(_, other)| other.node == config.node) {
            return Err(Error::usage(
                format!(
                    "{} and {} are both node {}",
                    other.display(),
                    folder.display(),
                    config.node
                ),
                "name only the one that is in use",
            ));
        }
        // A running node does not need its topology file.
        let listed = self.topologies.members(&config.topology);
        self.seeds.extend(listed.iter().map(|node| node.address.clone()));
        self.seeds.sort();
        self.seeds.dedup();
        self.add_ca(&folder.join(CERTS));
        self.nodes.push((folder.to_owned(), config));
        Ok(())
    }
}

/// Renewal and CA rotation find a node's files only in their usual places in `folder`.
fn check_paths(folder: &Path, config: &Config, origin: &Path) -> Result<(), Error> {
    let certs = folder.join(CERTS);
    if config.ca == certs.join(CA)
        && config.certificate.parent() == Some(&certs)
        && config.certificate == config.key.with_extension("crt")
        && config.key == config.certificate.with_extension("key")
        && config.topology.parent() == Some(folder)
    {
        return Ok(());
    }
    Err(Error::usage(
        format!("{} has absolute or unusual paths", origin.join(CONFIG).display()),
        "in the copy, use the paths topology.toml, certs/ca.crt, certs/NODE.crt and certs/NODE.key",
    ))
}

fn copy_node(from: &Path, config: &Config, out: &Path) -> Result<ConfigFile, Error> {
    let to = out.join(config.node.as_str());
    for dir in ["", CERTS] {
        files::create_dir(&to.join(dir))?;
        for path in files::entries(&from.join(dir))? {
            if path.is_file() && !path.ends_with(CA_KEY) && !path.ends_with("gateway-ca.key") {
                copy_file(&path, &to.join(dir))?;
            }
        }
    }
    let copy = ConfigFile::load(&to.join(CONFIG)).map_err(Error::Config)?;
    check_paths(&to, &copy.node, from)?;
    Ok(copy)
}

/// Copies the CA's directory. Nodes and the admin get other certificates, so theirs are kept only for revocation.
fn copy_ca(from: &Path, to: &Path) -> Result<(), Error> {
    layout::copy_trust(&from.join(CA), to)?;
    for name in [REPLACED, ROTATION].into_iter().filter(|name| from.join(name).is_dir()) {
        copy_tree(&from.join(name), &to.join(name))?;
    }
    for path in files::entries(from)?.iter().filter(|path| **path == path.with_extension("crt")) {
        let certificate = PemCertificate::read(path)?;
        if certificate.summary().kind == CertificateKind::Node || path.ends_with("admin.crt") {
            archive(to, path, &certificate)?;
        } else {
            let pair = [path.clone(), path.with_extension("key")];
            pair.iter().filter(|file| file.exists()).try_for_each(|file| copy_file(file, to))?;
        }
    }
    Ok(())
}

fn copy_tree(from: &Path, to: &Path) -> Result<(), Error> {
    files::create_dir(to)?;
    files::entries(from)?.iter().try_for_each(|path| match path.file_name() {
        Some(name) if path.is_dir() => copy_tree(path, &to.join(name)),
        _ => copy_file(path, to),
    })
}

fn copy_file(path: &Path, dir: &Path) -> Result<(), Error> {
    let bytes = std::fs::read(path).map_err(files::failed("read", path))?;
    let mode = if is_public(path, &String::from_utf8_lossy(&bytes)) { PUBLIC } else { PRIVATE };
    files::write(&dir.join(path.file_name().unwrap_or_default()), bytes, mode)
}
