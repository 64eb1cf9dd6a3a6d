//! Wire requests with the SDK's routing and retries, for Atoll's own tools.

use std::num::NonZeroU64;
use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::scan::Cursor;
use atoll_protocol::token::Token;
use atoll_protocol::wire::{Extensions, RecordSelection, Reply, Request, TypedRead};
use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::Client;
use crate::dispatch::{Aim, Job, Limits};
use crate::error::{Error, Operation};

type Versioned = (Reply, Bytes, Option<NonZeroU64>);

impl Client {
    /// Sends `request` to a suitable node, and returns the reply with its payload. Not a stable interface.
    ///
    /// # Errors
    /// Fails if no node can be reached, or the request is rejected or times out.
    #[doc(hidden)]
    pub fn send_raw(
        &self,
        request: Request,
        payload: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<(Reply, Bytes), Error>> {
        let sent = self.send_raw_versioned(request, payload, timeout);
        Box::pin(async { sent.await.map(|(reply, payload, _)| (reply, payload)) })
    }

    /// Like [`send_raw`](Self::send_raw), and also returns the reply's `version_max` extension.
    ///
    /// # Errors
    /// The same.
    #[doc(hidden)]
    pub fn send_raw_versioned(
        &self,
        request: Request,
        payload: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Versioned, Error>> {
        let near = |keyspace, (key, token), level| Aim::Key {
            keyspace,
            key,
            token,
            reach: self.profile.dc_failover.reach(level),
        };
        let (operation, aim) = match &request {
            Request::Put(put) => {
                (Operation::Write, near(put.keyspace.clone(), (put.key.clone(), None), put.level))
            }
            Request::Get(get) | Request::Typed(TypedRead::Get(get)) => {
                (Operation::Read, near(get.keyspace.clone(), (get.key.clone(), None), get.level))
            }
            Request::Records(read) | Request::Typed(TypedRead::Records(read)) => (
                Operation::Read,
                near(read.keyspace.clone(), start_of(&read.selection), read.level),
            ),
            Request::Puts(batch) => {
                let key = batch.items.first().map(|put| put.key.clone()).unwrap_or_default();
                (Operation::Write, near(batch.keyspace.clone(), (key, None), batch.level))
            }
            Request::Redis(redis) => (
                Operation::Write,
                near(
                    redis.keyspace.clone(),
                    (redis.key.clone(), None),
                    redis.level.unwrap_or(Level::Quorum),
                ),
            ),
            Request::Catalog { .. } | Request::Databases => (Operation::Read, Aim::Anyone),
            _ => (Operation::Write, Aim::Anyone),
        };
        let mut extensions = Extensions::NONE;
        extensions.is_bulk = matches!(aim, Aim::Key { .. });
        let limits = Limits::begin(&self.profile, timeout);
        let limits = if operation == Operation::Read { limits.watched() } else { limits };
        Box::pin(async move {
            let answer = self
                .dispatcher
                .run(&Job { request, payload, operation, aim, limits, extensions })
                .await?;
            Ok((answer.reply, answer.payload, answer.version_max))
        })
    }
}

/// The first key or token that `selection` reads.
fn start_of(selection: &RecordSelection) -> (Bytes, Option<Token>) {
    match selection {
        RecordSelection::Keys { keys, .. } => (keys.first().cloned().unwrap_or_default(), None),
        RecordSelection::Page { cursor: Some(cursor), .. } => {
            (Bytes::new(), Cursor::token_in(cursor))
        }
        RecordSelection::Page { segment, .. } => {
            (Bytes::new(), segment.tokens().map(|(first, _)| first))
        }
    }
}
