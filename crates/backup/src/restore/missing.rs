//! Restores the missing keys of a keyspace that clients are using.
//!
//! Each key is read, and written only if it has no value. The write is a backfill (`protocol::record`), which loses to any write that the
//! read has not seen. Repeating the command resumes it.

use std::time::Duration;

use atoll_protocol::keyspace::Conflict;
use atoll_protocol::version::{Context, Timestamp};
use atoll_protocol::wire::{Catalog, Failure, Invalid, PutRequest};
use futures_util::future::try_join_all;

use super::source::Source;
use super::target::{RESTORE_ELSEWHERE, Target};
use super::write::Held;
use super::{Job, RestoredCounts};
use crate::cluster::SendError;
use crate::error::Error;
use crate::format::{Entry, KeyspaceBackup};
use crate::host::Event;

/// How often a key is read and written while a replica has a write that the read does not return.
const ATTEMPTS: u32 = 5;

/// The pause between these attempts.
const RETRY_DELAY: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Written,
    Existing,
    Refused,
}

impl Job<'_> {
    pub(super) async fn add_missing_keys(
        &self,
        selected: &[&KeyspaceBackup],
        catalog: &Catalog,
    ) -> Result<Vec<RestoredCounts>, Error> {
        let targets = selected.iter().map(|backup| self.live_target(backup, catalog));
        let targets: Vec<_> = targets.collect::<Result<_, _>>()?;
        for target in &targets {
            self.check_data_types(target, RESTORE_ELSEWHERE).await?;
        }
        self.repository
            .host
            .report(Event::Begin(selected.iter().map(|backup| self.bytes(backup)).sum()));
        let mut counts = Vec::new();
        for target in &targets {
            counts.push(self.add_to(target).await.map_err(|error| {
                error.and_fix("some keys may have been restored; repeat the command to continue")
            })?);
        }
        Ok(counts)
    }

    async fn add_to(&self, target: &Target<'_>) -> Result<RestoredCounts, Error> {
        let mut source = Source::new(self, target);
        while let Some(batch) = source.next_batch().await? {
            let bytes = self.throttle(&batch).await;
            for outcome in
                try_join_all(batch.iter().map(|entry| self.add_key(target, entry))).await?
            {
                source.counts.keys -= u64::from(outcome != Outcome::Written);
                source.counts.existing_keys += u64::from(outcome == Outcome::Existing);
                source.counts.refused_keys += u64::from(outcome == Outcome::Refused);
            }
            self.repository.host.report(Event::Advance { units: 0, bytes });
        }
        source.finish()
    }

    async fn add_key(&self, target: &Target<'_>, entry: &Entry) -> Result<Outcome, Error> {
        let mut attempt = 1;
        let reason = loop {
            let (context, held) = self.get(target, entry).await?;
            if held == Held::Other {
                let (key, keyspace) = (entry.key.escape_ascii(), &target.name);
                self.notify(&format!("kept: key `{key}` of keyspace `{keyspace}` has another value than in the backup"));
            }
            if held != Held::Nothing {
                return Ok(Outcome::Existing);
            }
            match self.backfill(target, entry, &decode(&context)?).await {
                Ok(()) => return Ok(Outcome::Written),
                Err(SendError::Failed(Failure::Invalid(Invalid::Context { .. })))
                    if attempt < ATTEMPTS =>
                {
                    attempt += 1
                }
                Err(SendError::Failed(Failure::Invalid(
                    reason @ (Invalid::Context { .. }
                    | Invalid::TooLarge { .. }
                    | Invalid::TooManySiblings { .. }),
                ))) => break reason,
                Err(error) => return Err(error.into()),
            }
            self.repository.host.sleep(RETRY_DELAY).await;
        };
        self.notify(&format!(
            "refused: key `{}` of keyspace `{}`: {reason}",
            entry.key.escape_ascii(),
            target.name
        ));
        Ok(Outcome::Refused)
    }

    /// Writes the values of `entry` in their order, over the deletions that `read` covers.
    async fn backfill(
        &self,
        target: &Target<'_>,
        entry: &Entry,
        read: &Context,
    ) -> Result<(), SendError> {
        // A sibling that is older than the deletion survives it, and must not be hidden either.
        let mut after = match target.keyspace.conflict {
            Conflict::Lww => read.timestamp(),
            Conflict::Siblings => Timestamp::default(),
        };
        for value in &entry.values {
            let context = Some(read.backfill(after).encode());
            let put = PutRequest { context, ..self.put_request(target, &entry.key, value) };
            after = decode(&self.put(put, value).await?).map_err(SendError::Permanent)?.timestamp();
        }
        Ok(())
    }
}

fn decode(context: &[u8]) -> Result<Context, Error> {
    Context::decode_any(context).map_err(|_| Error::bad_reply())
}
