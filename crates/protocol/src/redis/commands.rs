//! The program of a Redis transaction over several keys: the commands of an `EXEC`, one command, or one script.
//!
//! Invariant: as in Redis, a command that fails does not undo the others. A limit that only Atoll has discards all of them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::across::{Keys, keys_of};
use super::value_use::{ValueUse, used_values};
use super::{Operation, Script, ScriptEngine, Step};
use crate::keyspace::Keyspace;
use crate::limits::PAYLOAD_BYTES_MAX;
use crate::outcome::Failure;
use crate::record::Cell;
use crate::time::WallTime;
use crate::topology::{IfAbsent, Right};
use crate::types::{Key, Kind, Reply, Rules, Stamp};

/// The limit on the replies of one transaction, which must fit a frame.
const REPLY_BYTES_MAX: usize = PAYLOAD_BYTES_MAX / 2;

/// What limits the writes of commands.
#[derive(Clone, Copy)]
pub(crate) struct Restrictions<'a> {
    pub(crate) keyspace: &'a Keyspace,
    /// The refusal of new data, if the keyspace is full.
    pub(crate) quota: Option<&'a Failure>,
}

/// Commands that take effect together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Commands {
    /// Each key once.
    keys: Vec<Bytes>,
    watched: Vec<(Bytes, Stamp)>,
    calls: Vec<Call>,
}

/// A command or a script.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Call {
    /// A command with its name.
    Command(Vec<Bytes>),
    /// A script with the keys that it declares, which replace [`Script::key`].
    Script(Box<Script>, Vec<Bytes>),
}

impl Call {
    /// The keys that it names, with repetitions.
    pub fn keys(&self) -> Vec<Bytes> {
        match self {
            Self::Command(words) => keys_of(words).map(|(keys, _)| keys).unwrap_or_default(),
            Self::Script(_, keys) => keys.clone(),
        }
    }

    /// The grant that it needs.
    pub fn right(&self) -> Right {
        match self {
            Self::Command(words) => keys_of(words).map_or(Right::Read, |(_, right)| right),
            Self::Script(..) => Right::Write,
        }
    }

    /// An upper bound for its encoded size.
    pub fn size(&self) -> usize {
        let sum =
            |words: &[Bytes]| words.iter().map(|word| size_of::<u64>() + word.len()).sum::<usize>();
        size_of::<Self>()
            + match self {
                Self::Command(words) => sum(words),
                Self::Script(script, keys) => {
                    script.source.len() + sum(&script.args) + 2 * sum(keys)
                }
            }
    }

    /// Whether a keyspace at its quota refuses it. Scripts are checked as they run.
    fn may_grow(&self) -> bool {
        let Self::Command(words) = self else { return false };
        let is_across =
            words.first().is_some_and(|name| super::AcrossCommand::named(name).is_some());
        is_across || Operation::Single(Step::Command(words.clone())).may_grow()
    }
}

impl Commands {
    /// Runs the commands only if `key` still has this `stamp`.
    pub fn watch(&mut self, key: Bytes, stamp: Stamp) {
        self.add_key(key.clone());
        self.watched.push((key, stamp));
    }

    /// Adds a command or a script.
    pub fn push(&mut self, call: Call) {
        call.keys().into_iter().for_each(|key| self.add_key(key));
        self.calls.push(call);
    }

    /// Its distinct keys. The list ends soon after the limit of a transaction.
    pub fn keys(&self) -> &[Bytes] {
        &self.keys
    }

    /// The grant that it needs.
    pub fn right(&self) -> Right {
        let of_watches = if self.watched.is_empty() { Right::Read } else { Right::Write };
        self.calls.iter().map(Call::right).fold(of_watches, Ord::max)
    }

    pub(crate) fn has_script(&self) -> bool {
        self.calls.iter().any(|call| matches!(call, Call::Script(..)))
    }

    /// For each key, whether a command uses its stored value.
    pub(crate) fn used_values(&self) -> Vec<bool> {
        let uses = self.calls.iter().flat_map(|call| {
            let value_use = match call {
                Call::Command(words) => ValueUse::of_command(words),
                Call::Script(..) => ValueUse::Uses,
            };
            let index = |key: Bytes| self.keys.iter().position(|known| *known == key);
            call.keys().into_iter().filter_map(index).map(move |index| (index, value_use))
        });
        used_values(self.keys.len(), uses)
    }

    /// Returns the reply of `EXEC`, and the changed cells.
    pub(crate) fn run(
        &self,
        cells: &[Cell],
        now: WallTime,
        Restrictions { keyspace, quota }: Restrictions<'_>,
        engine: &dyn ScriptEngine,
    ) -> (Reply, Vec<(Bytes, Cell)>) {
        let full = quota.map(|failure| Reply::Error(format!("OOM {failure}")));
        if let Some(full) = full.clone().filter(|_| self.calls.iter().any(Call::may_grow)) {
            return (full, Vec::new());
        }
        let open = |(name, cell): (&Bytes, &Cell)| {
            let rules = Rules::new(keyspace, Kind::Serial, IfAbsent::Refuse, name);
            let is_limited = full.is_some() && self.has_script();
            (
                name.clone(),
                Key::new(cell, if is_limited { rules.without_growth() } else { rules }, now),
            )
        };
        let mut keys = Keys(self.keys.iter().zip(cells).map(open).collect());
        if self.watched.iter().any(|(name, stamp)| keys.key(name).stamp() != *stamp) {
            return (Reply::NullArray, Vec::new());
        }
        let replies = match self.run_calls(&mut keys, now, engine) {
            Ok(replies) => replies,
            Err(refusal) => {
                return (
                    full.filter(|_| refusal.is_value_too_large()).unwrap_or(refusal),
                    Vec::new(),
                );
            }
        };
        (Reply::Array(replies), keys.into_changes(cells))
    }

    fn run_calls(
        &self,
        keys: &mut Keys,
        now: WallTime,
        engine: &dyn ScriptEngine,
    ) -> Result<Vec<Reply>, Reply> {
        let (mut replies, mut bytes) = (Vec::with_capacity(self.calls.len()), 0);
        for call in &self.calls {
            let reply = match call {
                Call::Command(words) => keys.run(words).unwrap_or_else(|error| error),
                Call::Script(script, declared) => script.run_on(keys, declared, now, engine)?,
            };
            keys.take_refusal().map_or(Ok(()), Err)?;
            bytes += reply.size();
            if bytes > REPLY_BYTES_MAX {
                return Err(Reply::error(
                    "the replies of a transaction exceed 8 MiB; request less data at once",
                ));
            }
            replies.push(reply);
        }
        Ok(replies)
    }

    fn add_key(&mut self, key: Bytes) {
        if self.keys.len() <= crate::limits::TRANSACTION_KEYS_MAX && !self.keys.contains(&key) {
            self.keys.push(key);
        }
    }
}
