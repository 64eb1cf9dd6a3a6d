//! Translates Redis commands into operations on keys.

use std::io::BufRead;

use bytes::Bytes;

use super::commands::{Commands, inline, number};
use super::operation::{Change, Condition, Content, Event, Expiry, Operation, Visit};
use crate::error::Stop;

/// Commands that are not replayed, and that can create or change only the key in their first argument.
const WRITE_FIRST: &str = "BITFIELD GEOADD GEOSEARCHSTORE HDEL HEXPIRE HGETDEL HINCRBY HINCRBYFLOAT HMSET HPERSIST HPEXPIREAT \
    HSET HSETEX HSETNX INCRBYFLOAT LINSERT LPOP LPUSH LPUSHX LREM LSET LTRIM PFADD PFMERGE RESTORE RPOP RPUSH RPUSHX \
    SADD SDIFFSTORE SETBIT SETRANGE SINTERSTORE SPOP SREM SUNIONSTORE XACK XADD XCLAIM XDEL XSETID XTRIM ZADD ZDIFFSTORE \
    ZINCRBY ZINTERSTORE ZPOPMAX ZPOPMIN ZRANGESTORE ZREM ZREMRANGEBYLEX ZREMRANGEBYRANK ZREMRANGEBYSCORE ZUNIONSTORE \
    ARDEL ARDELRANGE ARINSERT ARMSET ARRING ARSEEK ARSET DELEX HEXPIREAT HGETEX HPEXPIRE INCREX RESTORE-ASKING VADD VREM VSETATTR \
    XACKDEL XAUTOCLAIM XCFGSET XDELEX XIDMPRECORD XNACK";

/// The same for the second argument.
const WRITE_SECOND: &str = "BITOP PFDEBUG XGROUP";

/// Prefixes of the data types bundled with Redis 8. Their commands write the first argument, with the exceptions below.
const MODULES: [&str; 7] = ["BF.", "CF.", "CMS.", "JSON.", "TDIGEST.", "TOPK.", "TS."];

/// Module commands with one key for every three arguments.
const WRITE_TRIPLES: &str = "JSON.MSET TS.MADD";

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
            // `PFCOUNT` is logged because it caches its result in the sketch, which stays valid without that.
            ("PING" | "FUNCTION" | "SCRIPT" | "PFCOUNT", _) => {}
            (_, []) if name.len() == END_MARKER_BYTES && name.iter().all(u8::is_ascii_hexdigit) => {
            }
            ("MOVE", [key, to]) => {
                // A server logs only the moves that succeeded.
                let to = number(to).ok_or_else(unknown)?;
                let arrival = unsupported("MOVE", inline(&words), Condition::Always);
                for (database, change) in [(database, Change::Delete), (to, arrival)] {
                    visit(Event::Key(Operation { line, database, key: key.clone(), change }))?;
                }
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
    let change = match (name, arguments) {
        ("SET", [key, value, options @ ..]) => (key, set_with_options(key, value, options)?),
        ("MSETEX", [count, rest @ ..]) => return msetex(number(count)?, rest),
        ("DELIFEQ", [key, value]) => (key, Change::IfEqual(value.clone(), Change::Delete.into())),
        ("GETSET", [key, value]) => (key, set(value, Expiry::Never, Condition::Always)),
        ("SETNX", [key, value]) => (key, set(value, Expiry::Never, Condition::IfAbsent)),
        ("SETEX" | "PSETEX", [key, time, value]) => {
            (key, set(value, expiry(name, time)?, Condition::Always))
        }
        ("MSET" | "MSETNX", _) => {
            let (pairs @ [_, ..], []) = arguments.as_chunks() else { return None };
            let change = |[key, value]: &'a [Bytes; 2]| match name {
                "MSET" => (key, set(value, Expiry::Never, Condition::Always)),
                _ => (
                    key,
                    unsupported(name, inline(&[name.as_bytes(), key, value]), Condition::Always),
                ),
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
                "GT" | "XXGT" | "GTXX" => Condition::IfLater,
                "XXLT" | "LTXX" => Condition::IfPresentAndEarlier,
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
        _ => return rejections(name, arguments, words),
    };
    Some(vec![change])
}

/// Rejects every key that a command may have changed; `None` if they are unknown.
fn rejections<'a>(
    name: &str,
    arguments: &'a [Bytes],
    words: &[Bytes],
) -> Option<Vec<(&'a Bytes, Change)>> {
    let reject = |key, condition| (key, unsupported(name, inline(words), condition));
    let is_in = |names: &str| names.split(' ').any(|known| known == name);
    let key = match (name, arguments) {
        ("LMOVE" | "RPOPLPUSH" | "SMOVE", [from, to, ..]) => {
            return Some(vec![reject(from, Condition::IfPresent), reject(to, Condition::Always)]);
        }
        // With more arguments, COPY writes to another database.
        ("COPY", [_, key] | [_, key, _]) => key,
        ("SORT" | "GEORADIUS" | "GEORADIUSBYMEMBER", [_, options @ ..]) => {
            let mut stores = options
                .iter()
                .zip(options.iter().skip(1))
                .filter(|(option, _)| matches!(uppercase(option).as_str(), "STORE" | "STOREDIST"));
            // With two matches, one of them may be the argument of another option.
            stores.next().filter(|_| stores.next().is_none())?.1
        }
        _ if is_in(WRITE_TRIPLES) => {
            let (triples @ [_, ..], []) = arguments.as_chunks() else { return None };
            let change = |triple @ [key, ..]: &'a [Bytes; 3]| {
                (key, unsupported(name, format!("{name} {}", inline(triple)), Condition::Always))
            };
            return Some(triples.iter().map(change).collect());
        }
        (_, [key, ..])
            if is_in(WRITE_FIRST) || MODULES.iter().any(|prefix| name.starts_with(prefix)) =>
        {
            key
        }
        (_, [_, key, ..]) if is_in(WRITE_SECOND) => key,
        _ => return None,
    };
    Some(vec![reject(key, Condition::Always)])
}

fn unsupported(name: &str, text: String, condition: Condition) -> Change {
    let reason = format!("was written by {name}, which is not replayed; load a snapshot instead");
    Change::Set(Content::Unsupported { reason, text }, Expiry::Never, condition)
}

fn set(value: &[u8], expiry: Expiry, condition: Condition) -> Change {
    Change::Set(Content::String(value.to_vec()), expiry, condition)
}

fn set_with_options(key: &[u8], value: &[u8], options: &[Bytes]) -> Option<Change> {
    let plain = |options: &[Bytes]| {
        options_of_set(options).map(|(expiry, condition)| set(value, expiry, condition))
    };
    let Some(at) = options.iter().position(|option| uppercase(option).starts_with("IF")) else {
        return plain(options);
    };
    let (before, [comparison, operand, after @ ..]) = options.split_at(at) else { return None };
    let change = Box::new(plain(&[before, after].concat())?);
    match uppercase(comparison).as_str() {
        "IFEQ" => Some(Change::IfEqual(operand.clone(), change)),
        "IFNE" => Some(Change::IfNotEqual(operand.clone(), change)),
        "IFDEQ" | "IFDNE" => {
            let text = format!("SET {} {}", inline(&[key, value]), inline(options));
            Some(unsupported("SET with a digest", text, Condition::Always))
        }
        _ => None,
    }
}

fn msetex(count: usize, arguments: &[Bytes]) -> Option<Vec<(&Bytes, Change)>> {
    let (pairs, options) = arguments.split_at_checked(count.checked_mul(2)?)?;
    let (expiry, condition) = options_of_set(options)?;
    let changes = pairs.as_chunks().0.iter().map(|[key, value]| {
        if count == 1 || condition == Condition::Always {
            return (key, set(value, expiry, condition));
        }
        let text = format!("MSETEX 1 {}", inline(&[key, value]));
        (key, unsupported("MSETEX with a condition on several keys", text, Condition::Always))
    });
    Some(changes.collect())
}

fn options_of_set(options: &[Bytes]) -> Option<(Expiry, Condition)> {
    let mut expires = Expiry::Never;
    let mut condition = Condition::Always;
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
