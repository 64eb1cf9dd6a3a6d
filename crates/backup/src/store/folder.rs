//! A folder as a store.
//!
//! What root writes in another user's folder is assigned to that user, who could otherwise neither read nor prune it.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};
use object_store::local::LocalFileSystem;
use object_store::{ObjectStore, ObjectStoreExt};
use rustix::fs::{AtFlags, Mode, OFlags, mkdirat, openat, renameat, unlinkat};
use rustix::io::Errno;
use tokio::task;

use super::convert::{flatten, listed, unless_absent};
use super::{Listed, Store};

pub(super) struct Folder {
    files: LocalFileSystem,
    /// Set if this process is root and the folder belongs to another user.
    owner: Option<Owner>,
}

#[derive(Clone)]
struct Owner {
    folder: PathBuf,
    uid: u32,
    gid: u32,
}

impl Folder {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        path.read_dir()?;
        let metadata = path.metadata()?;
        let owner =
            Owner { folder: path.canonicalize()?, uid: metadata.uid(), gid: metadata.gid() };
        Ok(Self {
            files: LocalFileSystem::new_with_prefix(path).map_err(flatten)?.with_fsync(true),
            owner: (rustix::process::geteuid().is_root() && owner.uid != 0).then_some(owner),
        })
    }
}

impl Store for Folder {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let name = object_store::path::Path::from(name);
            if let Some(owner) = self.owner.clone() {
                let name = name.clone();
                let bytes = bytes.clone();
                match task::spawn_blocking(move || owner.put(name.as_ref(), &bytes)).await? {
                    Err(error) if prevents_chown(&error) => {}
                    result => return result,
                }
            }
            self.files.put(&name, bytes.into()).await.map(drop).map_err(flatten)
        })
    }

    fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<Option<Bytes>>> {
        let read = async move { self.files.get(&name.into()).await?.bytes().await };
        Box::pin(async move { unless_absent(read.await).map_err(flatten) })
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            unless_absent(self.files.delete(&name.into()).await).map(drop).map_err(flatten)
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> BoxStream<'a, io::Result<Listed>> {
        self.files.list(Some(&folder.into())).map_ok(listed).map_err(flatten).boxed()
    }
}

impl Owner {
    /// Writes a file atomically and durably. It has its owner before it becomes visible.
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let mut parts = name.split('/');
        let name = parts.next_back().unwrap_or(name);
        let folder = parts
            .try_fold(File::open(&self.folder)?, |parent, part| self.subfolder(&parent, part))?;
        let (mut file, temporary) = create_temporary(&folder, name)?;
        let mut publish = || {
            fchown(&file, Some(self.uid), Some(self.gid))?;
            file.write_all(bytes)?;
            file.sync_all()?;
            renameat(&folder, &temporary, &folder, name).map_err(io::Error::from)
        };
        publish().inspect_err(|_| _ = unlinkat(&folder, &temporary, AtFlags::empty()))?;
        folder.sync_all()
    }

    /// Opens or creates a subfolder. Following a symbolic link would give the owner a folder outside the repository.
    fn subfolder(&self, parent: &File, name: &str) -> io::Result<File> {
        match mkdirat(parent, name, Mode::from_raw_mode(0o777)) {
            Ok(()) => parent.sync_all()?,
            Err(Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
        let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let folder = File::from(openat(parent, name, flags, Mode::empty())?);
        if folder.metadata()?.uid() == 0 {
            fchown(&folder, Some(self.uid), Some(self.gid))?;
        }
        Ok(folder)
    }
}

/// Creates `NAME#NUMBER`, which listings skip.
fn create_temporary(folder: &File, name: &str) -> io::Result<(File, String)> {
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    for number in 1..=u16::MAX {
        let temporary = format!("{name}#{number}");
        match openat(folder, &temporary, flags, Mode::from_raw_mode(0o666)) {
            Err(Errno::EXIST) => {}
            file => return Ok((file?.into(), temporary)),
        }
    }
    Err(Errno::EXIST.into())
}

/// Whether a subfolder is a symbolic link, or the file system cannot change owners.
fn prevents_chown(error: &io::Error) -> bool {
    let errors = [
        Errno::LOOP,
        Errno::NOTDIR,
        Errno::PERM,
        Errno::ACCESS,
        Errno::INVAL,
        Errno::NOTSUP,
        Errno::NOSYS,
    ];
    Errno::from_io_error(error).is_some_and(|errno| errors.contains(&errno))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{chown, symlink};

    use super::*;

    #[tokio::test]
    async fn root_assigns_new_objects_to_the_owner_of_the_folder() {
        let root = tempfile::tempdir().unwrap();
        let outside = tempfile::tempdir().unwrap();
        if chown(&root, Some(4242), Some(4343)).is_err() {
            return eprintln!("not run: changing owners needs root");
        }
        symlink(&outside, root.path().join("link")).unwrap();
        let store = Folder::open(root.path()).unwrap();
        for name in ["data/00/a", "data/00/a", "link/b"] {
            store.put(name, name.into()).await.unwrap();
            assert_eq!(store.get(name).await.unwrap().unwrap(), name);
        }
        for name in ["data", "data/00", "data/00/a"] {
            let metadata = root.path().join(name).metadata().unwrap();
            assert_eq!((metadata.uid(), metadata.gid()), (4242, 4343), "{name}");
        }
        assert_eq!(root.path().join("data/00").read_dir().unwrap().count(), 1);
        assert_eq!(outside.path().metadata().unwrap().uid(), 0);
    }
}
