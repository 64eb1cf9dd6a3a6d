//! Parses and writes `client.toml`.
//!
//! The TOML parser reports unknown keys and wrong types with their line. All other problems are
//! collected here and reported together.
//!
//! Invariants
//! - [`ProfileFile::to_toml`] and [`ProfileFile::parse`] round-trip.
//! - Paths are relative to the file. [`ProfileFile::load`] makes them absolute.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::quorum::Level;
use atoll_protocol::units::{expand_home, format_span, is_host_and_port, parse_positive_span};
use atoll_quic::{CredentialPaths, read_config_file};
use serde::{Deserialize, Serialize};

/// Selects which certificate of a [`ProfileFile`] to authenticate with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The client certificate, for reading and writing data.
    Client,
    /// The admin certificate, which also permits changes to the cluster.
    Admin,
}

/// The connection settings in a `client.toml` file.
///
/// `atoll dev` writes this file, and the CLI and applications read it.
///
/// ```
/// use atoll_client::{Level, ProfileFile};
///
/// let file = ProfileFile::parse(r#"
///     cluster = "demo"
///     seeds = ["127.0.0.1:7411", "127.0.0.1:7421"]
///     dc = "eu"
///     ca = "certs/ca.crt"
///     certificate = "certs/client.crt"
///     key = "certs/client.key"
///     level = "QUORUM"
///     deadline = "250ms"
/// "#)?;
/// assert_eq!(file.level, Some(Level::Quorum));
/// assert_eq!(ProfileFile::parse(&file.to_toml())?, file);
/// # Ok::<(), atoll_client::ProfileError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProfileFile {
    /// The cluster name.
    pub cluster: Name,
    /// Seed nodes, as `host:port`. Two in different racks are enough.
    pub seeds: Vec<String>,
    /// The local datacenter. Defaults to that of the seed with the lowest round-trip time.
    pub dc: Option<Name>,
    /// Path of the trusted CA certificates (PEM).
    pub ca: PathBuf,
    /// Path of the client certificate (PEM).
    pub certificate: PathBuf,
    /// Path of the client's private key (PEM).
    pub key: PathBuf,
    /// Optional admin credentials, from the `admin_certificate` and `admin_key` settings.
    pub admin: Option<AdminFiles>,
    /// The consistency level of reads and writes. Defaults to `LOCAL_QUORUM`.
    pub level: Option<Level>,
    /// The total time allowed per request. Defaults to 1 s.
    pub deadline: Option<Duration>,
}

/// The paths of an admin certificate and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminFiles {
    /// Path of the certificate (PEM).
    pub certificate: PathBuf,
    /// Path of the private key (PEM).
    pub key: PathBuf,
}

/// A validation error in a profile file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProfileProblem {
    /// The name of the setting, or the line of a TOML error.
    pub key: String,
    /// The invalid value or a description of the problem.
    pub found: String,
    /// The suggested fix.
    pub fix: String,
}

/// An error from finding, reading or validating a profile file.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    /// No profile exists in any default location.
    #[error(
        "no profile found; tried {}. `atoll dev` makes a cluster and its profile; for another cluster write one \
         (cluster, seeds, ca, certificate, key) and name it with ATOLL_PROFILE",
        tried.join(", ")
    )]
    NotFound {
        /// The locations that were searched, each with its origin.
        tried: Vec<String>,
    },
    /// The file could not be read.
    #[error("cannot read the profile {}: {source}; `atoll dev` makes one", path.display())]
    Read {
        /// The path of the file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The file's contents are invalid.
    #[error("the profile{} is not usable: {}", at(path.as_deref()), list(problems))]
    Content {
        /// The path of the file, or `None` when parsing a string.
        path: Option<PathBuf>,
        /// Every problem found.
        problems: Vec<ProfileProblem>,
    },
    /// [`Role::Admin`] was requested, but the profile has no admin certificate.
    #[error(
        "the profile has no `admin_certificate` and `admin_key`, and this needs an admin: issue one with \
         `atoll cert` and add both"
    )]
    NoAdmin,
}

/// The file's contents before validation.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawProfile {
    cluster: String,
    seeds: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dc: Option<String>,
    ca: PathBuf,
    certificate: PathBuf,
    key: PathBuf,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    admin_certificate: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    admin_key: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    level: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    deadline: Option<String>,
}

impl ProfileFile {
    /// Reads and validates the profile at `path`. Relative paths in it are made absolute, based on
    /// the file's directory.
    ///
    /// # Errors
    /// Returns [`ProfileError::Read`] if the file is unreadable, or [`ProfileError::Content`] if it
    /// is invalid.
    pub fn load(path: &Path) -> Result<Self, ProfileError> {
        let unreadable = |source| ProfileError::Read { path: path.to_owned(), source };
        let text = read_config_file(path).map_err(unreadable)?;
        let absolute = std::path::absolute(path).map_err(unreadable)?;
        let mut file = check(&text)
            .map_err(|problems| ProfileError::Content { path: Some(path.to_owned()), problems })?;
        file.rebase(absolute.parent().unwrap_or(Path::new("/")));
        Ok(file)
    }

    /// Parses a profile from TOML, leaving its paths unchanged.
    ///
    /// # Errors
    /// Returns [`ProfileError::Content`] with the problems found.
    pub fn parse(text: &str) -> Result<Self, ProfileError> {
        check(text).map_err(|problems| ProfileError::Content { path: None, problems })
    }

    /// Serializes the profile as TOML that [`Self::parse`] accepts. Paths that are not UTF-8 are
    /// converted lossily.
    ///
    /// # Panics
    /// Never: every field can be represented in TOML.
    pub fn to_toml(&self) -> String {
        let utf8 = |path: &Path| PathBuf::from(path.to_string_lossy().into_owned());
        let raw = RawProfile {
            cluster: self.cluster.to_string(),
            seeds: self.seeds.clone(),
            dc: self.dc.as_ref().map(Name::to_string),
            ca: utf8(&self.ca),
            certificate: utf8(&self.certificate),
            key: utf8(&self.key),
            admin_certificate: self.admin.as_ref().map(|admin| utf8(&admin.certificate)),
            admin_key: self.admin.as_ref().map(|admin| utf8(&admin.key)),
            level: self.level.map(|level| level.to_string()),
            deadline: self.deadline.map(format_span),
        };
        toml::to_string(&raw).expect("strings and lists of strings are always TOML")
    }

    /// Returns the CA, certificate and key paths for `role`.
    ///
    /// # Errors
    /// Returns [`ProfileError::NoAdmin`] if `role` is admin and the profile has no admin
    /// certificate.
    pub fn credentials(&self, role: Role) -> Result<CredentialPaths, ProfileError> {
        let (certificate, key) = match role {
            Role::Client => (&self.certificate, &self.key),
            Role::Admin => {
                let admin = self.admin.as_ref().ok_or(ProfileError::NoAdmin)?;
                (&admin.certificate, &admin.key)
            }
        };
        let (ca, certificate, key) = (self.ca.clone(), certificate.clone(), key.clone());
        Ok(CredentialPaths { ca, certificate, key })
    }

    fn rebase(&mut self, folder: &Path) {
        let admin =
            self.admin.iter_mut().flat_map(|admin| [&mut admin.certificate, &mut admin.key]);
        for path in [&mut self.ca, &mut self.certificate, &mut self.key].into_iter().chain(admin) {
            *path = folder.join(expand_home(path, std::env::home_dir));
        }
    }
}

/// Reads and checks a profile; the error has all problems.
fn check(text: &str) -> Result<ProfileFile, Vec<ProfileProblem>> {
    let raw: RawProfile = toml::from_str(text).map_err(|error| vec![from_toml(text, &error)])?;
    let mut problems = Vec::new();
    let cluster = name("cluster", &raw.cluster, &mut problems);
    let dc = raw.dc.as_deref().and_then(|dc| name("dc", dc, &mut problems));
    if raw.seeds.is_empty() {
        let fix = "name at least one node, such as seeds = [\"127.0.0.1:7411\"]";
        problems.push(ProfileProblem::new("seeds", "no address", fix));
    }
    for seed in &raw.seeds {
        if !is_host_and_port(seed) {
            let fix = "write `host:port`, such as `10.0.0.1:7400` or `[::1]:7400`";
            problems.push(ProfileProblem::new("seeds", &format!("`{seed}`"), fix));
        }
    }
    let level = raw.level.as_deref().and_then(|text| match text.parse::<Level>() {
        Ok(level) => Some(level),
        Err(error) => {
            let fix = "write LOCAL_QUORUM, or leave it out";
            problems.push(ProfileProblem::new("level", &error.to_string(), fix));
            None
        }
    });
    let deadline = raw.deadline.as_deref().and_then(|text| deadline(text, &mut problems));
    let admin = match (raw.admin_certificate, raw.admin_key) {
        (Some(certificate), Some(key)) => Some(AdminFiles { certificate, key }),
        (None, None) => None,
        (Some(_), None) => {
            problems.push(ProfileProblem::new("admin_key", "missing", ADMIN_FIX));
            None
        }
        (None, Some(_)) => {
            problems.push(ProfileProblem::new("admin_certificate", "missing", ADMIN_FIX));
            None
        }
    };
    let RawProfile { seeds, ca, certificate, key, .. } = raw;
    match cluster {
        Some(cluster) if problems.is_empty() => {
            Ok(ProfileFile { cluster, seeds, dc, ca, certificate, key, admin, level, deadline })
        }
        _ => Err(problems),
    }
}

const ADMIN_FIX: &str = "write both admin_certificate and admin_key, or neither";

fn name(key: &str, text: &str, problems: &mut Vec<ProfileProblem>) -> Option<Name> {
    let fix = "write the name that stands in the topology";
    Name::new(text)
        .map_err(|error| problems.push(ProfileProblem::new(key, &error.to_string(), fix)))
        .ok()
}

fn deadline(text: &str, problems: &mut Vec<ProfileProblem>) -> Option<Duration> {
    let fix = "write a time above zero with its unit, such as `1s` or `250ms`";
    parse_positive_span(text)
        .map_err(|_| problems.push(ProfileProblem::new("deadline", &format!("`{text}`"), fix)))
        .ok()
}

fn from_toml(text: &str, error: &toml::de::Error) -> ProfileProblem {
    let before = |at: usize| text.bytes().take(at).filter(|byte| *byte == b'\n').count();
    let line = error.span().map_or(1, |span| before(span.start) + 1);
    let fix = "the keys are cluster, seeds, dc, ca, certificate, key, admin_certificate, admin_key, level, deadline";
    ProfileProblem::new(&format!("line {line}"), error.message(), fix)
}

impl ProfileProblem {
    fn new(key: &str, found: &str, fix: &str) -> Self {
        Self { key: key.to_owned(), found: found.to_owned(), fix: fix.to_owned() }
    }
}

impl fmt::Display for ProfileProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, found, fix } = self;
        write!(f, "{key}: {found} ({fix})")
    }
}

fn at(path: Option<&Path>) -> String {
    path.map(|path| format!(" {}", path.display())).unwrap_or_default()
}

fn list(problems: &[ProfileProblem]) -> String {
    let lines: Vec<String> = problems.iter().map(ProfileProblem::to_string).collect();
    lines.join("; ")
}
