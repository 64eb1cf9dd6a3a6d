//! Operations: the atomic units that a gateway sends for one key.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::cache::{CacheAction, CacheCommand, StoreMode};
use crate::mutants::{Mutant, seeded_bug};

use super::{Command, Script, ScriptEngine};
use crate::limits::RECORD_BYTES_MAX_CEILING;
use crate::record::ValueType;
use crate::time::WallTime;
use crate::topology::Right;
use crate::types::reply::Outcome;
use crate::types::value::Value;
use crate::types::{EditAction, ItemStatus, Key, KeyEdit, Reply, Requirement, Round, Rules, Stamp};

/// The write commands that only remove data or change its expiry.
const NEVER_GROWING: &[&str] = &[
    "del",
    "expire",
    "expireat",
    "getdel",
    "getex",
    "hdel",
    "lmpop",
    "lpop",
    "lrem",
    "ltrim",
    "persist",
    "pexpire",
    "pexpireat",
    "rpop",
    "spop",
    "srem",
    "unlink",
    "zmpop",
    "zpopmax",
    "zpopmin",
    "zrem",
    "zremrangebylex",
    "zremrangebyrank",
    "zremrangebyscore",
];

/// The commands whose cost does not grow with their key, beyond decoding it.
const WITHOUT_WALK: &[&str] = &[
    "del",
    "exists",
    "expire",
    "get",
    "hexists",
    "hget",
    "hlen",
    "lindex",
    "llen",
    "mget",
    "mset",
    "pexpire",
    "psetex",
    "pttl",
    "scard",
    "set",
    "setex",
    "setnx",
    "sismember",
    "strlen",
    "ttl",
    "type",
    "unlink",
    "zcard",
    "zscore",
];

/// The most bytes that operations walk on a request thread. Ranks take about 0.2 ms for them.
const WALKED_BYTES_MAX: usize = 256 << 10;

/// The most steps that run on a request thread: a full request of single commands.
const LIGHT_STEPS_MAX: usize = Operation::PER_REQUEST_MAX;

/// The limit on the total size of the replies in one round. Replies mostly share their memory with the stored value.
const REPLY_BYTES_MAX: usize = 128 * RECORD_BYTES_MAX_CEILING;

/// Replies below this size are returned even beyond `REPLY_BYTES_MAX`, because an error in their place would be just as long.
const SMALL_REPLY_BYTES: usize = 128;

/// Steps that take effect together, with one reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// One step.
    Single(Step),
    /// The steps of an `EXEC`. With a `Stamp` from `WATCH`, they run only if the key has not changed since.
    Transaction(Option<Stamp>, Vec<Step>),
}

/// One command or script that runs on a single key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// A Redis command with its name and key.
    Command(Vec<Bytes>),
    /// A script.
    Script(Box<Script>),
    /// A memcached command.
    Cache(Box<CacheCommand>),
    /// Returns the key's [`Stamp`] for `WATCH`. It goes through consensus like a write, so that even a missing key gets a
    /// version.
    Watch,
    /// Returns the key's value, prefixed with its type tag.
    Dump,
    /// Writes a value that is prefixed with its type tag, and sets its expiry.
    Restore(Bytes, Option<WallTime>),
    /// A native edit. Never in a transaction.
    Edit(Box<KeyEdit>),
}

impl From<KeyEdit> for Operation {
    fn from(edit: KeyEdit) -> Self {
        Self::Single(Step::Edit(Box::new(edit)))
    }
}

impl Requirement {
    /// The requirement on a keyspace for storing values of this type.
    pub fn of_type(value_type: ValueType) -> Self {
        match value_type {
            ValueType::String(_) => Self::Any,
            ValueType::Hash | ValueType::Set => Self::Fields,
            ValueType::SortedSet => Self::Merged,
            ValueType::List => Self::Serial,
        }
    }
}

impl Operation {
    /// The most operations in one request.
    pub const PER_REQUEST_MAX: usize = 1_024;

    /// Its steps.
    pub fn steps(&self) -> &[Step] {
        match self {
            Self::Single(step) => std::slice::from_ref(step),
            Self::Transaction(_, steps) => steps,
        }
    }

    /// The native edit, if the operation is one.
    pub fn as_edit(&self) -> Option<&KeyEdit> {
        if let Self::Single(Step::Edit(edit)) = self { Some(edit) } else { None }
    }

    /// The grant that the operation needs. With [`Right::Read`] it runs on the result of a get.
    pub fn right(&self) -> Right {
        match self {
            Self::Transaction(Some(_), _) => Right::Write,
            _ => self.steps().iter().map(Step::right).max().unwrap_or(Right::Read),
        }
    }

    /// Whether a short request may be answered with the whole value.
    pub fn may_return_value(&self) -> bool {
        self.steps().iter().any(|step| match step {
            Step::Cache(cache) => cache.action == CacheAction::Get,
            Step::Script(_) | Step::Dump => true,
            _ => step.command().is_some_and(|command| {
                command.right == Right::Read
                    || matches!(command.name, "getex" | "getdel" | "getset")
            }),
        })
    }

    /// Whether `operations` on a record of `stored_bytes` would delay the other requests of their thread.
    pub fn are_heavy<'a>(
        operations: impl Iterator<Item = &'a Self> + Clone,
        stored_bytes: usize,
    ) -> bool {
        let steps = operations.flat_map(Self::steps);
        let count = steps.clone().count();
        // Earlier steps may have enlarged the value.
        let added: usize = steps.clone().take(count.saturating_sub(1)).map(Step::size).sum();
        let is_excess =
            |walks: usize| walks.saturating_mul(stored_bytes + added) > WALKED_BYTES_MAX;
        count > LIGHT_STEPS_MAX
            || is_excess(count) && is_excess(steps.filter(|step| step.walks_value()).count())
    }

    /// Whether it replaces the key's value and expiry whatever they are, so that running it twice is like running it once.
    pub fn overwrites(&self) -> bool {
        !matches!(self, Self::Transaction(Some(_), _)) && self.steps().iter().all(Step::overwrites)
    }

    /// Whether it runs a script.
    pub fn has_script(&self) -> bool {
        self.steps().iter().any(|step| matches!(step, Step::Script(_)))
    }

    /// Whether the operation adds no data, so that it is accepted on a full disk.
    pub fn needs_no_space(&self) -> bool {
        self.steps().iter().all(|step| match step {
            Step::Cache(cache) if cache.action == CacheAction::Delete => true,
            Step::Edit(edit) => edit.action == EditAction::Sweep,
            _ => {
                step.right() == Right::Read
                    || step
                        .command()
                        .is_some_and(|command| matches!(command.name, "del" | "unlink" | "getdel"))
            }
        })
    }

    /// Whether the operation may add a key or lengthen a value, so that a keyspace at its quota refuses it. Scripts do not
    /// count, because they are checked as they run ([`Rules::without_growth`]).
    pub fn may_grow(&self) -> bool {
        self.steps().iter().any(|step| match step {
            Step::Command(_) => step.command().is_some_and(|command| {
                command.right != Right::Read && !NEVER_GROWING.contains(&command.name)
            }),
            Step::Cache(cache) => !matches!(cache.action, CacheAction::Get | CacheAction::Delete),
            Step::Restore(..) => true,
            Step::Edit(edit) => edit.may_grow(),
            Step::Script(_) | Step::Watch | Step::Dump => false,
        })
    }

    /// Whether the operation only deletes, so that it leaves a missing key unchanged.
    pub fn is_deletion(&self) -> bool {
        matches!(self, Self::Single(step) if step.right() == Right::Write) && self.needs_no_space()
    }

    /// An upper bound for its encoded size.
    pub fn size(&self) -> usize {
        size_of::<Self>() + self.steps().iter().map(Step::size).sum::<usize>()
    }
}

impl Step {
    /// Checks that a database can run the operation.
    ///
    /// # Errors
    /// An error reply with the cause and the fix.
    pub fn check(&self, rules: &Rules) -> Result<(), Reply> {
        let (requirement, name) = match self {
            Self::Command(words) => return Command::checked(words, rules).map(drop),
            Self::Script(_) => return rules.require_scripts("eval"),
            Self::Cache(cache) => cache.requirement(),
            Self::Watch => (Requirement::Serial, "watch"),
            // These steps need no check here. An edit reports its own failures when it runs.
            Self::Dump | Self::Edit(_) => return Ok(()),
            Self::Restore(tagged, _) => {
                let (value_type, _) = ValueType::untag(tagged).ok_or_else(malformed)?;
                (Requirement::of_type(value_type), value_type.name())
            }
        };
        rules.require(requirement, name)
    }

    /// The grant that it needs.
    pub fn right(&self) -> Right {
        match self {
            Self::Command(_) => self.command().map_or(Right::Read, |command| command.right),
            Self::Cache(cache) if cache.action == CacheAction::Get && cache.exptime.is_none() => {
                Right::Read
            }
            Self::Dump => Right::Read,
            Self::Cache(_) | Self::Script(_) | Self::Watch | Self::Restore(..) | Self::Edit(_) => {
                Right::Write
            }
        }
    }

    /// An upper bound for its encoded size.
    pub fn size(&self) -> usize {
        let sum =
            |words: &[Bytes]| words.iter().map(|word| size_of::<u64>() + word.len()).sum::<usize>();
        size_of::<CacheCommand>()
            + match self {
                Self::Command(words) => sum(words),
                Self::Script(script) => {
                    script.source.len() + sum(script.key.as_slice()) + sum(&script.args)
                }
                Self::Cache(cache) => match &cache.action {
                    CacheAction::Store(_, value, _) => value.len(),
                    _ => 0,
                },
                Self::Restore(tagged, _) => tagged.len(),
                Self::Edit(edit) => edit.size(),
                Self::Watch | Self::Dump => 0,
            }
    }

    /// Whether the step works on a key. This is false only for a script that declares none.
    pub fn needs_key(&self) -> bool {
        !matches!(self, Self::Script(script) if script.key.is_none())
    }

    fn overwrites(&self) -> bool {
        let is_conditional = |word: &Bytes| {
            ["nx", "xx", "get", "keepttl"].iter().any(|it| word.eq_ignore_ascii_case(it.as_bytes()))
        };
        match (self, self.command().map(|command| command.name)) {
            (Self::Command(words), Some("set")) => !words.iter().skip(3).any(is_conditional),
            (Self::Cache(cache), _) => {
                cache.cas.is_none()
                    && matches!(cache.action, CacheAction::Store(StoreMode::Set, ..))
            }
            (_, name) => matches!(name, Some("setex" | "psetex" | "mset")),
        }
    }

    fn walks_value(&self) -> bool {
        match self {
            Self::Command(_) => self.command().is_some_and(|it| !WITHOUT_WALK.contains(&it.name)),
            Self::Cache(cache) => cache.action != CacheAction::Get,
            Self::Watch => false,
            Self::Script(_) | Self::Dump | Self::Restore(..) | Self::Edit(_) => true,
        }
    }

    fn command(&self) -> Option<&'static Command> {
        let Self::Command(words) = self else { return None };
        Command::named(words.first()?)
    }

    fn run(&self, key: &mut Key, engine: &dyn ScriptEngine) -> Outcome {
        match self {
            Self::Command(words) => Command::run(key, words),
            Self::Script(script) => script.run(key, engine),
            Self::Cache(cache) => cache.run(key),
            Self::Edit(edit) => Ok(edit.run(key)),
            Self::Watch => Ok(key.item(ItemStatus::Done, Bytes::new())),
            Self::Dump => Ok(match key.value() {
                Some(value) => {
                    key.item(ItemStatus::Done, value.value_type().tagged(&value.encode()))
                }
                None => key.item(ItemStatus::NotFound, Bytes::new()),
            }),
            Self::Restore(tagged, expires_at) => {
                let value = ValueType::untag(tagged)
                    .and_then(|(value_type, data)| Value::import(value_type, data));
                key.replace(value.ok_or_else(malformed)?)?;
                key.restore_expiry(*expires_at);
                Ok(Reply::OK)
            }
        }
    }
}

impl Round {
    /// Runs `operations` in order, and returns a reply for each.
    pub fn run(
        &mut self,
        operations: &[Operation],
        rules: Rules,
        engine: &dyn ScriptEngine,
    ) -> Vec<Reply> {
        self.key.run(operations, rules, engine)
    }
}

impl Key {
    /// Runs `operations` in order under `rules`, and returns a reply for each.
    pub fn run(
        &mut self,
        operations: &[Operation],
        rules: Rules,
        engine: &dyn ScriptEngine,
    ) -> Vec<Reply> {
        let version = self.version();
        self.rules = rules;
        let replies = operations
            .iter()
            .map(|operation| self.run_one(operation, engine).unwrap_or_else(|error| error))
            .collect();
        assert!(self.version() >= version, "versions only grow");
        replies
    }

    fn run_one(&mut self, operation: &Operation, engine: &dyn ScriptEngine) -> Outcome {
        operation.steps().iter().try_for_each(|step| step.check(&self.rules))?;
        if let Operation::Transaction(Some(stamp), _) = operation {
            Step::Watch.check(&self.rules)?;
            if *stamp != self.stamp() {
                return Ok(Reply::NullArray);
            }
        }
        let reply = match operation {
            Operation::Single(step) => self.run_step(step, engine),
            Operation::Transaction(_, steps) => self.run_transaction(steps, engine)?,
        };
        self.apply_default_ttl();
        debug_assert!(!self.value().is_some_and(Value::is_empty), "an empty collection is deleted");
        Ok(reply)
    }

    /// Runs the steps of an `EXEC`. As in Redis, a step that fails does not undo the others. But if a step exceeds a limit that
    /// only Atoll has, the whole transaction is discarded.
    fn run_transaction(&mut self, steps: &[Step], engine: &dyn ScriptEngine) -> Outcome {
        if steps.iter().any(|step| matches!(step, Step::Edit(_))) {
            return Err(Reply::error("a transaction cannot contain an edit; send it separately"));
        }
        let mut draft = self.clone();
        let mut replies = Vec::with_capacity(steps.len());
        for step in steps {
            replies.push(draft.run_step(step, engine));
            if let Some(Reply::Error(cause)) = draft.refusal.take()
                && !seeded_bug(Mutant::TransactionHalfApplied)
            {
                let cause = cause.trim_start_matches("ERR ");
                return Err(Reply::Error(format!(
                    "EXECABORT Transaction discarded because of: {cause}"
                )));
            }
        }
        assert!(draft.version() >= self.version(), "versions only grow");
        *self = draft;
        Ok(Reply::Array(replies))
    }

    fn run_step(&mut self, step: &Step, engine: &dyn ScriptEngine) -> Reply {
        self.refusal = None;
        let reply = step.run(self, engine).unwrap_or_else(|error| error);
        let size = reply.size();
        if size > SMALL_REPLY_BYTES && self.replied + size > REPLY_BYTES_MAX {
            self.refuse("its replies exceed the memory limit; request less data at once");
            return Reply::too_large();
        }
        self.replied += size;
        reply
    }
}

fn malformed() -> Reply {
    Reply::error("the value is malformed")
}
