//! Detects file changes from metadata, without reading the files.
//!
//! Symbolic links are followed, so retargeting a link counts as a change. That is how Kubernetes updates secrets.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::CredentialPaths;

/// A snapshot of the metadata of several files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stamp(Vec<Option<FileStamp>>);

/// Device, inode, length, and ctime in seconds and nanoseconds.
type FileStamp = (u64, u64, u64, i64, i64);

impl Stamp {
    /// Reads the current metadata of the credential files. Does blocking I/O.
    pub fn of(paths: &CredentialPaths) -> Self {
        let CredentialPaths { ca, certificate, key } = paths;
        let all = [ca, certificate, key, &paths.revoked(), &paths.node_ca()];
        all.into_iter().map(PathBuf::as_path).collect()
    }
}

impl<'a> FromIterator<&'a Path> for Stamp {
    /// Reads the current metadata of `paths`. Does blocking I/O.
    fn from_iter<I: IntoIterator<Item = &'a Path>>(paths: I) -> Self {
        let stamp = |path| {
            let file = fs::metadata(path).ok()?;
            Some((file.dev(), file.ino(), file.len(), file.ctime(), file.ctime_nsec()))
        };
        Self(paths.into_iter().map(stamp).collect())
    }
}
