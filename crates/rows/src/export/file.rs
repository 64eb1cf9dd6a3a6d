//! A file that appears under its name only when it is complete and durable.

use std::fs::{File, Permissions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

/// A temporary file beside its target. Dropping it leaves the target unchanged.
#[derive(Debug)]
pub struct AtomicFile {
    temporary: BufWriter<NamedTempFile>,
    target: PathBuf,
}

impl AtomicFile {
    /// Starts to replace `path`. A symbolic link is followed, and an existing file's permissions are kept.
    ///
    /// # Errors
    /// `path` is not a regular file, or its directory is not writable.
    pub fn create(path: &Path) -> io::Result<Self> {
        let (target, existing) = match path.metadata() {
            Ok(found) if found.is_file() => (path.canonicalize()?, Some(found.permissions())),
            Ok(_) => return Err(io::Error::other("it is not a regular file")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                (std::path::absolute(path)?, None)
            }
            Err(error) => return Err(error),
        };
        let temporary = tempfile::Builder::new()
            .prefix("atoll-export-")
            .suffix(".partial")
            .permissions(existing.clone().unwrap_or(Permissions::from_mode(0o666)))
            .tempfile_in(directory(&target))?;
        if let Some(permissions) = existing {
            // Creation applied the umask.
            temporary.as_file().set_permissions(permissions)?;
        }
        Ok(Self { temporary: BufWriter::new(temporary), target })
    }

    /// Syncs the file and renames it to its target.
    ///
    /// # Errors
    /// The operating system's.
    pub fn commit(self) -> io::Result<()> {
        let temporary = self.temporary.into_inner()?;
        temporary.as_file().sync_all()?;
        temporary.persist(&self.target)?;
        File::open(directory(&self.target))?.sync_all()
    }
}

impl Write for AtomicFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.temporary.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.temporary.flush()
    }
}

fn directory(file: &Path) -> &Path {
    file.parent().unwrap_or(Path::new("/"))
}
