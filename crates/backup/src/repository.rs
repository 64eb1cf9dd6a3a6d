//! A repository: the folders of a store, with timeouts and encryption.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::units::format_span;
use bytes::Bytes;
use futures_util::TryStreamExt;

use crate::error::{Error, ErrorKind};
use crate::format::changes::Link;
use crate::format::{Key, Manifest, ObjectRef, envelope};
use crate::host::{Host, timeout};
use crate::store::{Listed, Store};

/// Ends the name of every object. Other files in the store are never read or deleted.
const SUFFIX: &str = ".atoll";

/// A place with backups.
pub struct Repository {
    store: Arc<dyn Store>,
    pub(crate) host: Arc<dyn Host>,
    key: Option<Arc<Key>>,
    timeout: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Folder {
    /// Manifests of unfinished backups, from which the next backup starts.
    Checkpoints,
    /// Manifests of finished backups.
    Backups,
    /// The lock and the heartbeat of each running backup.
    Locks,
    Data,
    /// An empty object for each object with data or changes that `verify` found damaged, or without its predecessor.
    Damaged,
    /// The change log. Earlier releases never list it.
    Changes,
}

/// The data objects of a repository, with their sizes.
pub(crate) struct Inventory(pub(crate) BTreeMap<String, u64>);

impl Folder {
    fn as_str(self) -> &'static str {
        match self {
            Self::Checkpoints => "checkpoints",
            Self::Backups => "backups",
            Self::Locks => "locks",
            Self::Data => "data",
            Self::Damaged => "damaged",
            Self::Changes => "changes",
        }
    }

    /// The name of the object `id` in this folder.
    pub(crate) fn name(self, id: &str) -> String {
        format!("{}/{id}{SUFFIX}", self.as_str())
    }

    fn id_in(self, name: &str) -> Option<&str> {
        let id = name.strip_prefix(self.as_str())?.strip_prefix('/')?.strip_suffix(SUFFIX)?;
        // Another repository may be nested in this folder, and macOS adds `._` files to shares.
        let is_own = |byte: u8| byte.is_ascii_hexdigit() || b"TZ.-/".contains(&byte);
        id.bytes().all(is_own).then_some(id)
    }
}

impl Inventory {
    /// Checks that `object` exists with its size, and is not among the `damaged` ones.
    pub(crate) fn check_usable(
        &self,
        object: &ObjectRef,
        damaged: &BTreeSet<String>,
    ) -> Result<(), Error> {
        if damaged.contains(&object.name) {
            return Err(Error::damaged(&object.name, "failed verification"));
        }
        self.check(object)
    }

    /// Checks that `object` exists with its size.
    pub(crate) fn check(&self, object: &ObjectRef) -> Result<(), Error> {
        match self.0.get(&object.name) {
            None => Err(Error::missing(&object.name)),
            Some(bytes) if *bytes == object.bytes => Ok(()),
            Some(bytes) => Err(Error::damaged(
                &object.name,
                format!("is damaged: it has {bytes} bytes instead of {}", object.bytes),
            )),
        }
    }
}

impl Repository {
    /// The repository in `store`. A call to the store that takes longer than `timeout` ends the command.
    pub fn new(
        store: Arc<dyn Store>,
        host: Arc<dyn Host>,
        key: Option<Key>,
        timeout: Duration,
    ) -> Self {
        Self { store, host, key: key.map(Arc::new), timeout }
    }

    /// The IDs of the finished backups, in ascending order.
    ///
    /// # Errors
    /// The store fails.
    pub async fn backups(&self) -> Result<Vec<String>, Error> {
        Ok(self.list(Folder::Backups).await?.into_keys().collect())
    }

    /// The manifest of the backup `id`.
    ///
    /// # Errors
    /// There is no such backup, the manifest is damaged, or the key is wrong.
    pub async fn manifest(&self, id: &str) -> Result<Manifest, Error> {
        self.read_manifest(&Folder::Backups.name(id))
            .await?
            .ok_or_else(|| not_found(format!("the repository has no backup {id}")))
    }

    /// A repository with the same key in another store.
    pub(crate) fn with_store(&self, store: Arc<dyn Store>) -> Self {
        Self { store, host: self.host.clone(), key: self.key.clone(), timeout: self.timeout }
    }

    /// The objects of `folder` by ID.
    pub(crate) async fn list(&self, folder: Folder) -> Result<BTreeMap<String, Listed>, Error> {
        let (mut stream, mut objects) = (self.store.list(folder.as_str()), BTreeMap::new());
        while let Some(object) = self.call("list", folder.as_str(), stream.try_next()).await? {
            if let Some(id) = folder.id_in(&object.name) {
                objects.insert(id.to_owned(), object);
            }
        }
        Ok(objects)
    }

    pub(crate) async fn inventory(&self) -> Result<Inventory, Error> {
        Ok(Inventory(
            self.list(Folder::Data)
                .await?
                .into_values()
                .map(|object| (object.name, object.bytes))
                .collect(),
        ))
    }

    /// The names of the objects that are marked as damaged.
    pub(crate) async fn damaged(&self) -> Result<BTreeSet<String>, Error> {
        let folder = |id: &str| Link::parse(id).map_or(Folder::Data, |_| Folder::Changes);
        Ok(self.list(Folder::Damaged).await?.keys().map(|id| folder(id).name(id)).collect())
    }

    /// The content of an object; `None` if there is none.
    pub(crate) async fn read(&self, name: &str) -> Result<Option<Bytes>, Error> {
        let object = self.call("read", name, self.store.get(name)).await?;
        object.map(|object| envelope::open(self.key.as_deref(), name, &object)).transpose()
    }

    pub(crate) async fn read_data(&self, object: &ObjectRef) -> Result<Bytes, Error> {
        self.read(&object.name).await?.ok_or_else(|| Error::missing(&object.name))
    }

    pub(crate) async fn read_manifest(&self, name: &str) -> Result<Option<Manifest>, Error> {
        let parsed =
            self.read(name).await?.map(|content| serde_json::from_slice(&content)).transpose();
        parsed.map_err(|error| Error::damaged(name, format!("is not a manifest: {error}")))
    }

    /// Writes an object, and returns its size in the store.
    pub(crate) async fn write(&self, name: &str, content: &[u8]) -> Result<u64, Error> {
        self.write_version(envelope::VERSION, name, content).await
    }

    async fn write_version(&self, version: u8, name: &str, content: &[u8]) -> Result<u64, Error> {
        let key = self.key.clone();
        let own_name = name.to_owned();
        let content = content.to_vec();
        let seal = move || envelope::seal(version, key.as_deref(), &own_name, &content);
        let object = self.host.compress(Box::new(seal)).await?;
        let bytes = object.len() as u64;
        self.call("write", name, self.store.put(name, object)).await.map(|()| bytes)
    }

    /// Writes a data object under a random name. Its first byte names a subfolder, so that no folder gets too large.
    pub(crate) async fn write_data(&self, content: &[u8]) -> Result<ObjectRef, Error> {
        let (high, low) = (self.host.random(), self.host.random());
        let name = Folder::Data.name(&format!("{:02x}/{high:016x}{low:016x}", high >> 56));
        Ok(ObjectRef { bytes: self.write(&name, content).await?, name })
    }

    pub(crate) async fn write_manifest(
        &self,
        name: &str,
        manifest: &Manifest,
    ) -> Result<(), Error> {
        let has_databases = manifest.keyspaces.iter().any(|keyspace| keyspace.database.is_some());
        let version =
            if has_databases { envelope::VERSION_WITH_DATABASES } else { envelope::VERSION };
        self.write_version(
            version,
            name,
            &serde_json::to_vec(manifest).expect("the keys of its maps are names"),
        )
        .await
        .map(drop)
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<(), Error> {
        self.call("delete", name, self.store.delete(name)).await
    }

    async fn call<T>(
        &self,
        verb: &str,
        name: &str,
        call: impl Future<Output = io::Result<T>>,
    ) -> Result<T, Error> {
        let result = if self.store.enforces_timeout() {
            Some(call.await)
        } else {
            timeout(&*self.host, self.timeout, call).await
        };
        let (reason, fix) = match result {
            Some(Ok(result)) => return Ok(result),
            Some(Err(error)) => (
                error.to_string(),
                "check the store's address, credentials, permissions and free space",
            ),
            None => (
                format!("no answer within {}", format_span(self.timeout)),
                "check the store and the network, or raise --timeout",
            ),
        };
        Err(Error::new(
            ErrorKind::Store,
            format!("cannot {verb} {name} in the repository: {reason}"),
            fix,
        ))
    }
}

/// The name of the object that marks the object `name` as damaged.
pub(crate) fn damage_marker(name: &str) -> Option<String> {
    Folder::Data
        .id_in(name)
        .or_else(|| Folder::Changes.id_in(name))
        .map(|id| Folder::Damaged.name(id))
}

pub(crate) fn not_found(cause: impl Into<String>) -> Error {
    Error::new(
        ErrorKind::NotFound,
        cause,
        "check the repository's location; `atoll backup list` shows what it has",
    )
}
