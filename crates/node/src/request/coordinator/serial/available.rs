//! Rounds of a Redis database that is not serial: one get, all waiting operations on the merged siblings, and one put or touch.
//!
//! Invariant: another node may run a round for the same key at the same time. The two writes become siblings.

use std::time::Duration;

use atoll_protocol::codec;
use atoll_protocol::redis::{Key, LineageVersion, Merged, NoScripts, Operation, Reply, Update};
use atoll_protocol::serial::{Action, Outcome, Version};
use atoll_protocol::time::WallTime;
use atoll_protocol::version::Context;
use atoll_protocol::wire::{Acknowledged, Failure, Feature, QuorumKind, SerialReply};
use tokio::sync::oneshot;

use super::{Decided, Pending, SerialChange};
use crate::request::coordinator::{Answer, Coordinator, Get, Put};
use crate::store::replica::Expiry;

impl Coordinator {
    pub(super) async fn merge_and_write(&self, batch: Vec<Pending>) {
        let requests = Vec::from_iter(batch.iter().map(|pending| &pending.request));
        match self.run_round(&requests).await {
            Ok(all) => {
                // The acknowledgement is a placeholder: only the Redis replies reach the client.
                let acknowledged =
                    Acknowledged { context: Default::default(), siblings: 0, acked: 0, held: 0 };
                let reply = SerialReply { outcome: Outcome::Applied(Version(0)), acknowledged };
                for (pending, replies) in batch.into_iter().zip(all) {
                    (pending.answer)(Ok(Decided { reply: reply.clone(), record: None, replies }));
                }
            }
            Err(failure) => {
                batch.into_iter().for_each(|pending| self.pass_on(pending, failure.clone()))
            }
        }
    }

    async fn run_round(&self, requests: &[&SerialChange]) -> Result<Vec<Vec<Reply>>, Failure> {
        let Some(&&SerialChange { ref target, level, deadline, arrival, .. }) =
            requests.iter().max_by_key(|request| request.deadline)
        else {
            return Ok(Vec::new());
        };
        let get = Get {
            target: self.retarget(target)?,
            level,
            local: self.inner.cluster.own_dc(),
            at_least: None,
            ttl: None,
            deadline,
            arrival,
        };
        let record = self.wait(&get, |answer| self.get(get.clone(), answer)).await?.record;
        let (now, mut key, mut replies) = (self.inner.env.wall(), None, Vec::new());
        let merged = Merged::new(&record, now);
        for request in requests {
            let Action::Redis(rules) = request.change.action else {
                unreachable!("other changes need a serial keyspace")
            };
            let operations: Vec<Operation> =
                codec::decode_payload(&request.value).unwrap_or_default();
            replies.push(key.get_or_insert_with(|| Key::new(&merged.cell, rules, now)).run(
                &operations,
                rules,
                &NoScripts,
            ));
        }
        let update = key.map_or(Ok(Update::None), |key| self.readable_update(&merged, &key))?;
        self.store(update, record.context(target.stored.binding()), &get).await.map(|()| replies)
    }

    /// The update for `key` in the newest format that all nodes read. The older format has weaker rules for expiry, so a node that
    /// has not learned all features yet leaves such a change to another replica.
    fn readable_update(&self, merged: &Merged<'_>, key: &Key) -> Result<Update, Failure> {
        let cluster = &self.inner.cluster;
        if cluster.all_know(Feature::RedisExpiry) {
            return Ok(merged.update_as(key, LineageVersion::V2));
        }
        let older = merged.update_as(key, LineageVersion::V1);
        if cluster.is_known_to_lack(Feature::RedisExpiry)
            || older == merged.update_as(key, LineageVersion::V2)
        {
            return Ok(older);
        }
        Err(self.not_serving("it does not know the releases of all other nodes yet"))
    }

    async fn store(&self, update: Update, context: Context, get: &Get) -> Result<(), Failure> {
        let Get { level, local, deadline, arrival, .. } = *get;
        match update {
            Update::None => Ok(()),
            Update::Touch(until) => {
                let left = until.as_micros().saturating_sub(self.inner.env.wall().as_micros());
                let ttl = Some(if until == WallTime::MAX {
                    Duration::MAX
                } else {
                    Duration::from_micros(left)
                });
                match self.wait(get, |answer| self.get(Get { ttl, ..get.clone() }, answer)).await {
                    Ok(found)
                        if found
                            .record
                            .values(found.touched_at.unwrap_or_default())
                            .next()
                            .is_some() =>
                    {
                        Ok(())
                    }
                    // The touch found no value: it expired or was deleted after the read, so the computed replies are invalid.
                    Ok(_) => Err(self.not_serving("the key has changed meanwhile")),
                    Err(_) => Err(Failure::nothing_acked(level)),
                }
            }
            Update::Put(body, expires_at) => {
                let (target, quorum, expiry) =
                    (self.retarget(&get.target)?, QuorumKind::Strict, expires_at.map(Expiry::At));
                self.has_room_until(&target, level, local, deadline)?;
                let put = Put {
                    target,
                    level,
                    local,
                    quorum,
                    body,
                    context,
                    at_least: None,
                    expiry,
                    deadline,
                    arrival,
                };
                self.wait(get, |answer| self.put(put, answer)).await.map(drop)
            }
        }
    }

    async fn wait<T: Send + 'static>(
        &self,
        get: &Get,
        begin: impl FnOnce(Answer<T>),
    ) -> Result<T, Failure> {
        let (sender, result) = oneshot::channel();
        begin(Box::new(move |answer| drop(sender.send(answer))));
        result.await.unwrap_or_else(|_| Err(Failure::nothing_acked(get.level)))
    }
}
