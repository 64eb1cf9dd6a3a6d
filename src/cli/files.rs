//! File operations of the set-up commands. Files appear atomically, and are private until they have their final permissions.

use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

use super::exit::Error;

/// The mode of a file with a secret.
pub(super) const PRIVATE: u32 = 0o600;

/// The mode of other files.
pub(super) const PUBLIC: u32 = 0o644;

/// The file that [`lock`] creates.
pub(super) const LOCK: &str = ".lock";

/// A durable temporary file that will replace its target. Dropping it leaves the target unchanged.
pub(super) struct Draft {
    file: NamedTempFile,
    target: PathBuf,
}

impl Draft {
    /// Keeps the owner and mode of an existing `path`. A new file gets `mode`.
    pub(super) fn new(path: &Path, content: &[u8], mode: u32) -> Result<Self, Error> {
        let existing: Option<Metadata> = fs::metadata(path).ok();
        let mode: u32 = existing.as_ref().map_or(mode, |file| file.mode() & 0o777);
        Self::owned(path, content, mode, existing.as_ref())
    }

    /// Uses `mode`, and the user and group of `owner`.
    pub(super) fn owned(
        path: &Path,
        content: &[u8],
        mode: u32,
        owner: Option<&Metadata>,
    ) -> Result<Self, Error> {
        // A symbolic link stays in place.
        let target: PathBuf = path.canonicalize().unwrap_or_else(|_| path.to_path_buf());
        let write = || -> io::Result<NamedTempFile> {
            let mut file: NamedTempFile = NamedTempFile::new_in(parent(&target))?;
            file.write_all(content)?;
            if let Some(owner) = owner {
                fchown(&file, Some(owner.uid()), Some(owner.gid()))?;
            }
            file.as_file().set_permissions(Permissions::from_mode(mode))?;
            file.as_file().sync_all()?;
            Ok(file)
        };
        Ok(Self { file: write().map_err(failed("write", path))?, target })
    }

    pub(super) fn commit(self) -> Result<(), Error> {
        self.file
            .persist(&self.target)
            .map_err(|error| failed("write", &self.target)(error.error))?;
        sync_parent(&self.target)
    }
}

/// Creates or replaces a file.
pub(super) fn write(path: &Path, content: impl AsRef<[u8]>, mode: u32) -> Result<(), Error> {
    Draft::new(path, content.as_ref(), mode)?.commit()
}

/// Creates a file without secrets, unless it exists.
pub(super) fn write_if_missing(path: &Path, content: impl AsRef<[u8]>) -> Result<(), Error> {
    if path.exists() { Ok(()) } else { write(path, content, PUBLIC) }
}

/// Reads a text file of at most 1 MiB.
pub(super) fn read(path: &Path) -> Result<String, Error> {
    atoll_quic::read_config_file(path).map_err(failed("read", path))
}

/// Creates a directory and its parents with mode 0700.
pub(super) fn create_dir(path: &Path) -> Result<(), Error> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(failed("create", path))
}

/// Creates the directory `path` with all that `fill` writes, or not at all.
pub(super) fn create_dir_with(
    path: &Path,
    fill: impl FnOnce(&Path) -> Result<(), Error>,
) -> Result<(), Error> {
    let draft: tempfile::TempDir = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(parent(path))
        .map_err(failed("create", path))?;
    fill(draft.path())?;
    fs::rename(draft.path(), path).map_err(failed("create", path))?;
    sync_parent(path)
}

/// The sorted entries of `dir`, without hidden ones. Empty if it is not a directory.
pub(super) fn entries(dir: &Path) -> Result<Vec<PathBuf>, Error> {
    let mut paths: Vec<PathBuf> = Vec::new();
    if dir.is_dir() {
        for entry in fs::read_dir(dir).map_err(failed("read", dir))? {
            let entry: fs::DirEntry = entry.map_err(failed("read", dir))?;
            if !entry.file_name().as_encoded_bytes().starts_with(b".") {
                paths.push(entry.path());
            }
        }
    }
    paths.sort();
    Ok(paths)
}

/// Waits for other commands that change `dir`, and excludes them until the result is dropped.
pub(super) fn lock(dir: &Path) -> Result<File, Error> {
    let path: PathBuf = dir.join(LOCK);
    File::create(&path).and_then(|file| file.lock().map(|()| file)).map_err(failed("lock", &path))
}

/// The directory that contains `path`.
pub(super) fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

pub(super) fn failed(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> Error + use<> {
    Error::io(format!("{verb} {}", path.display()))
}

pub(super) fn sync_parent(path: &Path) -> Result<(), Error> {
    File::open(parent(path)).and_then(|dir| dir.sync_all()).map_err(failed("sync", path))
}
