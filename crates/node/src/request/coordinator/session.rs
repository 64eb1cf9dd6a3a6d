//! Session guarantees: a put, edit or get must not use older state than its session has seen.
//!
//! Sessions guarantee monotonic writes and writes-follow-reads, so a put is minted only once the local replica has seen the
//! session's versions. Otherwise the new write would appear concurrent with writes that the session already knows. Missing
//! versions are fetched and joined, which supersedes nothing.
//!
//! Writes that have since been purged are not required. Every owner had seen them before the purge frontier was agreed, and a
//! replica that is new or has lost data answers no reads until it has caught up. So the other replicas can answer if the local
//! record is damaged.
//!
//! In a merged keyspace, a put cancels the additions in the local record, because a context contains no totals. It first
//! reads the key at its own level, so that it cancels every addition that a get would have shown.

use atoll_protocol::limits::Limit;
use atoll_protocol::put::ReadFirst;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::time::MonoTime;
use atoll_protocol::version::Context;
use atoll_protocol::wire::{Failure, QuorumKind};

use super::failure::overloaded;
use super::{Coordinator, Get, Put, Target};
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::{ReadSource, ReplicaError};
use crate::telemetry::Arrival;

/// The remaining time is divided by this to get the timeout of the read before a sloppy put, so that the put can still reach
/// fallback nodes.
const SLOPPY_READ_DIVISOR: u32 = 4;

impl Coordinator {
    /// Returns once the local replica durably covers the versions that `read` requires.
    ///
    /// # Errors
    /// [`Failure::SessionBehind`] if no responding replica has them, or an error from the get or from storage. The put was not
    /// written.
    pub(super) async fn catch_up(&self, put: &Put, read: ReadFirst) -> Result<(), Failure> {
        let Put { target, deadline, context, at_least, .. } = put;
        let both = (read == ReadFirst::Key).then(|| with_session(context, at_least.as_ref()));
        let session = both.as_ref().or(at_least.as_ref()).unwrap_or(context);
        // After this get, the local record includes its result. If that covers the session, no second read is needed.
        if read == ReadFirst::Key
            && let Some(found) = Box::pin(self.read_before_replacing(put)).await?
            && found.has_seen(session)
        {
            return Ok(());
        }
        let unpurged = self.unpurged(target, session);
        let session = match &unpurged {
            Some(unpurged) if self.trusts_frontiers(*deadline).await => unpurged,
            _ => session,
        };
        let own = self.own_record(target).await?;
        let has_seen = match &own {
            Some(record) => record.has_seen(session),
            None => session.entries().next().is_none(),
        };
        if has_seen || seeded_bug(Mutant::SessionPutForgotten) {
            return Ok(());
        }
        let found = self.fetch(self.get_for(put), session).await?;
        self.store_found(put, &found).await
    }

    /// Joins the result of a get at the level of `put` into the local record, and returns that result unless it is empty. A
    /// sloppy put continues if the get fails.
    async fn read_before_replacing(&self, put: &Put) -> Result<Option<Record>, Failure> {
        let mut get = self.get_for(put);
        let is_sloppy = put.quorum == QuorumKind::Sloppy;
        if is_sloppy {
            let now = get.arrival.at;
            get.deadline = now.after(put.deadline.since(now) / SLOPPY_READ_DIVISOR);
        }
        let found = match self.await_get(get).await {
            Ok(found) => found.record,
            Err(_) if is_sloppy => return Ok(None),
            Err(failure) => return Err(failure),
        };
        if found.is_empty() {
            return Ok(None);
        }
        if !self.own_record(&put.target).await?.is_some_and(|own| own.absorbs(&found)) {
            for piece in found.pieces() {
                self.store_found(put, &piece).await?;
            }
        }
        Ok(Some(found))
    }

    /// Reads the local record, even if the replica is being refilled, because it still accepts puts.
    pub(in crate::request) async fn own_record(
        &self,
        target: &Target,
    ) -> Result<Option<Record>, Failure> {
        self.inner.replica.read_own(&target.stored).await.map_err(|error| match error {
            ReplicaError::Overloaded(limit) => overloaded(limit),
            error => storage(&error),
        })
    }

    async fn store_found(&self, put: &Put, found: &Record) -> Result<(), Failure> {
        let applied = self.inner.replica.apply(put.target.stored.clone(), found.encode());
        match self.inner.env.until(put.deadline, applied).await {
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

    /// Fetches a record that covers `session`, with the key and deadline of `get`.
    pub(in crate::request) async fn fetch(
        &self,
        get: Get,
        session: &Context,
    ) -> Result<Record, Failure> {
        let get = Get { level: Level::One, at_least: Some(session.clone()), ..get };
        match self.await_get(get).await {
            Ok(found) => Ok(found.record),
            Err(Failure::Deadline { answered, .. }) => Err(Failure::SessionBehind { answered }),
            Err(Failure::Unavailable { alive, .. }) => {
                Err(Failure::SessionBehind { answered: alive })
            }
            Err(failure) => Err(failure),
        }
    }

    /// A get with the key, level and deadline of `put`.
    fn get_for(&self, put: &Put) -> Get {
        let arrival = Arrival { at: self.inner.env.mono(), trace: put.arrival.trace };
        Get::plain(put.target.clone(), put.level, put.local, put.deadline, arrival)
    }
}

/// The versions in either `context` or `session`.
pub(in crate::request) fn with_session(context: &Context, session: Option<&Context>) -> Context {
    let mut both = Context::new(context.token());
    for part in session.into_iter().chain([context]) {
        part.entries().for_each(|(incarnation, counter)| both.observe(incarnation, counter));
        both.observe_timestamp(part.timestamp());
    }
    both
}

fn storage(error: &ReplicaError) -> Failure {
    Failure::Storage { detail: error.to_string() }
}
