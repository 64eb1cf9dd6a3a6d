//! `EVAL` and the script cache. The text of a script travels with each call.

use std::sync::Arc;

use atoll_lua::{SOURCE_BYTES_MAX, sha1};
use atoll_node::request::changes::ScriptId;
use atoll_node::telemetry::audit::{Action, Outcome};
use atoll_protocol::redis::{Call, NoScripts, Script, Step};
use atoll_protocol::topology::Right;
use atoll_protocol::types::{Reply, number};
use bytes::Bytes;

use super::Redis;
use super::keyspace::check_flush_mode;
use super::plan::{Plan, Planned, no_transactions, subcommand, unknown_subcommand};
use crate::pipeline::{Context, Database};

/// How a command names its script.
#[derive(Clone, Copy)]
pub(super) enum Named {
    Text,
    Sha,
}

pub(super) fn eval(
    redis: &Redis,
    context: &mut Context,
    args: &[Bytes],
    named: Named,
    right: Right,
) -> Planned {
    let database = for_scripts(redis, context, "eval")?;
    let ([name, count], rest) = args.split_first_chunk().ok_or_else(Reply::syntax_error)?;
    let (keys, args) = match split_keys(count, rest) {
        Ok(([_, _, ..], _)) if !database.has_transactions() => {
            return Err(Reply::error(format_args!(
                "a script can use only one key {}; keep what changes together in one hash",
                no_transactions(&database)
            )));
        }
        Ok(split) => split,
        Err(error) => return Ok(Plan::Reply(error)),
    };
    let source = match named {
        Named::Sha => cached(context, name),
        Named::Text => {
            if name.len() <= SOURCE_BYTES_MAX {
                context.backend.service.scripts().update_cache(Some(sha1(name)), name);
            }
            Some(name.clone())
        }
    };
    let Some(source) = source else {
        return Ok(Plan::Reply(Reply::Error(
            "NOSCRIPT No matching script. Please use EVAL.".to_owned(),
        )));
    };
    let script = Script { source, key: keys.first().cloned(), args: args.to_vec(), right };
    if keys.len() > 1 {
        return Plan::across(database, Call::Script(Box::new(script), keys.to_vec()));
    }
    Plan::keys(
        database,
        vec![(script.key.clone().unwrap_or_default(), Step::Script(Box::new(script)))],
    )
}

pub(super) fn script(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let ((name, values), service) = (subcommand(args), context.backend.service.clone());
    match (&*name, values) {
        (b"exists", [_, ..]) => Ok(Plan::Reply(Reply::Array(
            values
                .iter()
                .map(|sha| Reply::Integer(cached(context, sha).is_some().into()))
                .collect(),
        ))),
        (b"load", [source]) => {
            let (database, source) = (for_scripts(redis, context, "script load")?, source.clone());
            Plan::barrier(async move {
                let source = service
                    .scripts()
                    .with_engine(database.open.keyspace.id, database.deadline(), |engine| {
                        engine.compile(&source).map(|()| source)
                    })
                    .await?;
                let id = sha1(&source);
                service.share_script(Some(id), source).await;
                Ok(Reply::text(hex::encode(id)))
            })
        }
        (b"flush", mode) => {
            check_flush_mode(mode)?;
            let database = redis.database.open(context)?;
            database.require(Right::Write)?;
            Plan::barrier(async move {
                service.share_script(None, Bytes::new()).await;
                let action = Action::new("script.flush");
                database
                    .backend
                    .logins
                    .audit
                    .record(&database.audited(), action, Outcome::Ok)
                    .await;
                Ok(Reply::OK)
            })
        }
        _ => Err(unknown_subcommand(&name, "SCRIPT LOAD, EXISTS and FLUSH")),
    }
}

/// There are no functions, so there is nothing to flush.
pub(super) fn function(_: &mut Redis, _: &mut Context, args: &[Bytes]) -> Planned {
    match subcommand(args) {
        (name, mode) if name == b"flush" => check_flush_mode(mode).map(|()| Plan::Reply(Reply::OK)),
        _ => Err(Reply::error("functions are not supported; use EVAL")),
    }
}

fn for_scripts(
    redis: &Redis,
    context: &mut Context,
    command: &str,
) -> Result<Arc<Database>, Reply> {
    let database = redis.database.open(context)?;
    database.require(Right::Write)?;
    database.rules(&[]).require_scripts(command)?;
    if redis.config.runs_lua() { Ok(database) } else { Err(NoScripts::refusal()) }
}

fn split_keys<'a>(count: &[u8], rest: &'a [Bytes]) -> Result<(&'a [Bytes], &'a [Bytes]), Reply> {
    let count = usize::try_from(number::integer(count)?)
        .map_err(|_| Reply::error("Number of keys can't be negative"))?;
    rest.split_at_checked(count)
        .ok_or_else(|| Reply::error("Number of keys can't be greater than number of args"))
}

fn cached(context: &Context, sha: &[u8]) -> Option<Bytes> {
    context.backend.service.scripts().cached(&ScriptId::try_from(hex::decode(sha).ok()?).ok()?)
}
