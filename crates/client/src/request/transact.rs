//! Transactions as functions: their gets become checks, and their writes are buffered.
//!
//! Invariants
//! - A function's result or error is returned only if all its gets belonged to one state of the keyspace.
//! - Nothing is committed while anything can still use the transaction.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::limits::TRANSACTION_TIMEOUT_DEFAULT;
use atoll_protocol::quorum::Level;
use atoll_protocol::serial::{Precondition, Version};
use bytes::Bytes;
use parking_lot::Mutex;

use super::atomic::AtomicBatch;
use super::{BatchRequest, BatchResult, Keyspace};
use crate::dispatch::Limits;
use crate::error::Error;

/// The upper bounds of the random pauses before a function runs again.
const RETRY: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(256));

/// The reads and writes of one call of a function in [`Keyspace::transact`]. Cheap to clone,
/// but no clone may outlive the function.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Transaction {
    keyspace: Keyspace,
    limits: Limits,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// The version and value that each key had when it was first read.
    reads: BTreeMap<Bytes, (Option<Version>, Option<Bytes>)>,
    writes: BTreeMap<Bytes, Buffered>,
}

#[derive(Clone, Debug)]
enum Buffered {
    Set(Bytes, Option<Duration>),
    Delete,
}

impl Keyspace {
    /// Runs `function` as a transaction of this serial keyspace, on up to 100 keys.
    ///
    /// Its writes take effect together, and only if no key that it has read has changed. Otherwise
    /// the function runs again, for up to 5 s, so it must have no other effects. If it returns an
    /// error, nothing is written.
    ///
    /// ```no_run
    /// # use atoll_client::{Error, Keyspace};
    /// # async fn show(users: Keyspace) -> Result<(), Error> {
    /// let is_new = users.transact(|tx| async move {
    ///     if tx.get("email/ada@example.com").await?.is_some() {
    ///         return Ok::<_, Error>(false);
    ///     }
    ///     tx.set("email/ada@example.com", "7");
    ///     tx.set("user/7", "Ada");
    ///     Ok(true)
    /// }).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The function's own error, those of an [atomic batch](AtomicBatch), or
    /// [`Error::NotCommitted`] if other writers kept changing its keys. [`Error::Invalid`] if a task
    /// or a future still holds the [`Transaction`] when the function has ended.
    pub async fn transact<T, E: From<Error>, F: Future<Output = Result<T, E>>>(
        &self,
        function: impl FnMut(Transaction) -> F,
    ) -> Result<T, E> {
        self.transact_within(self.profile.deadline.max(TRANSACTION_TIMEOUT_DEFAULT), function).await
    }

    /// Like [`transact`](Self::transact), with this total time for all calls of `function`.
    ///
    /// # Errors
    /// As for that method.
    pub async fn transact_within<T, E: From<Error>, F: Future<Output = Result<T, E>>>(
        &self,
        deadline: Duration,
        mut function: impl FnMut(Transaction) -> F,
    ) -> Result<T, E> {
        let (limits, mut bound) = (Limits::begin(&self.profile, deadline), Duration::ZERO);
        loop {
            let transaction = Transaction { keyspace: self.clone(), limits, state: Arc::default() };
            let result = function(transaction.clone()).await;
            if result.is_ok() && Arc::strong_count(&transaction.state) > 1 {
                let problem = "the function has ended while a task or future still holds its transaction, so nothing was written; await it, or drop it, inside the function";
                return Err(Error::message(&problem).into());
            }
            let mut state = std::mem::take(&mut *transaction.state.lock());
            if result.is_err() {
                state.writes.clear();
            }
            let conflict = match transaction.end(state).await {
                Ok(()) => return result,
                Err(error) if error.is_changed_read() => error,
                // A get of the function has probably failed for the same reason.
                Err(error) => return result.and(Err(error.into())),
            };
            bound = RETRY.after(bound);
            if limits.left() <= bound + limits.allowed / 10 {
                return Err(conflict.into());
            }
            tokio::time::sleep(self.dispatcher.random_below(bound)).await;
        }
    }
}

impl Transaction {
    /// Reads the value of `key`, including this transaction's own writes. A key is read only once.
    ///
    /// # Errors
    /// Those of a [`Get`](super::Get) at `QUORUM`.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, Error> {
        let key = Bytes::copy_from_slice(key.as_ref());
        if let Some(known) = self.state.lock().value_of(&key) {
            return Ok(known.cloned());
        }
        let found =
            self.keyspace.get(&key).level(Level::Quorum).deadline(self.limits.left()).await?;
        let mut state = self.state.lock();
        state.reads.entry(key.clone()).or_insert_with(|| (found.version(), found.bytes().cloned()));
        Ok(state.value_of(&key).flatten().cloned())
    }

    /// Sets `key` when the transaction commits.
    pub fn set(&self, key: impl AsRef<[u8]>, value: impl Into<Bytes>) {
        self.buffer(key.as_ref(), Buffered::Set(value.into(), None));
    }

    /// Like [`set`](Self::set), with a TTL.
    pub fn set_with_ttl(&self, key: impl AsRef<[u8]>, value: impl Into<Bytes>, ttl: Duration) {
        self.buffer(key.as_ref(), Buffered::Set(value.into(), Some(ttl)));
    }

    /// Deletes `key` when the transaction commits.
    pub fn delete(&self, key: impl AsRef<[u8]>) {
        self.buffer(key.as_ref(), Buffered::Delete);
    }

    fn buffer(&self, key: &[u8], write: Buffered) {
        self.state.lock().writes.insert(Bytes::copy_from_slice(key), write);
    }

    /// Commits the writes, or verifies the gets if there are none.
    async fn end(&self, State { mut reads, writes }: State) -> Result<(), Error> {
        let (keyspace, level) = (&self.keyspace, Level::Quorum);
        let run =
            |requests| AtomicBatch::new(keyspace.clone(), requests).deadline(self.limits.left());
        if writes.is_empty() {
            let gets = reads
                .keys()
                .filter(|_| reads.len() > 1)
                .map(|key| keyspace.get(key).with_types().level(level).into());
            let now = run(gets.collect()).await?.into_iter().filter_map(|result| match result {
                BatchResult::Found(found) => Some(found.version()),
                _ => None,
            });
            let changed = now
                .zip(reads.values())
                .enumerate()
                .find(|(_, (current, (read, _)))| current != read);
            return changed.map_or(Ok(()), |(index, (current, _))| {
                Err(Error::NotCommitted {
                    index,
                    cause: Box::new(Error::ConditionFailed { current }),
                })
            });
        }
        let mut requests: Vec<BatchRequest> = Vec::new();
        for (key, write) in writes {
            let condition = reads
                .remove(&key)
                .map_or(Precondition::Always, |(read, _)| Precondition::unchanged(read));
            requests.push(match write {
                Buffered::Set(value, None) => {
                    keyspace.set(key, value).level(level).only_if(condition).into()
                }
                Buffered::Set(value, Some(ttl)) => {
                    keyspace.set(key, value).ttl(ttl).level(level).only_if(condition).into()
                }
                Buffered::Delete => keyspace.delete(key).level(level).only_if(condition).into(),
            });
        }
        requests.extend(
            reads
                .into_iter()
                .map(|(key, (read, _))| keyspace.check_version(key, read).level(level).into()),
        );
        run(requests).await.map(drop)
    }
}

impl State {
    /// The value that the transaction sees; `None` if the key must be read.
    #[expect(clippy::option_option, reason = "a known key can be missing")]
    fn value_of(&self, key: &Bytes) -> Option<Option<&Bytes>> {
        match self.writes.get(key) {
            Some(Buffered::Set(value, _)) => Some(Some(value)),
            Some(Buffered::Delete) => Some(None),
            None => self.reads.get(key).map(|(_, value)| value.as_ref()),
        }
    }
}

impl Error {
    fn is_changed_read(&self) -> bool {
        matches!(self, Self::NotCommitted { cause, .. } if matches!(**cause, Self::ConditionFailed { .. }))
    }
}
