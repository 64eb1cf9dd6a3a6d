//! Overwrites many keys with two messages per node, for `atoll load`.
//!
//! Contexts are read first and sent with the puts, so a delayed batch cannot overwrite a later
//! write.

use std::collections::BTreeMap;

use atoll_protocol::wire::{BATCH_KEYS_MAX, BatchRequest, BatchedPut, Reply, Request};
use bytes::Bytes;
use futures_util::future::join_all;

use super::{Keyspace, Put, Target, Write};
use crate::cluster::Key;
use crate::context::Context;
use crate::error::Operation;
use crate::versions::Written;

/// The progress of one overwrite in a batch. The caller can finish it with single requests, which
/// also report any error.
#[derive(Clone, Debug)]
pub enum Overwrite {
    /// Nothing was written.
    NotBegun,
    /// A put with this context may have been applied.
    Unknown(Context),
    /// The write was acknowledged.
    Written(Written),
}

/// A put and its result slot.
type Item<'a> = (Target, Write, &'a mut Overwrite);

impl Keyspace {
    /// Overwrites the key of each put. The puts must share one level and fit in one message. Not a
    /// stable interface.
    #[doc(hidden)]
    pub async fn overwrite_all(&self, puts: Vec<Put>) -> Vec<Overwrite> {
        let (snapshot, mut results) =
            (self.dispatcher.snapshot(), vec![Overwrite::NotBegun; puts.len()]);
        let Ok(keyspace) = &self.name else { return results };
        let mut by_node = BTreeMap::<_, Vec<Item<'_>>>::new();
        for (Put { target, write }, result) in puts.into_iter().zip(&mut results) {
            let key = Key { keyspace, key: &target.key, token: None };
            let first =
                snapshot.own_dc().and_then(|dc| snapshot.replicas(key, dc).first().copied());
            by_node.entry(first).or_default().push((target, write, result));
        }
        join_all(
            by_node.values_mut().flat_map(|items| items.chunks_mut(BATCH_KEYS_MAX)).map(overwrite),
        )
        .await;
        results
    }
}

async fn overwrite(items: &mut [Item<'_>]) -> Option<()> {
    let first = items.first()?.0.clone();
    let (keyspace, level) = (first.name().ok()?, first.level);
    let keys = items.iter().map(|(target, ..)| target.key.clone()).collect();
    let request =
        Request::Contexts(BatchRequest { keyspace: keyspace.clone(), level, items: keys });
    let Reply::Contexts(contexts) = send(&first, request, Bytes::new(), Operation::Read).await?
    else {
        return None;
    };
    let (mut puts, mut values, mut results) = (Vec::new(), Vec::new(), Vec::new());
    for ((target, write, result), context) in items.iter_mut().zip(contexts) {
        let Ok(context) = context else { continue };
        **result = Overwrite::Unknown(Context::new(context.clone()));
        puts.push(BatchedPut {
            key: target.key.clone(),
            context: Some(context),
            body: write.body,
            ttl: write.ttl,
            length: write.value.len(),
        });
        values.push(&write.value[..]);
        results.push(result);
    }
    let request = Request::Puts(BatchRequest { keyspace, level, items: puts });
    let Reply::Puts(replies) =
        send(&first, request, values.concat().into(), Operation::Write).await?
    else {
        return None;
    };
    for (result, reply) in results.into_iter().zip(replies) {
        if let Ok(acknowledged) = reply {
            **result = Overwrite::Written(Written::new(acknowledged));
        }
    }
    Some(())
}

async fn send(
    first: &Target,
    request: Request,
    payload: Bytes,
    operation: Operation,
) -> Option<Reply> {
    let limits = first.begin().in_two_steps();
    let job = first.job(request, payload, (operation, first.level), limits).ok()?;
    first.keyspace.dispatcher.run(&job).await.ok().map(|answer| answer.reply)
}
