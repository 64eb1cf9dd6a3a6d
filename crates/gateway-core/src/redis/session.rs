//! Commands about the connection itself.

use std::future::ready;

use atoll_protocol::types::{Reply, number};
use bytes::Bytes;

use super::clients::checked_name;
use super::encode::Version;
use super::plan::{Plan, Planned, subcommand};
use super::selection::{Selection, parse_number};
use super::{Redis, no_auth};
use crate::pipeline::{Context, Error};

/// The release whose behavior clients may expect.
pub(super) const REDIS_VERSION: &str = "7.0.0";

pub(super) fn hello(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let mut rest = args;
    let version = match rest.split_off_first().map(|version| number::integer(version)) {
        None => redis.version,
        Some(Ok(2)) => Version::Resp2,
        Some(Ok(3)) => Version::Resp3,
        Some(Ok(_)) => return Err(Reply::Error("NOPROTO unsupported protocol version".to_owned())),
        Some(Err(_)) => {
            return Err(Reply::error("Protocol version is not an integer or out of range"));
        }
    };
    let mut login = None;
    let mut name = context.slot.details().name.clone();
    while !rest.is_empty() {
        let (option, values) = subcommand(rest);
        match (&*option, values) {
            (b"auth", [user, password, more @ ..]) => {
                (login, rest) = (Some((user, password)), more)
            }
            (b"setname", [new, more @ ..]) => (name, rest) = (checked_name(new)?, more),
            _ => {
                return Err(Reply::error(format_args!(
                    "Syntax error in HELLO option '{:.128}'",
                    String::from_utf8_lossy(&option)
                )));
            }
        }
    }
    login.map_or(Ok(()), |(user, password)| log_in(redis, context, user, password))?;
    if !context.is_authenticated() {
        return Err(no_auth());
    }
    redis.version = version;
    context.slot.details().name = name;
    Plan::barrier(ready(Ok(Reply::map([
        ("server", Reply::text("redis")),
        ("version", Reply::text(REDIS_VERSION)),
        ("proto", Reply::Integer(version as i64)),
        ("id", Reply::Integer(context.slot.id().cast_signed())),
        ("mode", Reply::text("standalone")),
        ("role", Reply::text("master")),
        ("modules", Reply::Array(Vec::new())),
    ]))))
}

pub(super) fn auth(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    match args {
        [password] => log_in(redis, context, b"", password)?,
        [name, password] => log_in(redis, context, name, password)?,
        _ => return Err(Reply::syntax_error()),
    }
    Plan::barrier(ready(Ok(Reply::OK)))
}

pub(super) fn select(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let number = parse_number(args)?;
    let reply = context.database(number).map(|_| Reply::OK).map_err(Error::Final);
    if reply.is_ok() {
        redis.database = Selection::Selected(number);
    } else if redis.database.number() != Ok(number) {
        redis.database = Selection::Awaited(number);
    }
    // A refusal is a barrier too, because the next command may already find the database.
    Plan::barrier(ready(reply))
}

/// Also `ECHO`.
pub(super) fn ping(redis: &mut Redis, _: &mut Context, args: &[Bytes]) -> Planned {
    Ok(Plan::Reply(match args {
        [] | [_] if redis.is_in_subscribed_mode() => Reply::Array(vec![
            Reply::text("pong"),
            Reply::Bulk(args.first().cloned().unwrap_or_default()),
        ]),
        [] => Reply::status("PONG"),
        [text] => Reply::Bulk(text.clone()),
        _ => Reply::wrong_arity("ping"),
    }))
}

pub(super) fn reset(redis: &mut Redis, context: &mut Context, _: &[Bytes]) -> Planned {
    *redis = Redis::new(redis.config.clone());
    context.slot.details().name = Bytes::new();
    context.reset();
    Plan::barrier(ready(Ok(Reply::status("RESET"))))
}

/// Subscriptions must not outlive the credentials that they were made with.
fn log_in(redis: &Redis, context: &mut Context, name: &[u8], password: &[u8]) -> Result<(), Reply> {
    if redis.subscriptions.is_active() {
        return Err(Reply::error(
            "a subscribed connection cannot log in again, because subscriptions belong to one client; unsubscribe first",
        ));
    }
    context.log_in(name, password)
}
