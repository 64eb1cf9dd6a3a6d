//! An application's folder: the CA certificate, its settings, and optionally a profile with its own certificate.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use atoll_admin::text::listed;
use atoll_client::ProfileFile;
use atoll_client::admin::Password;
use atoll_node::control::pki::issue::{self, PemCertificate, Validity};
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use atoll_quic::{NODE_CA_FILE, REVOKED_FILE};

use super::Variables;
use crate::cli::cert;
use crate::cli::exit::Error;
use crate::cli::files::{self, Draft, LOCK, PRIVATE, PUBLIC};
use crate::cli::layout::{self, APPS, CA, CA_KEY, GATEWAY_CA, PROFILE};
use crate::cli::members::{Members, set_profile_dc};
use crate::cli::output::Console;

const ENV: &str = "env";

pub(super) struct AppFolder {
    dir: PathBuf,
    name: Name,
    operator: ProfileFile,
}

impl AppFolder {
    /// Checks that the folder is absent, is empty or belongs to this application. Writes nothing.
    pub(super) fn locate(
        name: &Name,
        out: Option<&Path>,
        operator: &ProfileFile,
    ) -> Result<Self, Error> {
        let dir = out.map_or_else(|| apps_dir(operator).join(name.as_str()), PathBuf::from);
        let dir = std::path::absolute(&dir).map_err(files::failed("resolve", &dir))?;
        let folder = Self { dir, name: name.clone(), operator: operator.clone() };
        if folder.exists() || files::entries(&folder.dir)?.is_empty() {
            return Ok(folder);
        }
        Err(Error::usage(
            format!(
                "{} is not empty, and is not the folder of application `{name}`",
                folder.dir.display()
            ),
            "choose another directory with --out",
        ))
    }

    /// The folders in the default location, by application.
    pub(super) fn all(operator: &ProfileFile) -> Result<BTreeMap<Name, PathBuf>, Error> {
        let read = |dir: &PathBuf| {
            let name = Name::new(dir.file_name()?.to_str()?).ok()?;
            let folder = Self::locate(&name, Some(dir), operator).ok().filter(Self::exists)?;
            Some((name, folder.dir))
        };
        Ok(files::entries(&apps_dir(operator))?.iter().filter_map(read).collect())
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(super) fn ca_dir(&self) -> &Path {
        files::parent(&self.operator.ca)
    }

    pub(super) fn exists(&self) -> bool {
        files::read(&self.dir.join(ENV)).is_ok_and(|text| text.starts_with(&self.header()))
    }

    /// Whether the operator's profile has a client certificate of this name.
    pub(super) fn is_operator(&self) -> bool {
        self.read_own(&self.operator.certificate).is_some()
    }

    /// Creates the folder if needed, adds the roots that it lacks, and returns its lock.
    pub(super) fn prepare(&self) -> Result<File, Error> {
        files::create_dir(&self.dir)?;
        let lock = files::lock(&self.dir)?;
        if !self.exists() {
            self.save("")?;
        }
        layout::copy_trust(&self.operator.ca, &self.dir)?;
        // A CA rotation does not find folders outside the cluster directory.
        let path = self.dir.join(CA);
        let present = PemCertificate::read_all(&path)?;
        let mut missing = PemCertificate::read_all(&self.operator.ca)?;
        missing.retain(|root| present.iter().all(|known| known.der() != root.der()));
        if !missing.is_empty() {
            let bundle: String = missing.iter().chain(&present).map(PemCertificate::pem).collect();
            files::write(&path, bundle, PUBLIC)?;
        }
        Ok(lock)
    }

    /// The application's certificate, which may be expired or revoked.
    pub(super) fn certificate(&self) -> Option<PemCertificate> {
        self.read_own(&self.dir.join(self.file("crt")))
    }

    pub(super) fn issue_certificate(&self, now: WallTime) -> Result<(), Error> {
        issue::issue(self.ca_dir(), &self.dir, &self.identity(), Validity::of_leaf(now))?;
        Ok(())
    }

    pub(super) fn replace_certificate(
        &self,
        old: &PemCertificate,
        now: WallTime,
    ) -> Result<(), Error> {
        let _lock = files::lock(self.ca_dir())?;
        let pair = issue::reissue(self.ca_dir(), old, Validity::of_leaf(now))?;
        cert::replace_files(self.ca_dir(), &self.dir.join(self.file("crt")), old, &pair)
    }

    /// Writes a profile with seeds in each datacenter, and with `dc` if given. An existing profile keeps its other settings.
    pub(super) fn write_profile(
        &self,
        members: &Members,
        dc: Option<&Name>,
        console: &mut Console,
    ) -> Result<(), Error> {
        if let Some(dc) = dc.filter(|dc| !members.dcs_with_nodes().contains(dc)) {
            return Err(Error::usage(
                format!("the cluster has no nodes in datacenter `{dc}`"),
                format!("pass --dc with one of: {}", listed(members.dcs_with_nodes())),
            ));
        }
        let profile: ProfileFile = ProfileFile {
            dc: dc.cloned(),
            ca: CA.into(),
            certificate: self.file("crt").into(),
            key: self.file("key").into(),
            admin: None,
            level: None,
            deadline: None,
            ..self.operator.clone()
        };
        let path = self.dir.join(PROFILE);
        files::write_if_missing(&path, profile.to_toml())?;
        if let Some(dc) = dc
            && set_profile_dc(&path, dc)?
        {
            console.talk(format!("set the datacenter in {} to `{dc}`", path.display()));
        }
        members.warn_of_missing_dc(&path, console);
        members.update_profile(&path).map(drop)
    }

    /// The saved settings as shell commands; empty if there are none.
    pub(super) fn exports(&self) -> String {
        let text = files::read(&self.dir.join(ENV)).unwrap_or_default();
        text.strip_prefix(&self.header()).unwrap_or_default().to_owned()
    }

    /// The saved value of a variable.
    pub(super) fn saved(&self, variable: &str) -> Option<String> {
        let (exports, prefix) = (self.exports(), format!("export {variable}="));
        let value = exports.lines().find_map(|line| line.strip_prefix(&prefix))?;
        Some(value.trim_matches(['\'', '"']).to_owned())
    }

    /// The saved password, which may be revoked.
    pub(super) fn password(&self) -> Option<Password> {
        self.saved("ATOLL_PASSWORD").map(Password::from)
    }

    /// The variables that name files. A gateway CA takes the place of the cluster's.
    pub(super) fn variables(&self) -> Variables {
        let path = |file: &str| {
            let path: PathBuf = self.dir.join(file);
            path.exists().then(|| path.display().to_string())
        };
        [("ATOLL_CA", path(GATEWAY_CA).or_else(|| path(CA))), ("ATOLL_PROFILE", path(PROFILE))]
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .collect()
    }

    /// Writes the settings, and returns their file.
    pub(super) fn save(&self, exports: &str) -> Result<PathBuf, Error> {
        let path: PathBuf = self.dir.join(ENV);
        Draft::new(&path, (self.header() + exports).as_bytes(), PRIVATE)?.commit()?;
        Ok(path)
    }

    /// Deletes the files that `atoll app` wrote, and the folder if it has no others.
    pub(super) fn delete(&self, console: &mut Console) -> Result<(), Error> {
        if let Some(old) = self.certificate().filter(|_| self.ca_dir().join(CA_KEY).exists()) {
            cert::archive(self.ca_dir(), &self.dir.join(self.file("crt")), &old)?;
        }
        let (key, certificate) = (self.file("key"), self.file("crt"));
        // `env` identifies the folder, so it is deleted last.
        for name in
            [PROFILE, &key, &certificate, CA, GATEWAY_CA, NODE_CA_FILE, REVOKED_FILE, LOCK, ENV]
        {
            let path = self.dir.join(name);
            if path.exists() {
                fs::remove_file(&path).map_err(files::failed("delete", &path))?;
            }
        }
        console.talk(match fs::remove_dir(&self.dir) {
            Ok(()) => format!("deleted {}", self.dir.display()),
            Err(error) => {
                format!("deleted the credentials, but kept {}: {error}", self.dir.display())
            }
        });
        Ok(())
    }

    fn identity(&self) -> Identity {
        Identity {
            cluster: self.operator.cluster.clone(),
            role: Role::Client { name: self.name.clone() },
        }
    }

    fn read_own(&self, path: &Path) -> Option<PemCertificate> {
        PemCertificate::read(path)
            .ok()
            .filter(|found| found.summary().identity == Some(self.identity()))
    }

    fn file(&self, extension: &str) -> String {
        format!("{}.{extension}", self.name)
    }

    fn header(&self) -> String {
        format!(
            "# Application {} of cluster {}. Written by `atoll app create`.\n",
            self.name, self.operator.cluster
        )
    }
}

fn apps_dir(operator: &ProfileFile) -> PathBuf {
    layout::cluster_dir(files::parent(&operator.ca)).unwrap_or_default().join(APPS)
}
