//! Translates Redis commands into operations on keys.

use std::io::BufRead;

use bytes::Bytes;

use super::commands::{Commands, inline, number};
use super::operation::{Change, Condition, Content, Event, Expiry, Operation, Visit};
use crate::error::Stop;

/// Commands that are not replayed, and that can create or change only the key in their first argument.
const WRITE_FIRST: &str = "BITFIELD GEOADD GEOSEARCHSTORE HDEL HEXPIRE HGETDEL HINCRBY HINCRBYFLOAT HMSET HPERSIST HPEXPIREAT \
    HSET HSETEX HSETNX INCRBYFLOAT LINSERT LPOP LPUSH LPUSHX LREM LSET LTRIM PFADD PFCOUNT PFMERGE RESTORE RPOP RPUSH RPUSHX \
    SADD SDIFFSTORE SETBIT SETRANGE SINTERSTORE SPOP SREM SUNIONSTORE XACK XADD XCLAIM XDEL XSETID XTRIM ZADD ZDIFFSTORE \
    ZINCRBY ZINTERSTORE ZPOPMAX ZPOPMIN ZRANGESTORE ZREM ZREMRANGEBYLEX ZREMRANGEBYRANK ZREMRANGEBYSCORE ZUNIONSTORE";

/// The same for the second argument.
const WRITE_SECOND: &str = "BITOP LMOVE RPOPLPUSH SMOVE XGROUP";

/// Length of the hexadecimal marker that `redis-cli --rdb -` leaves after a snapshot.
const END_MARKER_BYTES: usize = 40;

/// Characters of a command that an error shows.
const SHOWN_CHARS: usize = 60;

/// Passes the operations of all commands to `visit`.
pub(super) fn read(
    source: impl BufRead,
    bytes_max: usize,
    visit: &mut Visit<'_>,
) -> Result<(), Stop> {
    let mut commands = Commands::new(source, bytes_max);
    let (mut database, mut transaction) = (0, None);
    while let Some((line, words)) = commands.next()? {
        let Some((name, arguments)) = words.split_first() else { continue };
        let unknown = || {
            let what = format!(
                "has a command at line {line} that cannot be replayed: `{:.SHOWN_CHARS$}`",
                inline(&words)
            );
            Stop::refused(what, "correct it, or load a snapshot instead: redis-cli --rdb dump.rdb")
        };
        match (uppercase(name).as_str(), arguments) {
            ("SELECT", [index]) => database = number(index).ok_or_else(unknown)?,
            ("MULTI", []) => transaction = Some(line),
            ("EXEC", []) => transaction = None,
            ("FLUSHDB", _) => visit(Event::Flush(Some(database)))?,
            ("FLUSHALL", _) => visit(Event::Flush(None))?,
            ("PING" | "FUNCTION" | "SCRIPT", _) => {}
            (_, []) if name.len() == END_MARKER_BYTES && name.iter().all(u8::is_ascii_hexdigit) => {
            }
            (name, _) => {
                for (key, change) in changes(name, arguments, &words).ok_or_else(unknown)? {
                    visit(Event::Key(Operation { line, database, key: key.clone(), change }))?;
                }
            }
        }
    }
    transaction.map_or(Ok(()), |line| {
        Err(Stop::syntax(line, "the transaction is cut off before its EXEC"))
    })
}

/// The changes that a command makes; `None` if they are unknown.
fn changes<'a>(
    name: &str,
    arguments: &'a [Bytes],
    words: &[Bytes],
) -> Option<Vec<(&'a Bytes, Change)>> {
    let set = |value: &Bytes, expiry, condition| {
        Change::Set(Content::String(value.to_vec()), expiry, condition)
    };
    let unsupported = |text| {
        let reason = format!(
            "was written by {name}, which is not replayed; if it is a string, load a snapshot"
        );
        Change::Set(Content::Unsupported { reason, text }, Expiry::Never, Condition::Always)
    };
    let is_in = |names: &str| names.split(' ').any(|it| it == name);
    let change = match (name, arguments) {
        ("SET", [key, value, options @ ..]) => {
            let (expiry, condition) = options_of_set(options)?;
            (key, set(value, expiry, condition))
        }
        ("GETSET", [key, value]) => (key, set(value, Expiry::Never, Condition::Always)),
        ("SETNX", [key, value]) => (key, set(value, Expiry::Never, Condition::IfAbsent)),
        ("SETEX" | "PSETEX", [key, time, value]) => {
            (key, set(value, expiry(name, time)?, Condition::Always))
        }
        ("MSET" | "MSETNX", _) => {
            let (pairs @ [_, ..], []) = arguments.as_chunks() else { return None };
            let change = |[key, value]: &'a [Bytes; 2]| match name {
                "MSET" => (key, set(value, Expiry::Never, Condition::Always)),
                _ => (key, unsupported(inline(&[name.as_bytes(), key, value]))),
            };
            return Some(pairs.iter().map(change).collect());
        }
        ("DEL" | "UNLINK" | "GETDEL", [_, ..]) => {
            return Some(arguments.iter().map(|key| (key, Change::Delete)).collect());
        }
        ("EXPIRE" | "PEXPIRE" | "EXPIREAT" | "PEXPIREAT", [key, time, options @ ..]) => {
            let condition = match uppercase(&options.concat()).as_str() {
                "" => Condition::Always,
                "NX" => Condition::IfAbsent,
                "XX" => Condition::IfPresent,
                "GT" => Condition::IfLater,
                "LT" => Condition::IfEarlier,
                _ => return None,
            };
            (key, Change::Expire(expiry(name, time)?, condition))
        }
        ("PERSIST", [key]) => (key, Change::Expire(Expiry::Never, Condition::Always)),
        ("INCR", [key]) => (key, Change::Increment(1)),
        ("DECR", [key]) => (key, Change::Increment(-1)),
        ("INCRBY", [key, by]) => (key, Change::Increment(number(by)?)),
        ("DECRBY", [key, by]) => (key, Change::Increment(number::<i64>(by)?.checked_neg()?)),
        ("APPEND", [key, suffix]) => (key, Change::Append(suffix.clone())),
        ("RENAME", [key, to]) => (key, Change::Rename(to.clone(), Condition::Always)),
        ("RENAMENX", [key, to]) => (key, Change::Rename(to.clone(), Condition::IfAbsent)),
        // With more arguments, COPY writes to another database.
        ("COPY", [_, key] | [_, key, _]) => (key, unsupported(inline(words))),
        (_, [key, ..]) if is_in(WRITE_FIRST) => (key, unsupported(inline(words))),
        (_, [_, key, ..]) if is_in(WRITE_SECOND) => (key, unsupported(inline(words))),
        _ => return None,
    };
    Some(vec![change])
}

fn options_of_set(options: &[Bytes]) -> Option<(Expiry, Condition)> {
    let (mut expires, mut condition) = (Expiry::Never, Condition::Always);
    let mut options = options.iter();
    while let Some(option) = options.next() {
        match uppercase(option).as_str() {
            "NX" => condition = Condition::IfAbsent,
            "XX" => condition = Condition::IfPresent,
            "KEEPTTL" => expires = Expiry::Keep,
            "GET" => {}
            name @ ("EX" | "PX" | "EXAT" | "PXAT") => expires = expiry(name, options.next()?)?,
            _ => return None,
        }
    }
    Some((expires, condition))
}

/// The time of a command or option. In its `name`, the prefix P means milliseconds and the suffix AT a Unix time.
fn expiry(name: &str, time: &[u8]) -> Option<Expiry> {
    let millis = number::<i64>(time)?.checked_mul(if name.starts_with('P') { 1 } else { 1_000 })?;
    Some(if name.ends_with("AT") { Expiry::At(millis) } else { Expiry::After(millis) })
}

fn uppercase(word: &[u8]) -> String {
    String::from_utf8_lossy(word).to_ascii_uppercase()
}
