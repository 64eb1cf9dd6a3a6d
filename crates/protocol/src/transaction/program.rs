//! What a transaction does: a function from the cells of its keys to a result and new cells.
//!
//! Invariants
//! - A program that fails writes nothing.
//! - Default TTLs, size limits and quotas apply here. Once the cells are computed, nothing can refuse them.
//! - The encodings of [`Program`] and [`Results`] are fixed, because decisions store a digest of one, and the other.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{BYTES_MAX, KEYS_MAX, KEYSPACES_MAX, transaction_of};
use crate::collections::VecSet;
use crate::keyspace::Keyspace;
use crate::limits::KEY_BYTES_MAX;
use crate::mutants::{Mutant, seeded_bug};
use crate::patch::{self, Form};
use crate::quota;
use crate::record::Cell;
use crate::redis::{Commands, Restrictions, Run, ScriptEngine};
use crate::serial::{Action, Change, Needs, Outcome, Precondition};
use crate::time::WallTime;
use crate::topology::Right;
use crate::types::Reply;
use crate::wire::{Failure, Invalid};

/// The operations of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Program {
    /// Reads these keys at one point in time.
    Reads(Vec<Bytes>),
    /// Applies all of these writes, or none.
    Writes(Vec<KeyWrite>),
    /// Runs Redis commands. Only a node's own gateway can ask for that.
    Commands(Box<Commands>),
    /// Runs consecutive commands of a pipeline, for a node's own gateway. It needs cluster version 8.
    Run(Box<Run>),
}

/// A set, delete, addition or patch. With [`Action::Read`] it only checks its condition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyWrite {
    /// The key.
    pub key: Bytes,
    /// The condition and the action.
    pub change: Change,
    /// The value of a set, or the text of a patch.
    pub value: Bytes,
}

/// The result of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Results {
    /// All writes were applied, with these versions and sums.
    Committed(Vec<Outcome>),
    /// Nothing was written, because of the operation with this index.
    Aborted(u16, Cause),
    /// The cells of the keys that were read. A missing key has a tombstone.
    Read(Vec<Cell>),
    /// The reply of Redis commands.
    Replied(Reply),
}

/// Why an operation has aborted its transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Cause {
    /// Its condition or bound does not hold, its value is no integer, or its patch does not apply.
    Outcome(Outcome),
    /// It exceeds a size limit or the quota.
    Refused(Failure),
}

/// What restricts the writes of a transaction.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Limits {
    /// Each keyspace, with its refusal of new data if it has reached its quota.
    keyspaces: Vec<(Arc<Keyspace>, Option<Failure>)>,
    /// For each operation, the index of its keyspace. Empty if there is one.
    places: Vec<u8>,
}

/// The effects of a program.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Computed {
    /// Its results.
    pub results: Results,
    /// The new cells, each with the index of its key.
    pub(super) cells: Vec<(usize, Cell)>,
}

impl KeyWrite {
    /// `change` of `key`, with the `value` of a set or patch.
    pub fn new(key: Bytes, change: Change, value: Bytes) -> Self {
        Self { key, change, value }
    }

    /// Applies it to the locked `cell`.
    fn apply(
        &self,
        cell: &mut Cell,
        now: WallTime,
        limits: Restrictions<'_>,
    ) -> Result<Outcome, Cause> {
        let Restrictions { keyspace, quota } = limits;
        if let Some(full) = quota.filter(|_| quota::refuses(&self.change, self.value.len())) {
            return Err(Cause::Refused(full.clone()));
        }
        let (got, limit) = (self.key.len() + self.value.len(), keyspace.record_bytes_max);
        // As for single writes, a key above a lowered limit can still be deleted. A patch checks the size of its result.
        if got > limit as usize
            && !self.change.action.is_patch()
            && !matches!(self.change.action, Action::Read | Action::Delete | Action::Add(_))
        {
            let got = u32::try_from(got).unwrap_or(u32::MAX);
            return Err(Cause::Refused(Invalid::TooLarge { limit, got }.into()));
        }
        let change =
            Change::always(self.change.action.or_ttl(keyspace.ttl).within(keyspace, &self.key));
        match change.apply(&self.value, cell, now) {
            outcome @ (Outcome::Applied(_) | Outcome::Sum(..)) => Ok(outcome),
            outcome => Err(Cause::Outcome(outcome)),
        }
    }
}

impl Limits {
    /// Those of `keyspace`. `quota` is its refusal of new data, if it is full.
    pub fn new(keyspace: Keyspace, quota: Option<Failure>) -> Self {
        Self::across(vec![(Arc::new(keyspace), quota)], Vec::new())
    }

    /// The same for the `keyspaces` to which the [places](super::Transaction::places) of the operations refer.
    pub fn across(keyspaces: Vec<(Arc<Keyspace>, Option<Failure>)>, places: Vec<u8>) -> Self {
        Self { keyspaces, places }
    }

    fn of(&self, operation: usize) -> Restrictions<'_> {
        let place =
            self.places.get(operation).filter(|_| !seeded_bug(Mutant::LimitsOfFirstKeyspace));
        let (keyspace, quota) = self
            .keyspaces
            .get(place.map_or(0, |place| usize::from(*place)))
            .expect("the places were checked");
        Restrictions { keyspace, quota: quota.as_ref() }
    }
}

impl Computed {
    pub(super) fn aborted(index: usize, cause: Cause) -> Self {
        let index = u16::try_from(index).expect("the number of keys was checked");
        Self { results: Results::Aborted(index, cause), cells: Vec::new() }
    }
}

impl Program {
    /// The number of its keys.
    #[expect(clippy::len_without_is_empty, reason = "a valid program has a key")]
    pub fn len(&self) -> usize {
        match self {
            Self::Reads(keys) => keys.len(),
            Self::Writes(writes) => writes.len(),
            Self::Commands(commands) => commands.keys().len(),
            Self::Run(run) => run.keys().len(),
        }
    }

    /// Its keys, each with the condition of its lock and what the lock must return.
    pub fn keys(&self) -> Vec<(Bytes, Precondition, Needs)> {
        let whole = |key: &Bytes| (key.clone(), Precondition::Always, Needs::Value);
        let of_redis = |(key, is_used): (&Bytes, bool)| {
            (key.clone(), Precondition::Always, if is_used { Needs::Value } else { Needs::Version })
        };
        let of_write = |KeyWrite { key, change, .. }: &KeyWrite| {
            let is_used = matches!(change.action, Action::Add(_) | Action::Patch(_));
            (key.clone(), change.condition, if is_used { Needs::Value } else { Needs::Version })
        };
        match self {
            Self::Reads(keys) => keys.iter().map(whole).collect(),
            Self::Writes(writes) => writes.iter().map(of_write).collect(),
            Self::Commands(commands) => {
                commands.keys().iter().zip(commands.used_values()).map(of_redis).collect()
            }
            Self::Run(run) => run.keys().iter().zip(run.used_values()).map(of_redis).collect(),
        }
    }

    /// The grant that it needs. With [`Right::Read`], it runs on a snapshot and stores no decision.
    pub fn right(&self) -> Right {
        match self {
            Self::Reads(_) => Right::Read,
            Self::Writes(_) | Self::Run(_) => Right::Write,
            Self::Commands(commands) => commands.right(),
        }
    }

    /// Whether computing it may take too long for a thread that serves other requests.
    pub fn has_script(&self) -> bool {
        match self {
            Self::Reads(_) | Self::Writes(_) => false,
            Self::Commands(commands) => commands.has_script(),
            Self::Run(run) => run.has_script(),
        }
    }

    /// Whether it has a patch, and so needs cluster version 8.
    pub fn has_patch(&self) -> bool {
        self.patches().next().is_some()
    }

    /// Estimates how often it traverses the values that it reads.
    pub(super) fn passes(&self) -> usize {
        self.patches().map(|(_, text)| patch::passes(text)).max().unwrap_or(1)
    }

    /// The text of each patch, with the index of its operation.
    fn patches(&self) -> impl Iterator<Item = (usize, &Bytes)> {
        let writes: &[KeyWrite] = if let Self::Writes(writes) = self { writes } else { &[] };
        let patches = writes.iter().enumerate().filter(|(_, write)| write.change.action.is_patch());
        patches.map(|(index, write)| (index, &write.value))
    }

    /// Whether backups can take its writes for plain ones: it has one key, or only commands of a pipeline that have one each.
    pub(super) fn has_only_single_keys(&self) -> bool {
        if let Self::Run(run) = self { run.has_only_single_keys() } else { self.len() == 1 }
    }

    /// Its abort, if the values that it needs are too large. `sizes` has the size of each, and zero for the others.
    pub(super) fn refuse_reads(sizes: impl Iterator<Item = usize>) -> Option<Computed> {
        let mut read = 0;
        let (index, _) = sizes.enumerate().find(|(_, bytes)| {
            read += bytes;
            read > BYTES_MAX
        })?;
        Some(Computed::aborted(index, Cause::Refused(too_large("reads", read).into())))
    }

    /// The results of a read, if the values that it has found are too large. `sizes` has one entry for each key.
    pub fn refused_read(sizes: &[usize]) -> Option<Results> {
        Some(Self::refuse_reads(sizes.iter().copied())?.results)
    }

    /// Checks what does not depend on the keyspace or its data.
    ///
    /// # Errors
    /// It has too many, no, repeated or invalid keys, too many bytes, an invalid patch, or an action that a transaction cannot run.
    pub fn check(&self) -> Result<(), Invalid> {
        self.check_across(&vec![0; self.len()])
    }

    /// The same, if `places` has the index of each key's keyspace.
    pub(super) fn check_across(&self, places: &[u8]) -> Result<(), Invalid> {
        let invalid = |detail: String| Err(Invalid::Message { detail });
        if places.len() != self.len() {
            return invalid("each operation needs one keyspace".to_owned());
        }
        if places.iter().any(|place| usize::from(*place) >= KEYSPACES_MAX) {
            return invalid(format!(
                "a transaction uses at most {KEYSPACES_MAX} keyspaces; split it"
            ));
        }
        let keys_max = if let Self::Run(_) = self { Run::KEYS_MAX } else { KEYS_MAX };
        if !(1..=keys_max).contains(&self.len()) {
            return invalid(format!(
                "a transaction has 1 to {keys_max} keys; split it, or keep what changes together in fewer keys"
            ));
        }
        let mut seen = VecSet::new();
        for (index, (key, ..)) in self.keys().into_iter().enumerate() {
            if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
                return invalid(format!(
                    "the key of operation {index} has {} bytes; keys are 1 to {KEY_BYTES_MAX} bytes",
                    key.len()
                ));
            }
            if transaction_of(&key).is_some() {
                return invalid(format!(
                    "the key of operation {index} is reserved for the decisions of transactions"
                ));
            }
            if !seen.insert((places.get(index), key.clone())) {
                return invalid(format!(
                    "operation {index} repeats the key `{:.64}`; combine the operations on it, and put a check's condition on the write",
                    key.escape_ascii().to_string()
                ));
            }
        }
        let Self::Writes(writes) = self else { return Ok(()) };
        let is_foreign = |write: &KeyWrite| {
            matches!(
                write.change.action,
                Action::Touch(_) | Action::Redis(_) | Action::PutAtLeast(..)
            )
        };
        if let Some(index) = writes.iter().position(is_foreign) {
            return invalid(format!(
                "operation {index} is not a set, delete, addition, patch or check"
            ));
        }
        match writes.iter().map(|write| write.value.len()).sum() {
            ..=BYTES_MAX => self.check_patches(),
            bytes => Err(too_large("writes", bytes)),
        }
    }

    fn check_patches(&self) -> Result<(), Invalid> {
        self.patches().try_for_each(|(index, text)| {
            Form::of(text).map(drop).map_err(|error| Invalid::Message {
                detail: format!("operation {index} of the transaction: {error}"),
            })
        })
    }

    /// Runs it on the `cells` of its [keys](Self::keys), none of which has expired.
    pub fn compute(
        &self,
        cells: Vec<Cell>,
        now: WallTime,
        limits: &Limits,
        engine: &dyn ScriptEngine,
    ) -> Computed {
        assert_eq!(cells.len(), self.len(), "each key has a cell");
        let restrictions = limits.of(0);
        match self {
            Self::Reads(_) => Computed { results: Results::Read(cells), cells: Vec::new() },
            Self::Writes(writes) => compute_writes(writes, cells, now, limits),
            Self::Commands(commands) => {
                replied(commands.keys(), commands.run(&cells, now, restrictions, engine))
            }
            Self::Run(run) => run.run(&cells, now, restrictions, engine).map_or_else(
                |invalid| Computed::aborted(0, Cause::Refused(invalid.into())),
                |effects| replied(run.keys(), effects),
            ),
        }
    }
}

fn replied(keys: &[Bytes], (reply, cells): (Reply, Vec<(Bytes, Cell)>)) -> Computed {
    let indexed = |(key, cell)| Some((keys.iter().position(|own| *own == key)?, cell));
    let cells: Option<Vec<_>> = cells.into_iter().map(indexed).collect();
    let cells = cells.expect("commands write their own keys");
    match cells.iter().filter_map(|(_, cell)| cell.body.value()).map(Bytes::len).sum() {
        ..=BYTES_MAX => Computed { results: Results::Replied(reply), cells },
        bytes => Computed::aborted(0, Cause::Refused(too_large("writes", bytes).into())),
    }
}

fn compute_writes(
    writes: &[KeyWrite],
    locked: Vec<Cell>,
    now: WallTime,
    limits: &Limits,
) -> Computed {
    for (index, (write, cell)) in writes.iter().zip(&locked).enumerate() {
        let current = cell.serial_version();
        if !write.change.condition.holds(current) {
            return Computed::aborted(index, Cause::Outcome(Outcome::ConditionFailed(current)));
        }
    }
    let (mut outcomes, mut cells) = (Vec::new(), Vec::new());
    // The size of a patch's result replaces that of its text, once it is known.
    let others = writes.iter().filter(|write| !write.change.action.is_patch());
    let mut bytes: usize = others.map(|write| write.value.len()).sum();
    for (index, (write, mut cell)) in writes.iter().zip(locked).enumerate() {
        match write.apply(&mut cell, now, limits.of(index)) {
            Ok(outcome) => outcomes.push(outcome),
            Err(cause) => return Computed::aborted(index, cause),
        }
        if write.change.action.is_patch() {
            bytes += cell.value_bytes();
            if bytes > BYTES_MAX {
                return Computed::aborted(index, Cause::Refused(too_large("writes", bytes).into()));
            }
        }
        cells.extend((write.change.action != Action::Read).then_some((index, cell)));
    }
    Computed { results: Results::Committed(outcomes), cells }
}

fn too_large(verb: &str, bytes: usize) -> Invalid {
    let detail = format!(
        "the transaction {verb} {bytes} bytes or more, and the limit is {BYTES_MAX}; split it"
    );
    Invalid::Message { detail }
}
