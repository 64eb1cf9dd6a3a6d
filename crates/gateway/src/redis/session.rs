//! Commands about the connection itself.

use std::future::ready;

use atoll_protocol::redis::{Reply, number};
use bytes::Bytes;

use super::encode::Version;
use super::plan::{Plan, Planned, subcommand, unknown_subcommand};
use super::{Redis, no_auth};
use crate::pipeline::Context;

/// The release whose behavior clients may expect.
pub(super) const REDIS_VERSION: &str = "7.0.0";

/// The longest name of a connection.
const NAME_BYTES_MAX: usize = 256;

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
    let (mut login, mut name) = (None, redis.name.clone());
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
    login.map_or(Ok(()), |(user, password)| context.log_in(user, password))?;
    if !context.is_authenticated() {
        return Err(no_auth());
    }
    (redis.version, redis.name) = (version, name);
    Plan::barrier(ready(Ok(Reply::map([
        ("server", Reply::text("redis")),
        ("version", Reply::text(REDIS_VERSION)),
        ("proto", Reply::Integer(version as i64)),
        ("id", Reply::Integer(redis.id.cast_signed())),
        ("mode", Reply::text("standalone")),
        ("role", Reply::text("master")),
        ("modules", Reply::Array(Vec::new())),
    ]))))
}

pub(super) fn auth(_: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    match args {
        [password] => context.log_in(b"", password)?,
        [name, password] => context.log_in(name, password)?,
        _ => return Err(Reply::syntax_error()),
    }
    Plan::barrier(ready(Ok(Reply::OK)))
}

pub(super) fn select(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let number = u16::try_from(number::integer(&args.concat())?)
        .map_err(|_| Reply::error("DB index is out of range"))?;
    context.database(number)?;
    redis.database = number;
    Plan::barrier(ready(Ok(Reply::OK)))
}

/// Also `ECHO`.
pub(super) fn ping(_: &mut Redis, _: &mut Context, args: &[Bytes]) -> Planned {
    Ok(Plan::Reply(match args {
        [] => Reply::status("PONG"),
        [text] => Reply::Bulk(text.clone()),
        _ => Reply::wrong_arity("ping"),
    }))
}

pub(super) fn reset(redis: &mut Redis, context: &mut Context, _: &[Bytes]) -> Planned {
    *redis = Redis::new(redis.id, redis.config.clone());
    context.reset();
    Plan::barrier(ready(Ok(Reply::status("RESET"))))
}

pub(super) fn client(redis: &mut Redis, _: &mut Context, args: &[Bytes]) -> Planned {
    let (name, values) = subcommand(args);
    Ok(Plan::Reply(match (&*name, values) {
        (b"id", []) => Reply::Integer(redis.id.cast_signed()),
        (b"getname", []) if redis.name.is_empty() => Reply::Null,
        (b"getname", []) => Reply::Bulk(redis.name.clone()),
        (b"setname", [new]) => {
            redis.name = checked_name(new)?;
            Reply::OK
        }
        (b"setinfo", [_, _]) => Reply::OK,
        _ => unknown_subcommand(&name, "CLIENT ID, GETNAME, SETNAME and SETINFO"),
    }))
}

fn checked_name(name: &[u8]) -> Result<Bytes, Reply> {
    if name.len() > NAME_BYTES_MAX {
        return Err(Reply::error(format_args!("a client name has at most {NAME_BYTES_MAX} bytes")));
    }
    if !name.iter().all(u8::is_ascii_graphic) {
        return Err(Reply::error(
            "Client names cannot contain spaces, newlines or special characters.",
        ));
    }
    Ok(Bytes::copy_from_slice(name))
}
