//! The table of Redis commands that work on keys.

use super::command::KeyArguments::{self, Counted, Every, Leading, Split};
use super::command::{Command, Function};
use super::entries::End::{First, Last};
use super::keys::Unit::{AtMillis, AtSeconds, Millis, Seconds};
use super::ranges::By::{Lex, Rank, Score};
use super::ranges::zrange;
use super::{bitmaps, entries, hashes, keys, lists, ranges, sets, sorted_sets, strings};
use crate::record::ValueType::{Hash, List, Set, SortedSet};
use crate::topology::Right;
use crate::types::Reply;
use crate::types::Requirement::{self, Any, Existence, Fields, Merged, Serial};

/// All commands.
pub static COMMANDS: &[Command] = &[
    read("string", "get", 2, Any, strings::get),
    write("string", "set", -3, Any, strings::set),
    write("string", "setex", 4, Any, |key, args| strings::setex(key, args, Seconds, "setex")),
    write("string", "psetex", 4, Any, |key, args| strings::setex(key, args, Millis, "psetex")),
    write("string", "getex", -2, Any, strings::getex),
    read("string", "mget", -2, Any, strings::mget).on(Split(1)),
    write("string", "mset", -3, Any, strings::set).on(Split(2)),
    read("string", "strlen", 2, Any, strings::strlen),
    write("string", "setnx", 3, Existence, strings::setnx),
    write("string", "getset", 3, Serial, strings::getset),
    write("string", "getdel", 2, Serial, strings::getdel),
    write("string", "append", 3, Serial, strings::append),
    write("string", "incr", 2, Merged, |key, args| strings::add(key, args, 1)),
    write("string", "decr", 2, Merged, |key, args| strings::add(key, args, -1)),
    write("string", "incrby", 3, Merged, |key, args| strings::add(key, args, 1)),
    write("string", "decrby", 3, Merged, |key, args| strings::add(key, args, -1)),
    write("string", "incrbyfloat", 3, Merged, strings::incrbyfloat),
    write("key", "del", -2, Any, keys::del).on(Split(1)),
    write("key", "unlink", -2, Any, keys::del).on(Split(1)),
    read("key", "exists", -2, Any, keys::exists).on(Split(1)),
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
    write("hash", "hdel", -3, Fields, |key, args| key.remove_named(Hash, args)),
    read("hash", "hexists", 3, Fields, |key, args| entries::contains(key, Hash, args)),
    read("hash", "hlen", 2, Fields, |key, _| entries::count(key, Hash)),
    read("hash", "hkeys", 2, Fields, hashes::hkeys),
    read("hash", "hvals", 2, Fields, hashes::hvals),
    read("hash", "hscan", -3, Fields, hashes::hscan),
    write("hash", "hsetnx", 4, Existence, hashes::hsetnx),
    write("hash", "hincrby", 4, Merged, hashes::hincrby),
    write("set", "sadd", -3, Fields, sets::sadd),
    write("set", "srem", -3, Fields, |key, args| key.remove_named(Set, args)),
    read("set", "smembers", 2, Fields, sets::smembers),
    read("set", "sismember", 3, Fields, |key, args| entries::contains(key, Set, args)),
    read("set", "scard", 2, Fields, |key, _| entries::count(key, Set)),
    read("set", "sscan", -3, Fields, sets::sscan),
    write("list", "lpush", -3, Serial, |key, args| lists::push(key, args, First)),
    write("list", "rpush", -3, Serial, |key, args| lists::push(key, args, Last)),
    write("list", "lpop", -2, Serial, |key, args| lists::pop(key, args, First, "lpop")),
    write("list", "rpop", -2, Serial, |key, args| lists::pop(key, args, Last, "rpop")),
    read("list", "lindex", 3, Serial, lists::lindex),
    read("list", "llen", 2, Serial, |key, _| entries::count(key, List)),
    read("list", "lrange", 4, Serial, lists::lrange),
    write("list", "ltrim", 4, Serial, lists::ltrim),
    write("sorted set", "zadd", -4, Merged, sorted_sets::zadd),
    write("sorted set", "zrem", -3, Merged, |key, args| key.remove_named(SortedSet, args)),
    read("sorted set", "zscore", 3, Merged, sorted_sets::zscore),
    read("sorted set", "zcard", 2, Merged, |key, _| entries::count(key, SortedSet)),
    read("sorted set", "zcount", 4, Merged, |key, args| ranges::count(key, args, Score)),
    write("sorted set", "zremrangebyscore", 4, Merged, |key, args| {
        ranges::remove(key, args, Score)
    }),
    read("sorted set", "zscan", -3, Merged, sorted_sets::zscan),
    read("sorted set", "zrange", -4, Merged, |key, args| zrange(key, args, None)),
    read("sorted set", "zrangebyscore", -4, Merged, |key, args| {
        zrange(key, args, Some((Score, First)))
    }),
    read("string", "getrange", 4, Any, strings::getrange),
    read("string", "substr", 4, Any, strings::getrange),
    write("string", "setrange", 4, Serial, strings::setrange),
    write("string", "msetnx", -3, Existence, strings::msetnx).on(Every(2)),
    read("key", "touch", -2, Any, keys::exists).on(Split(1)),
    read("bitmap", "getbit", 3, Any, bitmaps::getbit),
    read("bitmap", "bitcount", -2, Any, bitmaps::bitcount),
    read("bitmap", "bitpos", -3, Any, bitmaps::bitpos),
    read("bitmap", "bitfield_ro", -2, Any, |key, args| bitmaps::bitfield(key, args, Right::Read)),
    write("bitmap", "bitfield", -2, Serial, |key, args| bitmaps::bitfield(key, args, Right::Write)),
    write("bitmap", "setbit", 4, Serial, bitmaps::setbit),
    read("HyperLogLog", "pfcount", -2, Any, strings::pfcount).on(Every(1)),
    write("HyperLogLog", "pfadd", -2, Merged, strings::pfadd),
    write("HyperLogLog", "pfmerge", -2, Merged, strings::pfmerge).on(Every(1)),
    read("hash", "hstrlen", 3, Fields, hashes::hstrlen),
    read("hash", "hrandfield", -2, Fields, |key, args| entries::random(key, Hash, args)),
    write("hash", "hincrbyfloat", 4, Merged, hashes::hincrbyfloat),
    read("set", "smismember", -3, Fields, sets::smismember),
    read("set", "srandmember", -2, Fields, |key, args| entries::random(key, Set, args)),
    read("set", "sinter", -2, Fields, sets::smembers).on(Every(1)),
    read("set", "sunion", -2, Fields, sets::smembers).on(Every(1)),
    read("set", "sdiff", -2, Fields, sets::sdiff).on(Every(1)),
    read("set", "sintercard", -3, Fields, sets::sintercard).on(Counted),
    write("set", "spop", -2, Serial, sets::spop),
    write("list", "lpushx", -3, Serial, |key, args| lists::push_existing(key, args, First)),
    write("list", "rpushx", -3, Serial, |key, args| lists::push_existing(key, args, Last)),
    write("list", "linsert", 5, Serial, lists::linsert),
    write("list", "lset", 4, Serial, lists::lset),
    write("list", "lrem", 4, Serial, lists::lrem),
    read("list", "lpos", -3, Serial, lists::lpos),
    write("list", "lmpop", -4, Serial, lists::lmpop).on(Counted),
    write("list", "lmove", 5, Serial, lists::lmove).on(Leading(2)),
    write("list", "rpoplpush", 3, Serial, |key, _| lists::rotate(key, Last, First)).on(Leading(2)),
    write("sorted set", "zincrby", 4, Merged, sorted_sets::zincrby),
    read("sorted set", "zmscore", -3, Merged, sorted_sets::zmscore),
    read("sorted set", "zrank", 3, Merged, |key, args| sorted_sets::zrank(key, args, First)),
    read("sorted set", "zrevrank", 3, Merged, |key, args| sorted_sets::zrank(key, args, Last)),
    read("sorted set", "zrevrange", -4, Merged, |key, args| zrange(key, args, Some((Rank, Last)))),
    read("sorted set", "zrevrangebyscore", -4, Merged, |key, args| {
        zrange(key, args, Some((Score, Last)))
    }),
    read("sorted set", "zrangebylex", -4, Merged, |key, args| {
        zrange(key, args, Some((Lex, First)))
    }),
    read("sorted set", "zrevrangebylex", -4, Merged, |key, args| {
        zrange(key, args, Some((Lex, Last)))
    }),
    read("sorted set", "zlexcount", 4, Merged, |key, args| ranges::count(key, args, Lex)),
    write("sorted set", "zremrangebylex", 4, Merged, |key, args| ranges::remove(key, args, Lex)),
    write("sorted set", "zremrangebyrank", 4, Merged, |key, args| ranges::remove(key, args, Rank)),
    write("sorted set", "zpopmin", -2, Serial, |key, args| sorted_sets::zpop(key, args, First)),
    write("sorted set", "zpopmax", -2, Serial, |key, args| sorted_sets::zpop(key, args, Last)),
    write("sorted set", "zmpop", -4, Serial, sorted_sets::zmpop).on(Counted),
    read("sorted set", "zrandmember", -2, Merged, |key, args| {
        entries::random(key, SortedSet, args)
    }),
];

impl Command {
    const fn on(self, key_arguments: KeyArguments) -> Self {
        Self { key_arguments, ..self }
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
    Command {
        group,
        name,
        arity,
        right: Right::Read,
        requirement,
        function,
        key_arguments: Leading(1),
    }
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
