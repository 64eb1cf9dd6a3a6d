//! Deletes the keys of a Redis database in batches, for `FLUSHDB`.
//!
//! A batch is admitted once, and its deletes start together, so they share packets and group commits. Each is still a write of
//! its own key, which keeps it ordered with that key's other commands.

use std::time::Duration;

use atoll_protocol::identity::Identity;
use atoll_protocol::keyspace::ExpectedKeyspace;
use atoll_protocol::redis::cache::CacheAction;
use atoll_protocol::redis::{Operation, Step};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Right;
use atoll_protocol::wire::{Failure, RedisRequest};
use bytes::Bytes;

use super::admission::Requirements;
use super::redis::{OpenDatabase, RedisService};
use crate::request::service::params::RequestParams;

/// The maximum number of deletes in flight. They take at most a quarter of the outbox to a peer.
const BATCH_KEYS: usize = 1_024;

/// The time for one batch. Its deletes wait for each other, so a busy node needs much longer than for one request.
const BATCH_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause before refused deletes are repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

impl RedisService {
    /// Deletes `keys`. Deletes that an overloaded or stopping node refuses are repeated until `deadline`, which every successful
    /// delete renews. One with an unknown outcome is not, because it could still remove a value that is written after the flush.
    ///
    /// # Errors
    /// The failure of one key. Others may have been deleted.
    pub async fn delete_keys(
        &self,
        client: &Identity,
        open: &OpenDatabase,
        mut keys: Vec<Bytes>,
        mut deadline: MonoTime,
    ) -> Result<(), Failure> {
        let env = &self.0.env;
        let timeout = deadline.since(env.mono());
        let requirements = Requirements::data(&open.keyspace.name, Right::Write, None);
        while !keys.is_empty() {
            let (params, _slot) =
                self.admit(client, &requirements, &[], env.mono().after(BATCH_TIMEOUT)).await?;
            let batch = keys.split_off(keys.len().saturating_sub(BATCH_KEYS));
            let deletes: Vec<_> =
                batch.iter().map(|key| self.start_delete(open, key.clone(), params)).collect();
            let mut refusal = None;
            for (key, delete) in batch.into_iter().zip(deletes) {
                match delete.await {
                    Ok(()) => deadline = env.mono().after(timeout),
                    Err(failure @ (Failure::Overloaded { .. } | Failure::NotServing { .. })) => {
                        keys.push(key);
                        refusal = Some(failure);
                    }
                    Err(failure) => return Err(failure),
                }
            }
            match refusal {
                Some(failure) if env.mono() >= deadline => return Err(failure),
                Some(_) => env.sleep(RETRY_PAUSE).await,
                None => {}
            }
        }
        Ok(())
    }

    fn start_delete(
        &self,
        open: &OpenDatabase,
        key: Bytes,
        params: RequestParams,
    ) -> impl Future<Output = Result<(), Failure>> + use<> {
        let request = RedisRequest {
            keyspace: open.keyspace.name.clone(),
            database: open.database.number,
            key,
            right: Right::Write,
            level: None,
        };
        // Wrap the delete in a transaction, which skips the read that checks whether the key exists. The scan has just found it.
        let delete =
            Operation::Transaction(None, vec![Step::Cache(Box::new(CacheAction::Delete.into()))]);
        let params =
            RequestParams { expected: Some(ExpectedKeyspace::of(&open.keyspace)), ..params };
        let started =
            self.0.check_cap(params.arrival.at).map(|()| self.start(request, vec![delete], params));
        async move { started?.await.map(drop) }
    }
}
