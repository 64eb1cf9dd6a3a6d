//! Rounds of a keyspace that is not serial. They take the steps of `non_serial.rs`.
//!
//! A round that only overwrites its key first tries without a get. It starts from the local record, and the replicas check that its
//! put has seen all their writes. If one has more, an ordinary round follows (decision 0119).
//!
//! Invariant: a write that is acknowledged has seen whatever a get at its level would have found.

use atoll_protocol::quorum::Level;
use atoll_protocol::record::Record;
use atoll_protocol::redis::Operation;
use atoll_protocol::serial::{Outcome, Version};
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::types::{Reply, Update};
use atoll_protocol::wire::{Failure, SerialReply};
use bytes::Bytes;

use super::non_serial::{Answers, Commands, Deletion, Draft, commands_of, unwritten};
use super::{Decided, KeyChange, KeyChanges, Pending};
use crate::request::coordinator::{Get, Put};

/// How a round without a get has ended.
enum Overwrite {
    /// With the replies to each request.
    Done(Vec<Vec<Reply>>),
    /// Its put is stored, but may have missed an earlier write.
    Outdated,
    NotWritten,
}

impl KeyChanges {
    pub(super) async fn merge_and_write(&self, batch: Vec<Pending>) {
        let requests: Vec<_> = batch.iter().map(|pending| &pending.request).collect();
        let fetched: Vec<_> =
            batch.iter().filter_map(|pending| pending.fetched.as_deref()).collect();
        match self.run_round(&requests, &fetched).await {
            Ok((all, acknowledged)) => {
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

    /// Runs `requests` on the result of a get, joined with the records that were `fetched` for their sessions.
    pub(super) async fn run_round(
        &self,
        requests: &[&KeyChange],
        fetched: &[&Record],
    ) -> Result<Answers, Failure> {
        let Some(last) = requests.iter().max_by_key(|request| request.deadline) else {
            return Ok((Vec::new(), unwritten(Bytes::new(), 0)));
        };
        let get = self.get_for(last)?;
        let commands = || requests.iter().copied().map(commands_of).collect();
        let (mut all, mut has_written): (Vec<Commands>, _) = (commands(), false);
        if may_skip_get(&get, &all) {
            match self.overwrite(&get, all).await? {
                Overwrite::Done(replies) => return Ok((replies, unwritten(Bytes::new(), 0))),
                Overwrite::Outdated => has_written = true,
                Overwrite::NotWritten => {}
            }
            all = commands();
        }
        let round = async {
            let draft = self.draft(&get, all, fetched, Deletion::Whole).await?;
            self.commit(draft, &get).await
        };
        round.await.map_err(
            |failure| if has_written { Failure::nothing_acked(get.level) } else { failure },
        )
    }

    async fn overwrite(&self, get: &Get, all: Vec<Commands>) -> Result<Overwrite, Failure> {
        let nearest = Get { level: Level::LocalOne, ..get.clone() };
        let draft = self.draft(&nearest, all, &[], Deletion::Whole).await;
        let Ok(Draft { replies, update: Update::Put(body, expires_at), context, .. }) = draft
        else {
            return Ok(Overwrite::NotWritten);
        };
        let put = Put { is_checked: true, ..self.put_for(body, expires_at, context, get)? };
        Ok(match self.put(put).await?.acked {
            0 => Overwrite::Outdated,
            _ => Overwrite::Done(replies),
        })
    }
}

/// Whether a checked put can replace `get`, which would need other replicas, and only those of this datacenter.
fn may_skip_get(Get { target, level, local, .. }: &Get, all: &[Commands]) -> bool {
    let replicas = &target.replicas;
    let here = replicas.nodes.iter().filter(|(_, dc)| dc == local).count();
    let is_local = match level {
        Level::LocalQuorum => true,
        Level::One | Level::LocalOne => false,
        _ => here == replicas.nodes.len(),
    };
    is_local
        && here > 1
        && replicas.next.is_none()
        && target.view.topology.cluster_version() >= ClusterVersion::V8
        && all.iter().flat_map(|(_, operations)| operations).all(Operation::overwrites)
}
