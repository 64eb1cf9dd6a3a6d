//! Runs: consecutive commands of an ordered pipeline that share one transaction. Running them atomically is a valid Redis execution.
//!
//! Invariant: each command has the reply and the effect that it would have alone. A run that cannot give them writes nothing.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::across::{Keys, keys_of};
use super::commands::Restrictions;
use super::value_use::{ValueUse, used_values};
use super::{Operation, Script, ScriptEngine, Step};
use crate::mutants::{Mutant, seeded_bug};
use crate::outcome::{Failure, Invalid};
use crate::record::Cell;
use crate::time::WallTime;
use crate::topology::{IfAbsent, Right};
use crate::types::{Key, Kind, Reply, Rules};

/// The limit on a run's commands, on the values that it reads, and on its replies. A transaction copies each value several times,
/// so large ones are faster alone.
const BYTES_MAX: usize = 1 << 20;

/// The largest command that joins a run: half as many as it has keys still fit.
const COMMAND_BYTES_MAX: usize = 2 * BYTES_MAX / Run::KEYS_MAX;

/// The commands for which a connection keeps its runs short after one was too large: 64 full runs for each series of refusals.
const SHORTENED_FOR: usize = 64 * Run::KEYS_MAX;

/// Commands with one key each.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Run {
    /// Each key once.
    keys: Vec<Bytes>,
    /// Each with the index of its key.
    operations: Vec<(usize, Operation)>,
}

/// Chooses the runs of one connection.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Runs {
    /// The commands that must still run alone.
    alone: usize,
    /// The most commands of a run, and for how many further commands that holds.
    shortened: Option<(usize, usize)>,
}

impl Run {
    /// The most keys.
    pub const KEYS_MAX: usize = 128;

    /// Whether `operation` can be part of a run.
    pub fn accepts(operation: &Operation) -> bool {
        let Operation::Single(step) = operation else { return false };
        matches!(step, Step::Command(_) | Step::Cache(_) | Step::Script(_))
            && step.needs_key()
            && step.size() <= COMMAND_BYTES_MAX
    }

    /// The number of its commands.
    pub fn commands(&self) -> usize {
        self.operations.len()
    }

    /// Its distinct keys.
    pub fn keys(&self) -> &[Bytes] {
        &self.keys
    }

    /// Whether none of its commands, scripts or `MULTI`s has several keys, so that backups can take its writes for plain ones.
    pub fn has_only_single_keys(&self) -> bool {
        self.operations.iter().all(|(index, operation)| {
            let is_own = |key: &Bytes| self.keys.get(*index) == Some(key);
            operation.steps().iter().all(|step| match step {
                Step::Command(words) => {
                    keys_of(words).is_none_or(|(keys, _)| keys.iter().all(is_own))
                }
                _ => true,
            })
        })
    }

    pub(crate) fn push(&mut self, key: &Bytes, operation: Operation) {
        let index = self.keys.iter().position(|known| known == key).unwrap_or_else(|| {
            self.keys.push(key.clone());
            self.keys.len() - 1
        });
        self.operations.push((index, operation));
    }

    pub(crate) fn has_script(&self) -> bool {
        self.operations.iter().any(|(_, operation)| operation.has_script())
    }

    /// For each key, whether a command uses its stored value.
    pub(crate) fn used_values(&self) -> Vec<bool> {
        let uses = self.operations.iter().flat_map(|(index, operation)| {
            operation.steps().iter().map(|step| (*index, ValueUse::of_step(step)))
        });
        used_values(self.keys.len(), uses)
    }

    /// Returns an array with the reply of each command, and the changed cells.
    pub(crate) fn run(
        &self,
        cells: &[Cell],
        now: WallTime,
        Restrictions { keyspace, quota }: Restrictions<'_>,
        engine: &dyn ScriptEngine,
    ) -> Result<(Reply, Vec<(Bytes, Cell)>), Invalid> {
        let refusal = |cause: &str| Invalid::Message { detail: format!("the run {cause}") };
        if cells.iter().filter_map(|cell| cell.body.value()).map(Bytes::len).sum::<usize>()
            > BYTES_MAX
        {
            return Err(refusal("reads too many bytes"));
        }
        let rules = |name: &Bytes| Rules::new(keyspace, Kind::Serial, IfAbsent::Refuse, name);
        let open = |(name, cell): (&Bytes, &Cell)| (name.clone(), Key::new(cell, rules(name), now));
        let mut keys = Keys(self.keys.iter().zip(cells).map(open).collect());
        let quota = quota.filter(|_| !seeded_bug(Mutant::RunIgnoresQuota));
        let (mut replies, mut bytes) = (Vec::with_capacity(self.operations.len()), 0);
        for (index, operation) in &self.operations {
            let (name, key) = keys.0.get_mut(*index).ok_or_else(|| refusal("lacks a key"))?;
            let reply = run_one(key, operation, rules(name), quota, engine);
            bytes += reply.size();
            if bytes > BYTES_MAX {
                return Err(refusal("has too large replies"));
            }
            if operation.has_script() && reply == Script::busy() {
                return Err(refusal("has no time for all its scripts"));
            }
            replies.push(reply);
        }
        Ok((Reply::Array(replies), keys.into_changes(cells)))
    }
}

impl Runs {
    /// The run at the start of `waiting`, which [`Run::accepts`]. It begins and ends with a write, and replaces at least
    /// `requests_min` requests. Consecutive commands for one key need only one.
    pub fn next<'a>(
        &mut self,
        waiting: impl Iterator<Item = (&'a Bytes, &'a Operation)> + Clone,
        requests_min: usize,
    ) -> Option<Run> {
        let commands_max = self.shortened.map_or(usize::MAX, |(limit, _)| limit);
        let (mut keys, mut previous) = (Vec::new(), None);
        let (mut bytes, mut requests, mut length) = (0, 0, 0);
        for (index, (key, operation)) in waiting.clone().take(commands_max).enumerate() {
            let is_write = operation.right() > Right::Read;
            if previous.replace(key) != Some(key) {
                requests += 1;
                keys.extend((!keys.contains(&key)).then_some(key));
            }
            bytes += operation.size();
            let cannot_begin = index == 0 && (self.alone > 0 || !is_write);
            if cannot_begin || keys.len() > Run::KEYS_MAX || bytes > BYTES_MAX {
                break;
            }
            if is_write && requests >= requests_min {
                length = index + 1;
            }
        }
        let mut run = Run::default();
        waiting.take(length).for_each(|(key, operation)| run.push(key, operation.clone()));
        self.advance(length);
        (length > 0).then_some(run)
    }

    /// Notes that `commands` have started.
    pub fn advance(&mut self, commands: usize) {
        self.alone = self.alone.saturating_sub(commands);
        self.shortened =
            self.shortened.and_then(|(limit, left)| Some((limit, left.checked_sub(commands)?)));
    }

    /// Notes that a run of `commands` has had no effect. At least its first command runs alone, so that the client sees progress.
    pub fn note_refusal(&mut self, commands: usize, failure: &Failure) {
        let halved = |least: usize| Some(((commands / 2).max(least), SHORTENED_FOR));
        (self.alone, self.shortened) = match failure {
            Failure::Invalid(_) => (1, halved(0)),
            // Its replicas or links are slow, or one of its keys is locked.
            Failure::Deadline { .. } | Failure::Overloaded { .. } => {
                (commands, halved(Run::KEYS_MAX / 4))
            }
            _ => (commands, self.shortened),
        };
    }
}

fn run_one(
    key: &mut Key,
    operation: &Operation,
    rules: Rules,
    quota: Option<&Failure>,
    engine: &dyn ScriptEngine,
) -> Reply {
    let mut run = |rules| {
        key.run(std::slice::from_ref(operation), rules, engine).pop().unwrap_or(Reply::Null)
    };
    let Some(full) = quota else { return run(rules) };
    let reply = match operation {
        _ if operation.may_grow() => None,
        _ if operation.has_script() => Some(run(rules.without_growth())),
        _ => Some(run(rules)),
    };
    reply
        .filter(|reply| !reply.is_value_too_large())
        .unwrap_or_else(|| Reply::Error(format!("OOM {full}")))
}
