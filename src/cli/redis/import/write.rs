//! Writes imported keys to Atoll, with retries.

use std::time::Duration;

use atoll_client::window::{Slot, Window, feedback_of};
use atoll_client::{Error as ClientError, ErrorCode, Invalid, Keyspace, Level, Put};
use atoll_protocol::ids::KeyspaceId;
use futures_util::StreamExt;

use super::read::Entry;
use super::totals::Totals;
use crate::cli::retry;

pub(super) struct Writer {
    pub(super) keyspace: Keyspace,
    pub(super) id: KeyspaceId,
    pub(super) timeout: Duration,
    pub(super) replaces: bool,
    pub(super) window: Window,
}

impl Writer {
    pub(super) async fn write_all(
        &self,
        entries: Vec<Entry>,
        totals: &mut Totals,
    ) -> Result<(), ClientError> {
        let sized = entries.iter().map(|entry| (entry.data.len(), entry)).collect();
        let write = |slot, entry| async move { (entry, self.write(slot, entry).await) };
        let mut writes = self.window.run_all(sized, write);
        while let Some((entry, result)) = writes.next().await {
            match result {
                Ok(()) => totals.copied += 1,
                Err(ClientError::ConditionFailed { .. }) => totals.kept += 1,
                Err(
                    ClientError::Invalid(invalid)
                    | ClientError::Failed {
                        failure: atoll_client::Failure::Invalid(invalid), ..
                    },
                ) if !matches!(
                    invalid,
                    Invalid::UnknownKeyspace { .. } | Invalid::Level { .. }
                ) =>
                {
                    totals.skip(&entry.key, invalid)
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn write(&self, mut slot: Slot, entry: &Entry) -> Result<(), ClientError> {
        let mut backoff = retry::Backoff::default();
        while let Err(error) = slot.send(self.timeout, |_| self.attempt(entry), feedback_of).await {
            tokio::time::sleep(backoff.pause(&error).ok_or(error)?).await;
        }
        Ok(())
    }

    fn put(&self, entry: &Entry) -> Put {
        let put = self
            .keyspace
            .put(&entry.key, entry.data.clone())
            .value_type(entry.value_type)
            .level(Level::Quorum)
            .deadline(self.timeout);
        entry.expires_at.into_iter().fold(put, Put::expires_at)
    }

    async fn attempt(&self, entry: &Entry) -> Result<(), ClientError> {
        let put = self.put(entry);
        if self.id.is_serial() {
            return if self.replaces { put } else { put.if_absent() }.await.map(drop);
        }
        let found = self
            .keyspace
            .get(&entry.key)
            .with_types()
            .level(Level::Quorum)
            .deadline(self.timeout)
            .await?;
        if !self.replaces && !found.is_none() {
            return Err(ClientError::ConditionFailed { current: None });
        }
        match put.resolves(&found).await {
            // The keyspace is merged, and a client has written the key since the get.
            Err(error) if error.code() == Some(ErrorCode::StaleContext) => {
                if self.replaces {
                    self.put(entry).await.map(drop)
                } else {
                    Err(ClientError::ConditionFailed { current: None })
                }
            }
            result => result.map(drop),
        }
    }
}
