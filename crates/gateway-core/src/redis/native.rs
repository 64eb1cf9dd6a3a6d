//! `ATOLL.*`: siblings, contexts, levels and replicas, through the SDK.

use std::future::ready;
use std::time::Duration;

use atoll_client::admin::{ReplicaReport, ReplicaState};
use atoll_client::{Client, Error, Level};
use atoll_protocol::topology::Right;
use atoll_protocol::types::{Reply, number};
use bytes::Bytes;

use super::Redis;
use super::plan::{Plan, Planned};
use crate::pipeline::{self, Context};

/// One request of the SDK.
struct Call {
    client: Client,
    keyspace: atoll_client::Keyspace,
    key: Bytes,
    level: Level,
    timeout: Duration,
}

#[derive(Default)]
struct WriteOptions {
    context: Option<atoll_client::Context>,
    ttl: Option<Duration>,
    level: Option<Level>,
}

pub(super) fn get(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    with_sdk(redis, context, args, Right::Read, move |call| async move {
        let found = call.keyspace.get(call.key).deadline(call.timeout).level(call.level).await?;
        let values = found.values().iter().map(|value| Reply::Bulk(value.bytes().clone()));
        Ok(Reply::Array(std::iter::once(Reply::text(found.context())).chain(values).collect()))
    })
}

pub(super) fn put(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let ([_, value], options) = args.split_first_chunk().ok_or_else(Reply::syntax_error)?;
    let (value, options) = (Bytes::copy_from_slice(value), write_options(options)?);
    with_sdk(redis, context, args, Right::Write, move |call| async move {
        let put = options.context.iter().fold(
            call.keyspace
                .put(call.key, value)
                .deadline(call.timeout)
                .level(options.level.unwrap_or(call.level)),
            atoll_client::Put::after,
        );
        Ok(Reply::text(options.ttl.into_iter().fold(put, atoll_client::Put::ttl).await?.context()))
    })
}

pub(super) fn delete(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let WriteOptions { context: seen, ttl: None, level } =
        write_options(args.get(1..).unwrap_or_default())?
    else {
        return Err(Reply::syntax_error());
    };
    with_sdk(redis, context, args, Right::Write, move |call| async move {
        let delete = seen.iter().fold(
            call.keyspace
                .delete(call.key)
                .deadline(call.timeout)
                .level(level.unwrap_or(call.level)),
            atoll_client::Delete::after,
        );
        Ok(Reply::text(delete.await?.context()))
    })
}

pub(super) fn level(_: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    context.set_level(match args {
        [] => {
            return Ok(Plan::Reply(
                context.level().map_or_else(|| Reply::text("DEFAULT"), Reply::text),
            ));
        }
        [level] if level.eq_ignore_ascii_case(b"default") => None,
        [level] => Some(String::from_utf8_lossy(level).parse().map_err(Reply::error)?),
        _ => return Err(Reply::syntax_error()),
    });
    Plan::barrier(ready(Ok(Reply::OK)))
}

pub(super) fn owners(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    with_sdk(redis, context, args, Right::Read, |call| {
        replicas(call, |replica| Reply::text(replica.node))
    })
}

pub(super) fn explain(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let describe = |ReplicaReport { node, dc, rack, state, .. }| {
        let state = match state {
            ReplicaState::Present { versions, .. } => (
                "versions",
                Reply::Array(versions.iter().map(|version| Reply::text(version.dot)).collect()),
            ),
            ReplicaState::Absent => ("versions", Reply::Array(Vec::new())),
            ReplicaState::Unreachable { reason } => ("unreachable", Reply::text(reason)),
        };
        Reply::map([
            ("node", Reply::text(node)),
            ("dc", Reply::text(dc)),
            ("rack", Reply::text(rack)),
            state,
        ])
    };
    with_sdk(redis, context, args, Right::Read, move |call| replicas(call, describe))
}

async fn replicas(call: Call, describe: fn(ReplicaReport) -> Reply) -> Result<Reply, Error> {
    let explanation = Box::pin(call.client.explain(call.keyspace.name(), call.key)).await?;
    Ok(Reply::Array(explanation.replicas.into_iter().map(describe).collect()))
}

fn write_options(args: &[Bytes]) -> Result<WriteOptions, Reply> {
    let mut options = WriteOptions::default();
    for pair in args.chunks(2) {
        let [name, value] = pair else { return Err(Reply::syntax_error()) };
        match (&*name.to_ascii_lowercase(), number::parse(value)) {
            (b"context", _) => {
                options.context = Some(
                    atoll_client::Context::from_base64url(&String::from_utf8_lossy(value))
                        .map_err(Reply::error)?,
                )
            }
            (b"level", _) => {
                options.level = Some(String::from_utf8_lossy(value).parse().map_err(Reply::error)?)
            }
            (b"ex", Some(seconds @ 1..)) => options.ttl = Some(Duration::from_secs(seconds)),
            _ => return Err(Reply::syntax_error()),
        }
    }
    Ok(options)
}

/// Runs `request` on the key that is the first argument.
fn with_sdk<F: Future<Output = Result<Reply, Error>> + Send>(
    redis: &Redis,
    context: &mut Context,
    args: &[Bytes],
    right: Right,
    request: impl FnOnce(Call) -> F + Send + 'static,
) -> Planned {
    let (database, key) =
        (redis.database.open(context)?, args.first().cloned().unwrap_or_default());
    let failed = |error: Error| match error.failure() {
        _ if error.may_have_applied() => pipeline::Error::Unknown(error.to_string()),
        Some(failure) => failure.clone().into(),
        None => Reply::error(error).into(),
    };
    Plan::barrier(async move {
        let timeout = database.start(right)?.since(database.backend.host.env().mono());
        let client =
            database.backend.logins.client(database.identity.role.clone()).await.map_err(failed)?;
        let (keyspace, level) = (
            client.keyspace(database.open.keyspace.name.as_str()),
            database.level.unwrap_or(database.open.kind.level()),
        );
        request(Call { client, keyspace, key, level, timeout })
            .await
            .map_err(failed)
            .inspect_err(|error| database.note_failure(error))
    })
}
