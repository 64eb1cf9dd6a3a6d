//! Sessions: a put or get must not go behind what its session saw.
//!
//! A put is minted only once the own replica has seen what the session saw. Otherwise the new write would be a sibling of
//! writes that its session knows, as if it had been made before them: sessions promise monotonic writes, and writes that
//! follow reads. What the session saw is fetched and joined; that supersedes nothing.
//!
//! Writes that were purged since the session saw them are no longer looked for: every replica under the purge frontier has
//! seen them. That holds for an answer only if the own record is part of it, so the own record must be readable.

use atoll_protocol::limits::Limit;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::time::MonoTime;
use atoll_protocol::version::Context;
use atoll_protocol::wire::Failure;
use tokio::sync::oneshot;

use super::failure::overloaded;
use super::{Coordinator, Get, Put, Target};
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::ReplicaError;
use crate::telemetry::Arrival;

impl Coordinator {
    /// Returns once the own replica has durably seen what the session saw.
    ///
    /// # Errors
    /// [`Failure::SessionBehind`] if no replica that answers has; what a get or storage says otherwise. Nothing of the put was
    /// written.
    pub(super) async fn catch_up(&self, put: &Put) -> Result<(), Failure> {
        let Put { target, deadline, at_least: Some(session), .. } = put else {
            return Ok(());
        };
        let unpurged = self.unpurged(target, session);
        let session = match &unpurged {
            Some(unpurged) if self.can_read_own(target, *deadline).await? => unpurged,
            _ => session,
        };
        // Also of a replica that is being filled: it takes puts.
        let own = match self.inner.replica.read_own(&target.stored).await {
            Ok(own) => own,
            Err(ReplicaError::Overloaded(limit)) => return Err(overloaded(limit)),
            Err(error) => return Err(storage(&error)),
        };
        let has_seen = match &own {
            Some(record) => record.has_seen(session),
            None => session.entries().next().is_none(),
        };
        if has_seen || seeded_bug(Mutant::SessionPutForgotten) {
            return Ok(());
        }
        let found = self.fetch(put, session).await?;
        let applied = self.inner.replica.apply(target.stored.clone(), found.encode());
        match self.inner.env.until(*deadline, applied).await {
            Some(Ok(_)) => Ok(()),
            Some(Err(ReplicaError::Overloaded(limit))) => Err(overloaded(limit)),
            Some(Err(ReplicaError::Stopping)) => Err(self.stopping()),
            Some(Err(error)) => Err(storage(&error)),
            None => Err(overloaded(Limit::StripeQueue)),
        }
    }

    /// What a session saw without what was purged here since; `None` if nothing was.
    pub(super) fn unpurged(&self, target: &Target, session: &Context) -> Option<Context> {
        let replica = &self.inner.replica;
        let frontier = replica.frontiers().of(&target.stored, replica.partitions())?;
        let unpurged = frontier.unseen(session, target.keyspace.conflict);
        (unpurged.entries().count() < session.entries().count()).then_some(unpurged)
    }

    /// Whether this node's record of a key can be read, from memory or from the disk.
    ///
    /// # Errors
    /// [`Failure::Overloaded`] if too many reads from the disk are under way.
    pub(super) async fn can_read_own(
        &self,
        target: &Target,
        deadline: MonoTime,
    ) -> Result<bool, Failure> {
        match self.inner.replica.read_anywhere(&target.stored, deadline).await {
            Ok(_) => Ok(true),
            Err(ReplicaError::Overloaded(limit)) => Err(overloaded(limit)),
            Err(_) => Ok(false),
        }
    }

    /// A record that has seen what the session saw.
    async fn fetch(&self, put: &Put, session: &Context) -> Result<Record, Failure> {
        let (sender, answered) = oneshot::channel();
        let get = Get {
            target: put.target.clone(),
            level: Level::One,
            local: put.local,
            at_least: Some(session.clone()),
            ttl: None,
            deadline: put.deadline,
            arrival: Arrival { at: self.inner.env.mono(), trace: put.arrival.trace },
        };
        self.get(get, move |result| {
            // The put may have ended.
            let _ = sender.send(result);
        });
        match answered.await {
            Ok(Ok(found)) => Ok(found.record),
            Ok(Err(Failure::Deadline { answered, .. })) => Err(Failure::SessionBehind { answered }),
            Ok(Err(Failure::Unavailable { alive, .. })) => {
                Err(Failure::SessionBehind { answered: alive })
            }
            Ok(Err(failure)) => Err(failure),
            Err(_) => Err(self.stopping()),
        }
    }
}

fn storage(error: &ReplicaError) -> Failure {
    Failure::Storage { detail: error.to_string() }
}
