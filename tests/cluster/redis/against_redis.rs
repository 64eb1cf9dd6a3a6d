//! The same commands go to Atoll and to Redis, and the replies must agree.
//!
//! Not compared: the order in hashes, sets and key listings; the last hour of a TTL; where in a script an error was raised.

use std::collections::BTreeSet;

use atoll_protocol::redis::{COMMANDS, Command, KeyPositions};
use atoll_protocol::types::Requirement;

use super::connection::{Connection, Reply, encode};
use super::grammar::{Grammar, assert_none, cases, rounds};
use super::{OPEN, RealRedis, atoll, single, single_with_data_types};

/// Commands that are compared together.
struct Sequence {
    commands: Vec<String>,
    is_pipelined: bool,
}

/// A connection to each server.
struct Pair {
    sides: [Connection; 2],
    /// The names of the commands in the open transaction.
    queued: Vec<String>,
    succeeded: BTreeSet<String>,
    compared: usize,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn random_commands_have_the_replies_of_redis() {
    let (cluster, gateways) = single(OPEN).await;
    let Some(real) = RealRedis::start(&cluster).await else { return };
    atoll(&cluster.cli(), "redis create 0 app --across-keys each").await;
    atoll(&cluster.cli(), "redis create 1 near --available --across-keys each --if-absent local")
        .await;
    let (mut grammar, mut differences) = (Grammar::load("redis.txt"), Vec::new());
    let mut untested = BTreeSet::from_iter(COMMANDS.iter().map(|command| command.name));
    for (rule, database, version) in [("serial", 0, 2), ("serial", 0, 3), ("available", 1, 3)] {
        let mut own = Pair::new(gateways.database(database).await, &real, version).await;
        let mut other = Pair::new(gateways.database(database).await, &real, version).await;
        let is_available = |command: &Command| {
            !matches!(command.requirement, Requirement::Serial | Requirement::Merged)
        };
        let table = COMMANDS.iter().filter(|command| rule == "serial" || is_available(command));
        for sequence in sequences(&mut grammar, rule, table) {
            let found = own.compare_sequence(&mut other, sequence).await;
            differences.extend(found.map(|found| format!("({rule}, RESP{version}) {found}")));
        }
        eprintln!("{} commands compared ({rule}, RESP{version})", own.compared + other.compared);
        untested.retain(|name| !own.succeeded.contains(*name));
    }
    assert_none(&differences);
    assert!(untested.is_empty(), "no valid call of {untested:?}; see cases/redis.txt");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn data_types_have_the_replies_of_redis() {
    let (cluster, gateways) = single_with_data_types().await;
    let Some(real) = RealRedis::start(&cluster).await else { return };
    let mut own = Pair::new(gateways.database(0).await, &real, 3).await;
    let mut other = Pair::new(gateways.database(0).await, &real, 3).await;
    let (mut grammar, mut differences) = (Grammar::load("redis.txt"), Vec::new());
    // The commands of a pipeline share a round, while separate commands read what the previous one has stored.
    for is_pipelined in [false, true] {
        for line in cases("data-types.txt") {
            let commands: Vec<_> = line.split(" ; ").chain(["DEL k"]).map(str::to_owned).collect();
            let sequence = Sequence { commands, is_pipelined };
            differences.extend(own.compare_sequence(&mut other, sequence).await);
        }
    }
    let table = COMMANDS.iter().filter(|command| command.requirement == Requirement::Merged);
    for Command { name, .. } in table.clone() {
        assert!(own.succeeded.contains(*name), "no valid call of {name}; see cases/data-types.txt");
    }
    for script in cases("scripts.txt").iter().filter(|script| !needs_serial(script)) {
        let eval = format!("EVAL `{script}` 1 k 7 text");
        differences.extend(own.compare(&[eval, "DEL k".to_owned()]).await);
    }
    // Sums are limited to 64 bits before the decimal point, and to 17 places after it.
    grammar.remove("score", &["-inf", "+inf", "1e100", "1e-7"]);
    grammar.remove("exact", &["inf"]);
    for mut sequence in sequences(&mut grammar, "serial", table) {
        sequence.commands.retain(|command| !needs_serial(command));
        differences.extend(own.compare_sequence(&mut other, sequence).await);
    }
    assert_none(&differences);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn scripts_have_the_replies_of_redis() {
    let (cluster, gateways) = single(OPEN).await;
    let Some(real) = RealRedis::start(&cluster).await else { return };
    let (mut grammar, mut differences) = (Grammar::load("lua-libraries.txt"), Vec::new());
    for version in [2, 3] {
        let mut pair = Pair::new(gateways.database(0).await, &real, version).await;
        for script in cases("scripts.txt") {
            let eval = format!("EVAL `{script}` 1 k 7 text");
            differences.extend(pair.compare(&[eval, "DEL k".to_owned()]).await);
        }
        for _ in 0..rounds() {
            differences.extend(pair.compare(&grammar.commands("call")).await);
        }
    }
    assert_none(&differences);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn hyperloglogs_have_the_format_of_redis() {
    let (cluster, gateways) = single(OPEN).await;
    let Some(real) = RealRedis::start(&cluster).await else { return };
    let mut pair = Pair::new(gateways.database(0).await, &real, 2).await;
    let dump = "EVAL `return (redis.call('get', KEYS[1]):gsub('.', function(c) return ('%02x'):format(c:byte()) end))` 1 k";
    let load = "EVAL `return redis.call('set', KEYS[1], (ARGV[1]:gsub('..', function(h) return string.char(tonumber(h, 16)) end)))` 1 k";
    // From sparse to dense. After each step, the servers swap their values.
    for count in [1, 30, 1_000, 5_000, 50_000] {
        let elements =
            String::from_iter((0..count).map(|element| format!(" {count}-user-{element}")));
        assert_none(
            &pair.compare(&[format!("PFADD k{elements}"), "GETRANGE k 0 4".to_owned()]).await,
        );
        let values = [pair.sides[1].call(dump).await, pair.sides[0].call(dump).await];
        for (side, value) in pair.sides.iter_mut().zip(values) {
            side.check(&format!("{load} {} => +OK\nPFADD k{elements} => :0", &value.head[1..]))
                .await;
        }
        assert_none(&pair.compare(&["PFCOUNT k".to_owned()]).await);
    }
}

/// Whether a command or script uses something that only a serial database accepts.
fn needs_serial(text: &str) -> bool {
    let text = text.trim_start_matches("other: ").to_lowercase();
    let words = BTreeSet::from_iter(text.split([' ', '\'']));
    words.contains("watch")
        || (text.starts_with("set ") && words.contains("get"))
        || COMMANDS.iter().any(|command| {
            command.requirement == Requirement::Serial && words.contains(command.name)
        })
}

/// Random sequences of commands. Every second one has the next command of `table`.
fn sequences<'a>(
    grammar: &mut Grammar,
    rule: &str,
    table: impl Iterator<Item = &'a Command> + Clone,
) -> Vec<Sequence> {
    let mut drawn = Vec::new();
    for (round, command) in (0..2 * rounds()).zip(table.flat_map(|command| [command; 2]).cycle()) {
        let commands =
            if round % 2 == 0 { grammar.commands(rule) } else { any_call(grammar, command, rule) };
        drawn.push(Sequence { commands, is_pipelined: grammar.random.per_mille(500) });
    }
    drawn
}

/// A call of `command` on any type, with as many arbitrary arguments as it needs.
fn any_call(grammar: &mut Grammar, command: &Command, rule: &str) -> Vec<String> {
    let keys = match command.name {
        _ if command.key_index() == 2 => "1 @",
        "lmove" | "rpoplpush" => "@ @",
        // With an invented cursor, Redis returns an arbitrary part of a hash table.
        "sscan" => "@ 0",
        _ => "@",
    };
    let takes_more = rule == "serial"
        && !command.is_limited_to_one_key()
        && command.keys() == KeyPositions::First;
    let needed = usize::from(command.arity.unsigned_abs()) - 1 - keys.split(' ').count();
    let arguments =
        " <argument>".repeat(needed + usize::from(takes_more && grammar.random.per_mille(300)));
    let value = if rule == "serial" { "<single>" } else { "<single-merged>" };
    grammar.sequence(&format!("{value} ; {} {keys}{arguments} ; TYPE @ ; DEL @", command.name))
}

impl Pair {
    async fn new(atoll: Connection, real: &RealRedis, version: u8) -> Self {
        let mut sides = [atoll, Connection::to(&real.address).await];
        for side in &mut sides {
            side.check(&format!("HELLO {version} => …$proto :{version}…\nFLUSHDB => +OK")).await;
        }
        Self { sides, queued: Vec::new(), succeeded: BTreeSet::new(), compared: 0 }
    }

    /// Describes the first difference in a sequence. After a difference, it empties both databases.
    async fn compare_sequence(&mut self, other: &mut Self, sequence: Sequence) -> Option<String> {
        let Sequence { commands, is_pipelined } = sequence;
        let mut found = Vec::new();
        let is_own = |command: &str| !command.starts_with("other: ");
        for batch in commands.chunk_by(|a, b| is_pipelined && is_own(a) && is_own(b)) {
            found.extend(match batch[0].strip_prefix("other: ") {
                Some(command) => other.compare(&[command.to_owned()]).await,
                None => self.compare(batch).await,
            });
        }
        let first = found.first()?;
        self.compare(&["FLUSHDB".to_owned()]).await;
        Some(format!("{first}\n  within {}", commands.join(" ; ")))
    }

    /// Sends one pipeline, and describes the differences.
    async fn compare(&mut self, commands: &[String]) -> Vec<String> {
        for side in &mut self.sides {
            side.send(String::from_iter(commands.iter().map(|command| encode(command)))).await;
        }
        self.compared += commands.len();
        let mut differences = Vec::new();
        for command in commands {
            let name = command.split(' ').next().unwrap().to_lowercase();
            let (ours, theirs) = (self.sides[0].reply().await, self.sides[1].reply().await);
            if !self.agree(&name, &ours, &theirs) {
                differences.push(format!("{command}\n  Atoll {ours}\n  Redis {theirs}"));
            }
            match theirs.head.as_str() {
                "+QUEUED" => self.queued.push(name),
                "+OK" if name == "multi" => self.queued.clear(),
                head => self.succeeded.extend((!head.starts_with('-')).then_some(name)),
            }
        }
        differences
    }

    fn agree(&self, name: &str, ours: &Reply, theirs: &Reply) -> bool {
        let same_shape = ours.head == theirs.head && ours.items.len() == theirs.items.len();
        let items_agree = |names: &[&str]| {
            let mut all = names.iter().zip(&ours.items).zip(&theirs.items);
            same_shape && all.all(|((name, ours), theirs)| self.agree(name, ours, theirs))
        };
        let unordered = |size| {
            same_shape
                && BTreeSet::from_iter(ours.items.chunks(size))
                    == theirs.items.chunks(size).collect()
        };
        let time = |reply: &Reply| reply.head.strip_prefix(':')?.parse::<u64>().ok();
        let within = |span| time(ours).zip(time(theirs)).is_some_and(|(a, b)| a.abs_diff(b) < span);
        match name {
            _ if ours == theirs => true,
            "exec" => items_agree(&self.queued.iter().map(String::as_str).collect::<Vec<_>>()),
            "hscan" => items_agree(&["cursor", "hgetall"]),
            "sscan" => items_agree(&["cursor", "smembers"]),
            "hgetall" => unordered(2),
            "hkeys" | "hvals" | "smembers" | "sinter" | "sunion" | "sdiff" | "keys" => unordered(1),
            "ttl" | "expiretime" => within(3_600),
            "pttl" | "pexpiretime" => within(3_600_000),
            "eval" | "evalsha" | "eval_ro" => {
                theirs.head.starts_with(&format!("{}, on @", ours.head))
            }
            _ => false,
        }
    }
}
