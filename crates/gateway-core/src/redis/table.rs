//! The commands that the gateway handles itself, those that it refuses, and `COMMAND`.

use atoll_protocol::redis::{COMMANDS, Command, KeyPositions};
use atoll_protocol::topology::Right;
use atoll_protocol::types::Reply;
use bytes::Bytes;

use super::plan::{Plan, Planned, subcommand, unknown_subcommand};
use super::pubsub::TopicKind::{Channel, Pattern};
use super::pubsub::{subscribe, unsubscribe};
use super::scripts::{self, Named, eval};
use super::{Redis, clients, info, keyspace, native, pubsub, server, session, transaction};
use crate::pipeline::Context;
use InMulti::{Queued, Refused, Runs};

type Handler = fn(&mut Redis, &mut Context, &[Bytes]) -> Planned;

pub(super) struct Builtin {
    pub(super) group: &'static str,
    pub(super) name: &'static str,
    pub(super) arity: i8,
    pub(super) in_multi: InMulti,
    pub(super) run: Handler,
}

/// How a command is handled after `MULTI`.
#[derive(Clone, Copy)]
pub(super) enum InMulti {
    Queued,
    Runs,
    Refused,
}

pub(super) static BUILTINS: &[Builtin] = &[
    builtin("connection", "hello", -1, Refused, session::hello),
    builtin("connection", "auth", -2, Refused, session::auth),
    builtin("connection", "select", 2, Refused, session::select),
    builtin("connection", "ping", -1, Queued, session::ping),
    builtin("connection", "echo", 2, Queued, session::ping),
    builtin("connection", "quit", -1, Runs, |_, _, _| Ok(Plan::closing(Reply::OK))),
    builtin("connection", "reset", 1, Runs, session::reset),
    builtin("connection", "client", -2, Refused, clients::client),
    builtin("server", "time", 1, Queued, server::time),
    builtin("server", "info", -1, Queued, info::info),
    builtin("server", "role", 1, Queued, server::role),
    builtin("server", "memory", -2, Refused, server::memory),
    builtin("server", "config", -2, Queued, server::config),
    builtin("server", "command", -1, Queued, command),
    builtin("server", "function", -2, Refused, scripts::function),
    builtin("key", "rename", 3, Queued, keyspace::rename),
    builtin("key", "scan", -2, Refused, keyspace::scan),
    builtin("key", "keys", 2, Refused, keyspace::keys),
    builtin("key", "dbsize", 1, Refused, keyspace::dbsize),
    builtin("key", "flushdb", -1, Refused, keyspace::flushdb),
    builtin("key", "flushall", -1, Refused, keyspace::flushall),
    builtin("transaction", "multi", 1, Runs, transaction::multi),
    builtin("transaction", "exec", 1, Runs, transaction::exec),
    builtin("transaction", "discard", 1, Runs, transaction::discard),
    builtin("transaction", "watch", -2, Runs, transaction::watch),
    builtin("transaction", "unwatch", 1, Queued, transaction::unwatch),
    builtin("script", "eval", -3, Queued, |redis, context, args| {
        eval(redis, context, args, Named::Text, Right::Write)
    }),
    builtin("script", "evalsha", -3, Queued, |redis, context, args| {
        eval(redis, context, args, Named::Sha, Right::Write)
    }),
    builtin("script", "eval_ro", -3, Queued, |redis, context, args| {
        eval(redis, context, args, Named::Text, Right::Read)
    }),
    builtin("script", "evalsha_ro", -3, Queued, |redis, context, args| {
        eval(redis, context, args, Named::Sha, Right::Read)
    }),
    builtin("script", "script", -2, Refused, scripts::script),
    builtin("pub/sub", "publish", 3, Queued, pubsub::publish),
    builtin("pub/sub", "subscribe", -2, Refused, |redis, context, args| {
        subscribe(redis, context, args, Channel)
    }),
    builtin("pub/sub", "psubscribe", -2, Refused, |redis, context, args| {
        subscribe(redis, context, args, Pattern)
    }),
    builtin("pub/sub", "unsubscribe", -1, Refused, |redis, context, args| {
        unsubscribe(redis, context, args, Channel)
    }),
    builtin("pub/sub", "punsubscribe", -1, Refused, |redis, context, args| {
        unsubscribe(redis, context, args, Pattern)
    }),
    builtin("pub/sub", "pubsub", -2, Queued, pubsub::pubsub),
    builtin("Atoll", "atoll.get", 2, Refused, native::get),
    builtin("Atoll", "atoll.put", -3, Refused, native::put),
    builtin("Atoll", "atoll.del", -2, Refused, native::delete),
    builtin("Atoll", "atoll.level", -1, Refused, native::level),
    builtin("Atoll", "atoll.owners", 2, Refused, native::owners),
    builtin("Atoll", "atoll.explain", 2, Refused, native::explain),
];

/// Commands that are left out by design, with the reason.
const REFUSED: [(&str, &str); 6] = [
    (
        "spublish ssubscribe sunsubscribe",
        "sharded publish and subscribe is not supported, because every node serves every channel; use PUBLISH and SUBSCRIBE",
    ),
    (
        "blpop brpop brpoplpush blmove blmpop bzpopmin bzpopmax bzmpop",
        "blocking commands are not supported, because no node sees all writes; poll with LPOP, or use a message broker",
    ),
    (
        "xadd xread xreadgroup xrange xrevrange xlen xack xgroup xdel xtrim xinfo xpending xclaim xautoclaim",
        "streams are not supported, because a key holds at most 1 MiB; use a message broker",
    ),
    ("module fcall fcall_ro", "modules and functions are not supported; use EVAL"),
    (
        "cluster sentinel readonly readwrite",
        "Cluster and Sentinel are not supported, because every node serves every key; connect as to a single server, through a load balancer",
    ),
    (
        "save bgsave bgrewriteaof sync psync replicaof slaveof wait failover shutdown",
        "Redis's persistence and replication are not supported, because Atoll has its own; see `atoll status` and `atoll backup`",
    ),
];

impl Builtin {
    pub(super) fn named(name: &[u8]) -> Option<&'static Self> {
        BUILTINS.iter().find(|builtin| name.eq_ignore_ascii_case(builtin.name.as_bytes()))
    }
}

/// The answer to a command that is in no table. It begins as in Redis, because clients fall back on that text.
pub(super) fn unknown(name: &[u8], args: &[Bytes]) -> Planned {
    let is_in =
        |names: &str| names.split(' ').any(|known| name.eq_ignore_ascii_case(known.as_bytes()));
    // A web page could otherwise send commands in the body of a request.
    if is_in("post host:") {
        return Ok(Plan::closing(Reply::error("this port speaks the Redis protocol, not HTTP")));
    }
    let quoted = |word: &[u8]| format!("'{:.128}'", String::from_utf8_lossy(word));
    Err(Reply::error(match REFUSED.iter().find(|(names, _)| is_in(names)) {
        Some((_, reason)) => format!("unknown command {}: {reason}", quoted(name)),
        None => {
            let args = String::from_iter(args.iter().take(3).map(|arg| quoted(arg) + " "));
            format!(
                "unknown command {}, with args beginning with: {args}(COMMAND LIST shows what Atoll supports)",
                quoted(name)
            )
        }
    }))
}

fn command(_: &mut Redis, _: &mut Context, args: &[Bytes]) -> Planned {
    let names = COMMANDS
        .iter()
        .map(|command| command.name)
        .chain(BUILTINS.iter().map(|builtin| builtin.name));
    let (name, values) = subcommand(args);
    Ok(Plan::Reply(match (&*name, values) {
        (b"" | b"info", []) => Reply::Array(names.map(|name| describe(name.as_bytes())).collect()),
        (b"info", _) => Reply::Array(values.iter().map(|name| describe(name)).collect()),
        (b"count", []) => Reply::count(names.count()),
        (b"list", []) => Reply::Array(names.map(Reply::text).collect()),
        _ => unknown_subcommand(&name, "COMMAND COUNT, INFO and LIST"),
    }))
}

/// Name, arity, flags, and the first key, last key and step.
fn describe(name: &[u8]) -> Reply {
    let (name, arity, flag, keys) = match (Command::named(name), Builtin::named(name)) {
        (Some(command), _) => {
            let keys = match command.keys() {
                KeyPositions::First => {
                    [command.key_index(), command.key_index(), 1].map(Reply::count)
                }
                KeyPositions::Every(step) => {
                    [Reply::Integer(1), Reply::Integer(-1), Reply::count(step)]
                }
            };
            (
                command.name,
                command.arity,
                Some(if command.right == Right::Read { "readonly" } else { "write" }),
                keys,
            )
        }
        (_, Some(builtin)) => (builtin.name, builtin.arity, None, [0, 0, 0].map(Reply::Integer)),
        _ => return Reply::Null,
    };
    let head = [
        Reply::text(name),
        Reply::Integer(arity.into()),
        Reply::Set(flag.map(Reply::status).into_iter().collect()),
    ];
    // Categories, tips, key specifications and subcommands.
    let empty = std::iter::repeat_n(Reply::Array(Vec::new()), 4);
    Reply::Array(head.into_iter().chain(keys).chain(empty).collect())
}

const fn builtin(
    group: &'static str,
    name: &'static str,
    arity: i8,
    in_multi: InMulti,
    run: Handler,
) -> Builtin {
    Builtin { group, name, arity, in_multi, run }
}
