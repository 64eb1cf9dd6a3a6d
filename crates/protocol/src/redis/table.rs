//! The table of Redis commands that work on keys.

use bytes::Bytes;

use super::Requirement::{self, Any, Existence, Fields, Serial};
use super::keys::Unit::{AtMillis, AtSeconds, Millis, Seconds};
use super::reply::Outcome;
use super::value::List;
use super::{Key, Kind, Reply, Rules, hashes, keys, lists, sets, sorted_sets, strings};
use crate::topology::Right;

/// Gets the arguments after the key.
type Function = fn(&mut Key, &[Bytes]) -> Outcome;

/// One command.
pub struct Command {
    /// The type that it works on.
    pub group: &'static str,
    /// Its name in lower case.
    pub name: &'static str,
    /// The number of words, including the name; if negative, the minimum.
    pub arity: i8,
    /// The grant that it needs.
    pub right: Right,
    /// What it needs without options.
    pub requirement: Requirement,
    function: Function,
}

/// Which arguments of a command are keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyPositions {
    /// The first one.
    First,
    /// Every Nth one, starting at the first. A gateway sends one command per key.
    Every(usize),
}

/// All of them, the most frequent first.
pub static COMMANDS: &[Command] = &[
    read("string", "get", 2, Any, strings::get),
    write("string", "set", -3, Any, strings::set),
    write("string", "setex", 4, Any, |key, args| strings::setex(key, args, Seconds, "setex")),
    write("string", "psetex", 4, Any, |key, args| strings::setex(key, args, Millis, "psetex")),
    write("string", "getex", -2, Any, strings::getex),
    read("string", "mget", -2, Any, strings::mget),
    write("string", "mset", -3, Any, strings::set),
    read("string", "strlen", 2, Any, strings::strlen),
    write("string", "setnx", 3, Existence, strings::setnx),
    write("string", "getset", 3, Serial, strings::getset),
    write("string", "getdel", 2, Serial, strings::getdel),
    write("string", "append", 3, Serial, strings::append),
    write("string", "incr", 2, Serial, |key, args| strings::add(key, args, 1)),
    write("string", "decr", 2, Serial, |key, args| strings::add(key, args, -1)),
    write("string", "incrby", 3, Serial, |key, args| strings::add(key, args, 1)),
    write("string", "decrby", 3, Serial, |key, args| strings::add(key, args, -1)),
    write("string", "incrbyfloat", 3, Serial, strings::incrbyfloat),
    write("key", "del", -2, Any, keys::del),
    write("key", "unlink", -2, Any, keys::del),
    read("key", "exists", -2, Any, keys::exists),
    read("key", "type", 2, Any, keys::type_of),
    write("key", "persist", 2, Any, keys::persist),
    write("key", "expire", -3, Any, |key, args| keys::expire(key, args, Seconds, "expire")),
    write("key", "pexpire", -3, Any, |key, args| keys::expire(key, args, Millis, "pexpire")),
    write("key", "expireat", -3, Any, |key, args| keys::expire(key, args, AtSeconds, "expireat")),
    write("key", "pexpireat", -3, Any, |key, args| keys::expire(key, args, AtMillis, "pexpireat")),
    read("key", "ttl", 2, Any, |key, _| keys::ttl(key, Seconds)),
    read("key", "pttl", 2, Any, |key, _| keys::ttl(key, Millis)),
    read("key", "expiretime", 2, Any, |key, _| keys::ttl(key, AtSeconds)),
    read("key", "pexpiretime", 2, Any, |key, _| keys::ttl(key, AtMillis)),
    write("hash", "hset", -4, Fields, |key, args| hashes::hset(key, args, "hset")),
    write("hash", "hmset", -4, Fields, |key, args| {
        hashes::hset(key, args, "hmset").map(|_| Reply::OK)
    }),
    read("hash", "hget", 3, Fields, hashes::hget),
    read("hash", "hmget", -3, Fields, hashes::hmget),
    read("hash", "hgetall", 2, Fields, hashes::hgetall),
    write("hash", "hdel", -3, Fields, hashes::hdel),
    read("hash", "hexists", 3, Fields, hashes::hexists),
    read("hash", "hlen", 2, Fields, hashes::hlen),
    read("hash", "hkeys", 2, Fields, hashes::hkeys),
    read("hash", "hvals", 2, Fields, hashes::hvals),
    read("hash", "hscan", -3, Fields, hashes::hscan),
    write("hash", "hsetnx", 4, Existence, hashes::hsetnx),
    write("hash", "hincrby", 4, Serial, hashes::hincrby),
    write("set", "sadd", -3, Fields, sets::sadd),
    write("set", "srem", -3, Fields, sets::srem),
    read("set", "smembers", 2, Fields, sets::smembers),
    read("set", "sismember", 3, Fields, sets::sismember),
    read("set", "scard", 2, Fields, sets::scard),
    read("set", "sscan", -3, Fields, sets::sscan),
    write("list", "lpush", -3, Serial, |key, args| lists::push(key, args, List::push_front)),
    write("list", "rpush", -3, Serial, |key, args| lists::push(key, args, List::push_back)),
    write("list", "lpop", -2, Serial, |key, args| lists::pop(key, args, List::pop_front, "lpop")),
    write("list", "rpop", -2, Serial, |key, args| lists::pop(key, args, List::pop_back, "rpop")),
    read("list", "lindex", 3, Serial, lists::lindex),
    read("list", "llen", 2, Serial, lists::llen),
    read("list", "lrange", 4, Serial, lists::lrange),
    write("list", "ltrim", 4, Serial, lists::ltrim),
    write("sorted set", "zadd", -4, Serial, sorted_sets::zadd),
    write("sorted set", "zrem", -3, Serial, sorted_sets::zrem),
    read("sorted set", "zscore", 3, Serial, sorted_sets::zscore),
    read("sorted set", "zcard", 2, Serial, sorted_sets::zcard),
    read("sorted set", "zcount", 4, Serial, sorted_sets::zcount),
    write("sorted set", "zremrangebyscore", 4, Serial, sorted_sets::zremrangebyscore),
    read("sorted set", "zscan", -3, Serial, sorted_sets::zscan),
    read("sorted set", "zrange", -4, Serial, |key, args| sorted_sets::zrange(key, args, None)),
    read("sorted set", "zrangebyscore", -4, Serial, |key, args| {
        sorted_sets::zrange(key, args, Some(sorted_sets::By::Score))
    }),
];

/// Whether a command with this [arity](Command::arity) may have `words` words.
pub fn accepts_count(arity: i8, words: usize) -> bool {
    assert_ne!(arity, 0, "the name counts");
    let needed = usize::from(arity.unsigned_abs());
    words == needed || (arity < 0 && words > needed)
}

impl Command {
    /// The command with this name, in any case.
    pub fn named(name: &[u8]) -> Option<&'static Self> {
        COMMANDS.iter().find(|command| name.eq_ignore_ascii_case(command.name.as_bytes()))
    }

    /// Which arguments are keys.
    pub fn keys(&self) -> KeyPositions {
        match self.name {
            "del" | "unlink" | "exists" | "mget" => KeyPositions::Every(1),
            "mset" => KeyPositions::Every(2),
            _ => KeyPositions::First,
        }
    }

    /// The command in `words`, if it names one key and the database can run it.
    pub(super) fn checked(words: &[Bytes], rules: &Rules) -> Outcome<&'static Self> {
        let command = words
            .first()
            .and_then(|name| Self::named(name))
            .ok_or_else(|| Reply::error("unknown command"))?;
        if !accepts_count(command.arity, words.len())
            || matches!(command.keys(), KeyPositions::Every(step) if words.len() != 1 + step)
        {
            return Err(Reply::wrong_arity(command.name));
        }
        if rules.kind != Kind::Serial {
            let of_options = match (command.name, words.get(3..).unwrap_or_default()) {
                ("set", options) => strings::requirement_of_set(options),
                ("expire" | "pexpire" | "expireat" | "pexpireat", [_, ..]) => Serial,
                ("hsetnx", _) => Fields,
                _ => Any,
            };
            rules.require(of_options, command.name)?;
            rules.require(command.requirement, command.name)?;
        }
        Ok(command)
    }

    pub(super) fn run(key: &mut Key, words: &[Bytes]) -> Outcome {
        let (command, before) = (Self::checked(words, &key.rules)?, key.stamp());
        let outcome = (command.function)(key, words.get(2..).unwrap_or_default());
        debug_assert!(
            command.right == Right::Write || key.stamp() == before,
            "a read writes nothing"
        );
        debug_assert!(outcome.is_ok() || key.stamp() == before, "a failed command writes nothing");
        outcome
    }
}

const fn read(
    group: &'static str,
    name: &'static str,
    arity: i8,
    requirement: Requirement,
    function: Function,
) -> Command {
    assert!(arity.abs() >= 2, "each has a key");
    Command { group, name, arity, right: Right::Read, requirement, function }
}

const fn write(
    group: &'static str,
    name: &'static str,
    arity: i8,
    requirement: Requirement,
    function: Function,
) -> Command {
    Command { right: Right::Write, ..read(group, name, arity, requirement, function) }
}
