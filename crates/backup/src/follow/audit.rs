//! Checks that the repository still has the follower's backups, and all changes since.
//!
//! Each round lists the backups and the damage markers. All objects are listed if these have changed, and otherwise often enough to
//! cost one request per round on average.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use atoll_protocol::time::WallTime;

use super::Follower;
use crate::chain::Chain;
use crate::error::{Error, ErrorKind};
use crate::format::changes::Link;

/// The time between two rounds, in pass intervals.
const AUDIT_INTERVALS: u32 = 60;

/// The names in one reply of S3.
const OBJECTS_PER_LISTING: usize = 1_000;

/// The last round that listed all objects.
#[derive(Default)]
pub(super) struct LastAudit {
    seen: Overview,
    rounds_to_skip: usize,
}

#[derive(Default, PartialEq, Eq)]
struct Overview {
    bases: Vec<String>,
    backups: Vec<String>,
    damaged: BTreeSet<String>,
}

impl Follower<'_> {
    /// A failed check must not stop the recording.
    pub(super) async fn watch_repository(&self) -> Result<Infallible, Error> {
        loop {
            if let Err(error) = self.audit().await {
                self.notify(&format!("cannot check the recorded changes; retrying: {error}"));
            }
            self.repository.host.sleep(AUDIT_INTERVALS * self.options.pass_interval).await;
        }
    }

    /// One round. After a loss, the mark is withdrawn and a backup is needed.
    pub(crate) async fn audit(&self) -> Result<(), Error> {
        let repository = self.repository;
        // Before the listings, which must therefore include all of it.
        let stored = self.log.lock().as_ref().and_then(|log| {
            let bases: Vec<_> = log.bases.iter().map(|base| base.id.clone()).collect();
            Some((log.stored.as_ref()?.0.clone(), bases))
        });
        let Some((head, bases)) = stored else { return Ok(()) };
        let seen = Overview {
            bases,
            backups: repository.backups().await?,
            damaged: repository.damaged().await?,
        };
        if self.last_audit.lock().skips(&seen) {
            return Ok(());
        }
        let inventory = repository.inventory().await?;
        let mut broken = Vec::new();
        for id in &seen.bases {
            let checked = repository.manifest(id).await.and_then(|manifest| {
                manifest
                    .objects()
                    .try_for_each(|object| inventory.check_usable(object, &seen.damaged))
            });
            if is_lost(checked)? {
                broken.push(id.clone());
            }
        }
        let mut chains = repository.chains().await?;
        let objects = inventory.0.len() + chains.values().map(|chain| chain.0.len()).sum::<usize>();
        let chain = chains.remove(&head.chain).unwrap_or_default();
        let intact_from = self.intact_from(&chain, &head, &seen.damaged).await?;
        if self.update(|log| log.discard_bases(&broken, intact_from)) == Some(true) {
            *self.mark.lock() = None;
            self.notify("the recorded changes need a new backup, because their backup or one of their objects is missing or damaged; run `atoll backup verify`");
        }
        *self.last_audit.lock() = LastAudit { seen, rounds_to_skip: objects / OBJECTS_PER_LISTING };
        Ok(())
    }

    /// The earliest time from which all objects up to `head` are usable.
    async fn intact_from(
        &self,
        chain: &Chain,
        head: &Link,
        marked: &BTreeSet<String>,
    ) -> Result<WallTime, Error> {
        let mut time = head.time;
        while let Some((link, _)) = chain.0.get(&time) {
            if marked.contains(&link.name()) && is_lost(self.repository.read_changes(link).await)? {
                break;
            }
            time = link.previous;
        }
        Ok(time.after(Duration::from_micros(1)))
    }
}

impl LastAudit {
    fn skips(&mut self, seen: &Overview) -> bool {
        let skips = self.rounds_to_skip > 0 && self.seen == *seen;
        self.rounds_to_skip -= usize::from(skips);
        skips
    }
}

fn is_lost<T>(read: Result<T, Error>) -> Result<bool, Error> {
    match read {
        Err(error) if matches!(error.kind, ErrorKind::Damaged | ErrorKind::NotFound) => Ok(true),
        other => other.map(|_| false),
    }
}
