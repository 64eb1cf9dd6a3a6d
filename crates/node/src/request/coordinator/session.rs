//! Session guarantees: a put or get must not use older state than its session has seen.
//!
//! Sessions guarantee monotonic writes and writes-follow-reads, so a put is minted only once the local replica has seen the
//! session's versions. Otherwise the new write would appear concurrent with writes that the session already knows. Missing
//! versions are fetched and joined, which supersedes nothing.
//!
//! Writes that have since been purged are not required. Every owner had seen them before the purge frontier was agreed, and a
//! replica that is new or has lost data answers no reads until it has caught up. So the other replicas can answer if the local
//! record is damaged.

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
use crate::store::replica::{ReadSource, ReplicaError};
use crate::telemetry::Arrival;

impl Coordinator {
    /// Returns once the local replica durably covers the session's versions.
    ///
    /// # Errors
    /// [`Failure::SessionBehind`] if no responding replica has them, or an error from the get or from storage. The put was not
    /// written.
    pub(super) async fn catch_up(&self, put: &Put) -> Result<(), Failure> {
        let Put { target, deadline, at_least: Some(session), .. } = put else {
            return Ok(());
        };
        let unpurged = self.unpurged(target, session);
        let session = match &unpurged {
            Some(unpurged) if self.trusts_frontiers(*deadline).await => unpurged,
            _ => session,
        };
        // Read even if the replica is being refilled, because it still accepts puts.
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

    /// The session's context without the versions purged here; `None` if none were purged.
    pub(super) fn unpurged(&self, target: &Target, session: &Context) -> Option<Context> {
        let replica = &self.inner.replica;
        let frontier = replica.frontiers().of(&target.stored, replica.partitions())?;
        let unpurged = frontier.unseen(session, target.keyspace.conflict);
        (unpurged.entries().count() < session.entries().count()).then_some(unpurged)
    }

    /// Whether sessions may rely on this node's purge frontiers. They may not while its replica is being refilled.
    pub(super) async fn trusts_frontiers(&self, deadline: MonoTime) -> bool {
        self.inner.replica.decided(deadline).await;
        self.inner.replica.check_standing(ReadSource::Disk).is_ok()
    }

    /// Fetches a record that covers `session`.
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
            // Sending fails only if the put is no longer waiting for the result.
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
