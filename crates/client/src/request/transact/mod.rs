//! Transactions as functions: their gets become checks, and their writes are buffered.
//!
//! Invariants
//! - A function's result or error is returned only if all its gets belonged to one state of its keyspaces.
//! - Nothing is committed while anything can still use the transaction.

mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::limits::TRANSACTION_TIMEOUT_DEFAULT;
use atoll_protocol::quorum::Level;
use atoll_protocol::serial::Precondition;
use bytes::Bytes;
use parking_lot::Mutex;

use super::atomic::AtomicBatch;
use super::{BatchRequest, BatchResult, Get, GetMany, Keyspace};
use crate::dispatch::Limits;
use crate::error::Error;
use state::{Key, Read, State, Write, at_key};

/// The upper bounds of the random pauses before a function runs again.
const RETRY: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(256));

/// The reads and writes of one call of a function in [`Keyspace::transact`]. Cheap to clone,
/// but no clone may outlive the function.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Transaction {
    /// The keyspace that the keys of this view are in.
    keyspace: Arc<str>,
    limits: Limits,
    shared: Arc<Shared>,
}

/// What all views of a transaction share.
#[derive(Debug)]
struct Shared {
    /// The handle whose `transact` is running.
    own: Keyspace,
    /// The first handle of each other keyspace.
    others: Mutex<BTreeMap<Arc<str>, Keyspace>>,
    state: Mutex<State>,
}

impl Keyspace {
    /// Runs `function` as a transaction of this serial keyspace, on up to 100 keys.
    /// [`Transaction::keyspace`] includes other keyspaces.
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
    /// [`Error::NotCommitted`] if other writers kept changing its keys, an addition is out of bounds,
    /// or the function uses too many keys. [`Error::Invalid`] if a task or a future still holds the
    /// [`Transaction`] when the function has ended.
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
            let shared =
                Shared { own: self.clone(), others: Mutex::default(), state: Mutex::default() };
            let transaction =
                Transaction { keyspace: self.name().into(), limits, shared: Arc::new(shared) };
            let result = function(transaction.clone()).await;
            if result.is_ok() && Arc::strong_count(&transaction.shared) > 1 {
                let problem = "the function has ended while a task or future still holds its transaction, so nothing was written; await it, or drop it, inside the function";
                return Err(Error::message(&problem).into());
            }
            let is_ok = result.is_ok();
            let ended = if is_ok { transaction.commit().await } else { transaction.verify().await };
            let conflict = match ended {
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
    /// Returns a view of this transaction whose keys are in `keyspace`, a serial keyspace of the same
    /// client. All views commit together, and can use up to four keyspaces. Like a clone, a view must
    /// not outlive the function.
    #[must_use]
    pub fn keyspace(&self, keyspace: &Keyspace) -> Self {
        let Shared { own, others, state } = &*self.shared;
        if let Err(refusal) = own.check_same_client(keyspace) {
            state.lock().refuse(refusal);
        } else if keyspace.name() != own.name() {
            others.lock().entry(keyspace.name().into()).or_insert_with(|| keyspace.clone());
        }
        Self { keyspace: keyspace.name().into(), ..self.clone() }
    }

    /// Reads the value of `key`, including this transaction's own writes. A key is read only once.
    ///
    /// # Errors
    /// Those of a [`Get`](super::Get) at `QUORUM`. [`Error::NotCommitted`] if this is the 101st key
    /// or the fifth keyspace, or the function's own addition to it fails.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, Error> {
        let keys = vec![self.key(key.as_ref())];
        Ok(self.values(keys).await?.pop().flatten())
    }

    /// Like [`get`](Self::get) for each key, concurrently. The values are in the order of the keys.
    ///
    /// # Errors
    /// The first error of a key.
    pub async fn get_many<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Bytes>>, Error> {
        let keys = keys.into_iter().map(|key| self.key(key.as_ref())).collect();
        self.values(keys).await
    }

    /// Sets `key` when the transaction commits.
    pub fn set(&self, key: impl AsRef<[u8]>, value: impl Into<Bytes>) {
        self.buffer(key.as_ref(), Write::Set(value.into(), None));
    }

    /// Like [`set`](Self::set), with a TTL.
    pub fn set_with_ttl(&self, key: impl AsRef<[u8]>, value: impl Into<Bytes>, ttl: Duration) {
        self.buffer(key.as_ref(), Write::Set(value.into(), Some(ttl)));
    }

    /// Deletes `key` when the transaction commits.
    pub fn delete(&self, key: impl AsRef<[u8]>) {
        self.buffer(key.as_ref(), Write::Delete);
    }

    /// Adds to the counter `key` when the transaction commits. This does not read the key, so it
    /// does not conflict with concurrent additions.
    pub fn add(&self, key: impl AsRef<[u8]>, amount: i64) {
        self.add_within(key, amount, ..);
    }

    /// Like [`add`](Self::add). If the sum is outside `bounds`, such as `0..`, the transaction fails
    /// with [`Error::NotCommitted`], and does not run again.
    pub fn add_within(&self, key: impl AsRef<[u8]>, amount: i64, bounds: impl RangeBounds<i64>) {
        self.buffer(key.as_ref(), Write::add(amount, &bounds, None));
    }

    /// Like [`add_within`](Self::add_within), with a TTL for a new counter.
    pub fn add_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        amount: i64,
        bounds: impl RangeBounds<i64>,
        ttl: Duration,
    ) {
        self.buffer(key.as_ref(), Write::add(amount, &bounds, Some(ttl)));
    }

    fn key(&self, key: &[u8]) -> Key {
        Key { keyspace: self.keyspace.clone(), bytes: Bytes::copy_from_slice(key) }
    }

    fn handle_of(&self, key: &Key) -> Keyspace {
        self.shared.others.lock().get(&key.keyspace).unwrap_or(&self.shared.own).clone()
    }

    fn get_of(&self, key: &Key) -> Get {
        self.handle_of(key).get(&key.bytes).level(Level::Quorum)
    }

    fn buffer(&self, key: &[u8], write: Write) {
        self.shared.state.lock().write(&self.key(key), write);
    }

    async fn values(&self, keys: Vec<Key>) -> Result<Vec<Option<Bytes>>, Error> {
        let unknown = self.shared.state.lock().unknown(&keys)?;
        self.read(unknown).await?;
        let state = self.shared.state.lock();
        keys.iter().map(|key| state.value_of(key)).collect()
    }

    async fn read(&self, keys: Vec<Key>) -> Result<(), Error> {
        let left = self.limits.left();
        let mut gets: Vec<_> = keys.iter().map(|key| self.get_of(key).deadline(left)).collect();
        let results = match gets.len() {
            0 => Vec::new(),
            1 => vec![gets.remove(0).await],
            _ => GetMany::new(gets).await,
        };
        let mut state = self.shared.state.lock();
        for (key, found) in keys.into_iter().zip(results) {
            let found = found?;
            state.note(key, Read { version: found.version(), value: found.bytes().cloned() });
        }
        Ok(())
    }

    /// Commits the writes, or verifies the gets if there are none.
    async fn commit(&self) -> Result<(), Error> {
        let replaced = self.shared.state.lock().replaced_counters();
        self.read(replaced).await?;
        let planned = self.shared.state.lock().plan();
        let error = match planned {
            Ok(plan) if plan.iter().all(|(_, _, write)| write.is_none()) => {
                return self.verify().await;
            }
            Ok(plan) => {
                let requests = plan
                    .into_iter()
                    .map(|(key, condition, write)| {
                        let request = self.request(&key, condition, write);
                        (key, request)
                    })
                    .collect();
                let Err(error) = self.run(requests).await else { return Ok(()) };
                error
            }
            Err(error) => error,
        };
        // An amount or a value may come from a key that has changed since.
        if matches!(error, Error::NotCommitted { .. })
            && !error.is_changed_read()
            && let Err(conflict) = self.read_again().await
            && conflict.is_changed_read()
        {
            return Err(conflict);
        }
        Err(error)
    }

    /// Fails if the gets belong to different states of their keyspaces. A single get needs no second look.
    async fn verify(&self) -> Result<(), Error> {
        let count = self.shared.state.lock().versions().len();
        if count > 1 { self.read_again().await } else { Ok(()) }
    }

    /// Fails if a key has changed since it was read.
    async fn read_again(&self) -> Result<(), Error> {
        let versions = self.shared.state.lock().versions();
        let gets = versions
            .iter()
            .map(|(key, _)| (key.clone(), self.get_of(key).with_types().into()))
            .collect();
        let results = self.run(gets).await?;
        for ((key, read), result) in versions.into_iter().zip(results) {
            if let BatchResult::Found(found) = result
                && found.version() != read
            {
                return Err(at_key(&key, Error::ConditionFailed { current: found.version() }));
            }
        }
        Ok(())
    }

    fn request(&self, key: &Key, condition: Precondition, write: Option<Write>) -> BatchRequest {
        let (keyspace, key, level) = (self.handle_of(key), &key.bytes, Level::Quorum);
        match write {
            None => keyspace.check(key, condition).level(level).into(),
            Some(Write::Set(value, None)) => {
                keyspace.set(key, value).level(level).only_if(condition).into()
            }
            Some(Write::Set(value, Some(ttl))) => {
                keyspace.set(key, value).ttl(ttl).level(level).only_if(condition).into()
            }
            Some(Write::Delete) => keyspace.delete(key).level(level).only_if(condition).into(),
            Some(Write::Add(addition)) => {
                let mut add = keyspace.add(key, 0).level(level).only_if(condition);
                add.addition = addition;
                add.into()
            }
        }
    }

    /// Runs an atomic batch, whose error names the key.
    async fn run(&self, requests: Vec<(Key, BatchRequest)>) -> Result<Vec<BatchResult>, Error> {
        let (keys, requests) = requests.into_iter().unzip::<_, _, Vec<_>, Vec<_>>();
        let batch =
            AtomicBatch::new(self.shared.own.clone(), requests).deadline(self.limits.left());
        batch.await.map_err(|error| match error {
            Error::NotCommitted { index, cause, .. } => match keys.get(index) {
                Some(key) => at_key(key, *cause),
                None => Error::not_committed(index, *cause),
            },
            error => error,
        })
    }
}

impl Error {
    fn is_changed_read(&self) -> bool {
        matches!(self, Self::NotCommitted { cause, .. } if matches!(**cause, Self::ConditionFailed { .. }))
    }
}
