//! The lock of a running backup. It excludes only the deletion of data: any number of backups can run at once.

use std::time::Duration;

use crate::error::{Error, ErrorKind};
use crate::repository::{Folder, Repository};

/// How often the heartbeat is written, so that `prune` can tell the lock from that of a killed process.
const RENEW_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Lock<'a> {
    repository: &'a Repository,
    name: String,
    /// A second object. Rewriting the lock itself could hide that `prune` has removed it.
    heartbeat: String,
}

impl<'a> Lock<'a> {
    pub(super) fn new(repository: &'a Repository, id: &str) -> Self {
        Self {
            repository,
            name: Folder::Locks.name(id),
            heartbeat: Folder::Locks.name(&format!("{id}.1")),
        }
    }

    pub(super) async fn write(&self) -> Result<(), Error> {
        self.repository.write(&self.name, &[]).await.map(drop)
    }

    /// Fails if `prune` has removed the lock, and may therefore be deleting objects of this backup.
    pub(super) async fn check(&self) -> Result<(), Error> {
        let removed = || {
            Error::new(
                ErrorKind::Store,
                format!("the lock {} was removed during the backup", self.name),
                "check the clock and the --lock-timeout of `atoll backup prune`",
            )
        };
        self.repository.read(&self.name).await?.map(drop).ok_or_else(removed)
    }

    /// Resolves only if a renewal fails.
    pub(super) async fn renew_forever(&self) -> Error {
        loop {
            self.repository.host.sleep(RENEW_INTERVAL).await;
            let renewal = async {
                self.check().await?;
                self.repository.write(&self.heartbeat, &[]).await
            };
            if let Err(error) = renewal.await {
                return error;
            }
        }
    }

    pub(super) async fn release(&self) -> Result<(), Error> {
        self.repository.delete(&self.heartbeat).await?;
        self.repository.delete(&self.name).await
    }
}
