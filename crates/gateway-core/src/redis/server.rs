//! `CONFIG GET`, `ROLE`, `TIME` and `MEMORY USAGE`: what client libraries and tools ask about the server.

use atoll_protocol::redis::{Operation, Step, glob_matches};
use atoll_protocol::types::{ItemStatus, Reply, number};
use bytes::Bytes;

use super::Redis;
use super::plan::{Plan, Planned, subcommand, unknown_subcommand};
use crate::pipeline::{Context, Pending, Then};

/// Redis's default number of databases.
const DATABASES_MIN: u32 = 16;

pub(super) fn config(_: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    match subcommand(args) {
        (name, []) if name == b"get" => Err(Reply::wrong_arity("config|get")),
        (name, patterns) if name == b"get" => {
            let matching = settings(context).into_iter().filter(|(name, _)| {
                patterns
                    .iter()
                    .any(|pattern| glob_matches(&pattern.to_ascii_lowercase(), name.as_bytes()))
            });
            Ok(Plan::Reply(Reply::map(matching)))
        }
        _ => Err(Reply::error(
            "only CONFIG GET is supported; change settings in the node's configuration, or with `atoll keyspace alter`",
        )),
    }
}

/// Every node takes writes, and none has Redis replicas.
pub(super) fn role(_: &mut Redis, _: &mut Context, _: &[Bytes]) -> Planned {
    Ok(Plan::Reply(Reply::Array(vec![
        Reply::text("master"),
        Reply::Integer(0),
        Reply::Array(Vec::new()),
    ])))
}

pub(super) fn time(redis: &mut Redis, context: &mut Context, _: &[Bytes]) -> Planned {
    let env = context.backend.host.env().clone();
    Plan::deferred(redis.after_deferred(context), 0, async move { Ok(Reply::time(env.wall())) })
}

/// The bytes of a key and its encoded value, before compression and replication.
pub(super) fn memory(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let (name, values) = subcommand(args);
    let (b"usage", [key, options @ ..]) = (&*name, values) else {
        return Err(unknown_subcommand(&name, "MEMORY USAGE"));
    };
    match options {
        [] => {}
        [option, count]
            if option.eq_ignore_ascii_case(b"samples") && number::integer(count)? >= 0 => {}
        _ => return Err(Reply::syntax_error()),
    }
    let database = redis.database.open(context)?;
    database.check(key, &Step::Dump)?;
    let key_bytes = key.len();
    let dump = context.lanes.submit(&database, key.clone(), Operation::Single(Step::Dump));
    let usage = Pending::lazy(async move {
        match dump.await? {
            Reply::Item(item) if item.status == ItemStatus::Done => {
                Ok(Reply::count(key_bytes + item.value.len()))
            }
            Reply::Item(_) => Ok(Reply::Null),
            error => Err(error.into()),
        }
    });
    Ok(Plan::Other(usage, Then::Continue))
}

/// The settings of a Redis server that behaves as Atoll does.
fn settings(context: &Context) -> [(&'static str, Reply); 7] {
    // Exporters emit series for every number below this one.
    let topology = context.backend.host.topology().0;
    let ends = topology.databases().map(|database| u32::from(database.number) + 1);
    [
        ("appendonly", Reply::text("yes")),
        ("databases", Reply::text(ends.fold(DATABASES_MIN, u32::max))),
        ("maxmemory", Reply::text("0")),
        ("maxmemory-policy", Reply::text("noeviction")),
        ("notify-keyspace-events", Reply::text("")),
        ("save", Reply::text("")),
        ("timeout", Reply::text("0")),
    ]
}
