//! Commands and scripts over several keys, which a transaction has locked.
//!
//! A command's key positions say which keys it needs. A command that names only one runs as usual, and one that treats each key
//! alike is split. Only the commands in [`ACROSS`] combine keys.
//!
//! Invariant: a command that fails changes no key.

use bytes::Bytes;

use super::command::KeyArguments::{self, Every, Leading};
use super::{Command, accepts_count};
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, CellBody, ValueType};
use crate::topology::Right;
use crate::types::hyperloglog::Sketch;
use crate::types::reply::Outcome;
use crate::types::{Key, Reply, Requirement, Rules};
use crate::version::Timestamp;

/// A command's implementation. It receives the keys that the command names, and all its words.
type Function = fn(&mut Keys, &[Bytes], &[Bytes]) -> Outcome;

/// A command that has no form for one key.
#[non_exhaustive]
pub struct AcrossCommand {
    /// The type that it works on.
    pub group: &'static str,
    /// Its name in lower case.
    pub name: &'static str,
    /// The number of words, including the name; if negative, the minimum.
    pub arity: i8,
    key_arguments: KeyArguments,
}

/// The commands that exist only in transactions. All of them write.
pub const ACROSS_COMMANDS: &[AcrossCommand] = &[
    AcrossCommand { group: "key", name: "rename", arity: 3, key_arguments: Leading(2) },
    AcrossCommand { group: "key", name: "renamenx", arity: 3, key_arguments: Leading(2) },
    AcrossCommand { group: "set", name: "smove", arity: 4, key_arguments: Leading(2) },
    AcrossCommand { group: "set", name: "sinterstore", arity: -3, key_arguments: Every(1) },
    AcrossCommand { group: "set", name: "sunionstore", arity: -3, key_arguments: Every(1) },
    AcrossCommand { group: "set", name: "sdiffstore", arity: -3, key_arguments: Every(1) },
];

const ACROSS: &[(&[&str], Function)] = &[
    (&["rename", "renamenx"], rename),
    (&["msetnx"], msetnx),
    (&["lmove", "rpoplpush"], move_element),
    (&["lmpop", "zmpop"], pop_first),
    (&["smove"], move_member),
    (&["sinter", "sunion", "sdiff", "sintercard"], read_sets),
    (&["sinterstore", "sunionstore", "sdiffstore"], store_sets),
    (&["pfcount", "pfmerge"], merge_sketches),
];

/// The keys that commands can use, by name.
#[derive(Clone, Debug)]
pub(super) struct Keys(pub(super) Vec<(Bytes, Key)>);

impl AcrossCommand {
    /// The command with this name, in any case.
    pub fn named(name: &[u8]) -> Option<&'static Self> {
        ACROSS_COMMANDS.iter().find(|command| name.eq_ignore_ascii_case(command.name.as_bytes()))
    }
}

/// The keys of the command in `words`, in their order and with repetitions, and the grant that it needs. Returns `None` for an
/// unknown command.
pub fn keys_of(words: &[Bytes]) -> Option<(Vec<Bytes>, Right)> {
    let name = words.first()?;
    Some(match Command::named(name) {
        Some(command) => (command.all_keys(words), command.right),
        None => (AcrossCommand::named(name)?.key_arguments.select(words, 0), Right::Write),
    })
}

/// The arity of the command `name`.
pub(super) fn arity_of(name: &[u8]) -> Option<i8> {
    Command::named(name)
        .map(|command| command.arity)
        .or_else(|| Some(AcrossCommand::named(name)?.arity))
}

impl Keys {
    /// Takes the error of a command that exceeded a limit which Redis does not have.
    pub(super) fn take_refusal(&mut self) -> Option<Reply> {
        self.0.iter_mut().filter_map(|(_, key)| key.refusal.take()).last()
    }

    /// The cells that differ from those `before` the commands. Each has a later version, even if only its expiry has changed, because
    /// a backup tells by the version whether it has a transaction's write.
    pub(super) fn into_changes(self, before: &[Cell]) -> Vec<(Bytes, Cell)> {
        let changed = self.0.into_iter().zip(before).filter_map(|((name, mut key), before)| {
            key.apply_default_ttl();
            let mut after = Some(key.to_cell()).filter(|after| after != before)?;
            if !seeded_bug(Mutant::ExpiryKeepsVersion) {
                after.timestamp.0 = after.timestamp.0.max(before.timestamp.0.saturating_add(1));
            }
            Some((name, after))
        });
        changed.collect()
    }

    /// Runs a command whose keys are all here.
    pub(super) fn run(&mut self, words: &[Bytes]) -> Outcome {
        let unknown = || Reply::error("unknown command");
        let ((names, _), name) = keys_of(words).zip(words.first()).ok_or_else(unknown)?;
        let (command, name) = (Command::named(name), String::from_utf8_lossy(name).to_lowercase());
        if !arity_of(name.as_bytes()).is_some_and(|arity| accepts_count(arity, words.len())) {
            return Err(Reply::wrong_arity(&name));
        }
        let first = names.first().ok_or_else(unknown)?;
        match command.map(|command| (command.has_one_key(words), command.key_arguments)) {
            Some((true, _)) => return Command::run(self.key(first), words),
            Some((false, KeyArguments::Split(step))) => return self.run_split(&name, words, step),
            _ => {}
        }
        let key = self.key(first);
        key.rules
            .require(Requirement::Serial, &name)
            .inspect_err(|refusal| key.refusal = Some(refusal.clone()))?;
        let (_, function) =
            ACROSS.iter().find(|(names, _)| names.contains(&&*name)).ok_or_else(unknown)?;
        function(self, &names, words)
    }

    pub(super) fn key(&mut self, name: &Bytes) -> &mut Key {
        let found = self.0.iter_mut().find(|(known, _)| known == name);
        &mut found.expect("the keys of a command were checked").1
    }

    /// Runs the command `name` on the key `key`.
    fn call(&mut self, name: &'static str, key: &Bytes, args: &[Bytes]) -> Outcome {
        Command::run(self.key(key), &[&[name.into(), key.clone()], args].concat())
    }

    fn run_split(&mut self, name: &str, words: &[Bytes], step: usize) -> Outcome {
        let (head, args) = words.split_at(1);
        if args.len() % step != 0 {
            return Err(Reply::wrong_arity(name));
        }
        let mut parts = Vec::new();
        for group in args.chunks(step) {
            let key = self.key(group.first().expect("a chunk is not empty"));
            parts.push(Command::run(key, &[head, group].concat())?);
        }
        Ok(Reply::combined(parts))
    }

    /// A missing key without a size limit, for intermediate results.
    fn scratch(&mut self, like: &Bytes) -> Key {
        let Key { rules, now, .. } = *self.key(like);
        let missing = Cell { timestamp: Timestamp(0), expires_at: None, body: CellBody::Tombstone };
        Key::new(&missing, Rules { bytes_max: usize::MAX, ..rules }, now)
    }
}

impl Reply {
    /// The reply of a command from those of its keys: counts are added, and arrays joined.
    pub fn combined(parts: Vec<Self>) -> Self {
        let combined = parts.into_iter().reduce(|left, right| match (left, right) {
            (Self::Integer(left), Self::Integer(right)) => Self::Integer(left + right),
            (Self::Array(mut left), Self::Array(right)) => {
                left.extend(right);
                Self::Array(left)
            }
            (left, _) => left,
        });
        combined.unwrap_or(Self::Null)
    }
}

fn is_named(words: &[Bytes], prefix: &str) -> bool {
    let start = words.first().and_then(|name| name.get(..prefix.len()));
    start.is_some_and(|start| start.eq_ignore_ascii_case(prefix.as_bytes()))
}

fn rename(keys: &mut Keys, names: &[Bytes], words: &[Bytes]) -> Outcome {
    let ([from, to], is_conditional) = (names, is_named(words, "renamenx")) else {
        return Err(Reply::syntax_error());
    };
    let source = keys.key(from);
    let (value, expires_at) = (source.value().cloned(), source.expires_at());
    let value = value.ok_or_else(|| Reply::error("no such key"))?;
    if is_conditional && keys.key(to).exists() {
        return Ok(Reply::Integer(0));
    }
    if from != to {
        keys.key(to).replace(value)?;
        keys.key(to).restore_expiry(expires_at);
        keys.key(from).delete();
    }
    Ok(if is_conditional { Reply::Integer(1) } else { Reply::OK })
}

fn msetnx(keys: &mut Keys, names: &[Bytes], words: &[Bytes]) -> Outcome {
    let (pairs, []) = words.split_at(1).1.as_chunks() else {
        return Err(Reply::wrong_arity("msetnx"));
    };
    if names.iter().any(|name| keys.key(name).exists()) {
        return Ok(Reply::Integer(0));
    }
    for [name, value] in pairs {
        keys.call("set", name, std::slice::from_ref(value))?;
    }
    Ok(Reply::Integer(1))
}

fn move_element(keys: &mut Keys, _: &[Bytes], words: &[Bytes]) -> Outcome {
    let is_left = |end: &Bytes| match &*end.to_ascii_lowercase() {
        b"left" => Ok(true),
        b"right" => Ok(false),
        _ => Err(Reply::syntax_error()),
    };
    let (from, to, ends) = match words {
        [_, from, to] => (from, to, [false, true]),
        [_, from, to, first, second] => (from, to, [is_left(first)?, is_left(second)?]),
        _ => return Err(Reply::syntax_error()),
    };
    if keys.key(from).read(ValueType::List)?.is_empty() {
        return Ok(Reply::Null);
    }
    keys.key(to).read(ValueType::List)?;
    let element = keys.call(if ends[0] { "lpop" } else { "rpop" }, from, &[])?;
    if let Reply::Bulk(element) = &element {
        keys.call(if ends[1] { "lpush" } else { "rpush" }, to, std::slice::from_ref(element))?;
    }
    Ok(element)
}

/// Pops from the first key that has an element.
fn pop_first(keys: &mut Keys, names: &[Bytes], words: &[Bytes]) -> Outcome {
    let (command, options) = (words.split_at(1).0, words.split_at(2 + names.len()).1);
    for name in names {
        let alone = [command, &["1".into(), name.clone()], options].concat();
        match Command::run(keys.key(name), &alone)? {
            Reply::NullArray => {}
            popped => return Ok(popped),
        }
    }
    Ok(Reply::NullArray)
}

fn move_member(keys: &mut Keys, _: &[Bytes], words: &[Bytes]) -> Outcome {
    let ([_, from, to], member) = words.split_first_chunk().ok_or_else(Reply::syntax_error)?;
    if !keys.key(from).exists() {
        return Ok(Reply::Integer(0));
    }
    keys.key(to).read(ValueType::Set)?;
    let found = keys.call("sismember", from, member)?;
    if found == Reply::Integer(1) && from != to {
        keys.call("srem", from, member)?;
        keys.call("sadd", to, member)?;
    }
    Ok(found)
}

/// The intersection, union or difference of the sets `names`, as the command in `words` asks.
fn combine_sets(keys: &mut Keys, names: &[Bytes], words: &[Bytes]) -> Outcome<Vec<Bytes>> {
    let mut members = Vec::new();
    for (index, name) in names.iter().enumerate() {
        let set = keys.key(name).read(ValueType::Set)?;
        if index == 0 || is_named(words, "sunion") {
            members.extend((0..set.len()).map(|position| set.name(position)));
            members.sort();
            members.dedup();
        } else {
            members.retain(|member| set.position(member).is_some() == is_named(words, "sinter"));
        }
    }
    Ok(members)
}

fn read_sets(keys: &mut Keys, names: &[Bytes], words: &[Bytes]) -> Outcome {
    let first = names.first().ok_or_else(Reply::syntax_error)?;
    if !is_named(words, "sintercard") {
        return Ok(Reply::Set(Reply::bulks(combine_sets(keys, names, words)?)));
    }
    let (mut common, options) = (keys.scratch(first), words.split_at(2 + names.len()).1);
    let count = [&["sintercard".into(), "1".into(), first.clone()], options].concat();
    // Redis checks the options before the types.
    Command::run(&mut common, &count)?;
    let members = combine_sets(keys, names, words)?;
    if !members.is_empty() {
        Command::run(&mut common, &[vec!["sadd".into(), first.clone()], members].concat())?;
    }
    Command::run(&mut common, &count)
}

fn store_sets(keys: &mut Keys, names: &[Bytes], words: &[Bytes]) -> Outcome {
    let (to, sources) = names.split_first().ok_or_else(Reply::syntax_error)?;
    let members = combine_sets(keys, sources, words)?;
    keys.call("del", to, &[])?;
    if members.is_empty() { Ok(Reply::Integer(0)) } else { keys.call("sadd", to, &members) }
}

fn merge_sketches(keys: &mut Keys, names: &[Bytes], words: &[Bytes]) -> Outcome {
    let (first, others) = names.split_first().ok_or_else(Reply::syntax_error)?;
    let mut union = Sketch::of(keys.key(first))?;
    for name in others {
        union.merge(&Sketch::of(keys.key(name))?);
    }
    if is_named(words, "pfcount") {
        return Ok(Reply::Integer(union.estimate()));
    }
    keys.key(first).grow_sketch(union.encode()).map(|()| Reply::OK)
}
