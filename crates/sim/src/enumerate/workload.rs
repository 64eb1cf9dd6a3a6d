//! [`Workload`]: a short history of the storage engine, by number.
//!
//! 1. `number` = (index of the steps) × shapes + shape. Step lists are ordered by length, then as numbers to the base of
//!    the alphabet, so that every proper prefix of a workload has a smaller number.
//! 2. A shape is a store (fresh, seeded), a durability, a size of memtable, and which values are separated.
//! 3. [`Model`] says what the store holds after each batch.
//!
//! Invariant: values differ from batch to batch, so that a content tells which batches it holds.

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_storage::{
    Batch, Disk, Durability, INGEST_SEQUENCE_GAP, MergeError, MergeOperator, Options,
};
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::disk::SimDisk;

/// The maximum number of steps in a workload. Of 26 known crash bugs, 24 need at most three operations (OSDI 2018).
const STEPS_MAX: u32 = 4;

const ALPHABET: [Step; 10] = [
    Step::Put,
    Step::Merge,
    Step::Delete,
    Step::Pair,
    Step::Maintain,
    Step::Settle,
    Step::Reopen,
    Step::Restart,
    Step::Sync,
    Step::Ingest,
];

/// The number of configurations in which each list of steps runs. There are two choices each for the initial store, the
/// durability, the memtable size and the value separation.
const SHAPES: u64 = 16;

/// The size of a put's value. Its record is longer than half a sector, so that records share sectors and cross sector boundaries.
const PUT_BYTES: usize = 300;

/// The size of the value that `Step::Pair` puts. Its record spans three sectors.
const PAIR_BYTES: usize = 700;

/// The size of a merge operand. After a merge, the obsolete operand is enough garbage to trigger the relocation of a `Step::Pair`
/// value that is stored beside it.
const OPERAND_BYTES: usize = 200;

/// One operation on the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Puts the first key.
    Put,
    /// Merges into the first key.
    Merge,
    /// Deletes the first key.
    Delete,
    /// Writes one batch that puts the second key and merges into the first.
    Pair,
    /// Runs one unit of flush or compaction work.
    Maintain,
    /// Runs all flush and compaction work that is due.
    Settle,
    /// Closes the engine cleanly, and opens it again.
    Reopen,
    /// Drops the engine without closing it, as if the process were killed, and opens it again.
    Restart,
    /// Syncs the log.
    Sync,
    /// Bulk-ingests a merge operand for each of the two keys.
    Ingest,
}

/// The store's initial state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Store {
    /// An empty directory.
    Fresh,
    /// A store that already has tables in two levels, and writes in its log.
    Seeded,
}

/// How soon a memtable is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Memtable {
    /// The memtable is full after one write, so every write starts a new one.
    Tiny,
    /// No workload fills the memtable.
    Roomy,
}

/// Which values are stored in value files instead of tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Separation {
    /// Only long values are separated: those of `Step::Pair`, and long merge results. Tables hold both values and pointers.
    Long,
    /// All values and operands are separated, so the tables are tiny and hold only pointers.
    All,
}

/// A store, options and at most four steps.
#[derive(Clone, Debug)]
pub(super) struct Workload {
    pub(super) store: Store,
    pub(super) steps: Vec<Step>,
    durability: Durability,
    memtable: Memtable,
    separation: Separation,
}

impl Workload {
    /// Workload `number`; `None` if out of range.
    pub(super) fn numbered(number: u64) -> Option<Self> {
        let (mut index, shape) = (number / SHAPES, number % SHAPES);
        let base = ALPHABET.len() as u64;
        let length = (0..=STEPS_MAX).find(|length| {
            let lists = base.pow(*length);
            let found = index < lists;
            index -= if found { 0 } else { lists };
            found
        })?;
        let digits = (0..length).rev().map(|place| index / base.pow(place) % base);
        let steps = digits.filter_map(|digit| ALPHABET.get(usize::try_from(digit).ok()?));
        Some(Self {
            steps: steps.copied().collect(),
            store: if shape & 1 == 0 { Store::Fresh } else { Store::Seeded },
            durability: if shape & 2 == 0 { Durability::Fsync } else { Durability::Periodic },
            memtable: if shape & 4 == 0 { Memtable::Tiny } else { Memtable::Roomy },
            separation: if shape & 8 == 0 { Separation::All } else { Separation::Long },
        })
    }

    /// The workload that fills an empty store to produce the initial state `Store::Seeded`.
    pub(super) fn seeding(&self) -> Self {
        let steps = vec![
            Step::Put,
            Step::Pair,
            Step::Settle,
            Step::Merge,
            Step::Reopen,
            Step::Pair,
            Step::Sync,
        ];
        Self { store: Store::Fresh, steps, ..*self }
    }

    /// Whether an acknowledged write is durable at once.
    pub(super) fn acknowledges_durably(&self) -> bool {
        self.durability == Durability::Fsync
    }

    /// The engine options, with limits so small that a single write creates work for flush and compaction.
    pub(super) fn options(&self) -> Options {
        let memtable_bytes_max = match self.memtable {
            Memtable::Tiny => 1,
            Memtable::Roomy => 1 << 20,
        };
        // A maintenance unit processes about `table_bytes`, including relocated values.
        let (value_separation_bytes, table_bytes, level_bytes_base) = match self.separation {
            Separation::Long => (512, 600, 2_000),
            Separation::All => (100, 250, 600),
        };
        Options {
            memtable_bytes_max,
            memtables_sealed_max: 1,
            wal_segment_bytes_max: 2 << 20,
            value_separation_bytes,
            // Make every read go to the disk.
            cache_bytes: 0,
            block_bytes: 256,
            tables_l0_trigger: 1,
            tables_l0_max: 3,
            table_bytes,
            level_bytes_base,
            free_bytes_min: 0,
            durability: self.durability,
            ..Options::default()
        }
    }
}

impl std::fmt::Display for Workload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let store = match self.store {
            Store::Fresh => "fresh store",
            Store::Seeded => "seeded store",
        };
        let durability = match self.durability {
            Durability::Fsync => "fsync",
            Durability::Periodic => "periodic sync",
        };
        let memtable = match self.memtable {
            Memtable::Tiny => "memtable of one batch",
            Memtable::Roomy => "roomy memtable",
        };
        let separation = match self.separation {
            Separation::Long => "long values separated",
            Separation::All => "all values separated",
        };
        write!(f, "{store}, {durability}, {memtable}, {separation}: open")?;
        self.steps.iter().try_for_each(|step| write!(f, ", {step}"))
    }
}

impl std::fmt::Display for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Put => "put a",
            Self::Merge => "merge a",
            Self::Delete => "delete a",
            Self::Pair => "put b and merge a in one batch",
            Self::Maintain => "maintain once",
            Self::Settle => "maintain until idle",
            Self::Reopen => "close and open",
            Self::Restart => "drop and open",
            Self::Sync => "sync",
            Self::Ingest => "ingest a and b",
        })
    }
}

/// Keys and values.
pub(super) type Content = BTreeMap<Vec<u8>, Vec<u8>>;

/// The expected contents of the store after each batch.
#[derive(Clone, Debug)]
pub(super) struct Model {
    states: Vec<ModelState>,
}

#[derive(Clone, Debug, Default)]
struct ModelState {
    content: Arc<Content>,
    sequence: u64,
    /// A hash of this and all earlier states.
    hash: u64,
}

impl Model {
    /// An empty store.
    pub(super) fn new() -> Self {
        Self { states: vec![ModelState::default()] }
    }

    /// A model whose initial state is this one's last.
    pub(super) fn rebased(&self) -> Self {
        Self { states: vec![self.last().clone()] }
    }

    /// A copy of the model with only the first `batches` batches.
    pub(super) fn upto(&self, batches: usize) -> Self {
        Self { states: self.states.iter().take(batches + 1).cloned().collect() }
    }

    /// The number of batches that have been applied to the model.
    pub(super) fn batches(&self) -> usize {
        self.states.len() - 1
    }

    /// Applies `step` to the model, and returns the batch to write to the engine; `None` if the step writes no batch.
    pub(super) fn write(&mut self, step: Step) -> Option<Batch> {
        let last = self.last();
        let (mut content, mut sequence) = ((*last.content).clone(), last.sequence);
        let mut batch = Batch::new();
        let mark = sequence + 1;
        match step {
            Step::Put => put(&mut batch, &mut content, b"a", value(mark, PUT_BYTES)),
            Step::Merge => merge(&mut batch, &mut content, b"a", mark),
            Step::Delete => {
                batch.delete(b"a");
                content.remove(&b"a"[..]);
            }
            Step::Pair => {
                put(&mut batch, &mut content, b"b", value(mark, PAIR_BYTES));
                merge(&mut batch, &mut content, b"a", mark);
            }
            Step::Maintain
            | Step::Settle
            | Step::Reopen
            | Step::Restart
            | Step::Sync
            | Step::Ingest => {
                return None;
            }
        }
        sequence += batch.len() as u64;
        let hash = hash(&content, sequence, last.hash);
        self.states.push(ModelState { content: Arc::new(content), sequence, hash });
        Some(batch)
    }

    /// Applies an ingestion to the model, where it counts as one batch. Returns the merge operands for the engine to ingest.
    pub(super) fn ingest(&mut self) -> Content {
        let last = self.last();
        let (mut content, sequence) =
            ((*last.content).clone(), last.sequence + INGEST_SEQUENCE_GAP + 2);
        let operands = Content::from([
            (b"a".to_vec(), value(sequence, OPERAND_BYTES)),
            (b"b".to_vec(), value(sequence, PAIR_BYTES)),
        ]);
        for (key, operand) in &operands {
            content.entry(key.clone()).or_default().extend(operand);
        }
        let hash = hash(&content, sequence, last.hash);
        self.states.push(ModelState { content: Arc::new(content), sequence, hash });
        operands
    }

    /// The number of batches up to `sequence`; `None` unless it is at a batch boundary.
    pub(super) fn batches_at(&self, sequence: u64) -> Option<usize> {
        self.states.iter().position(|state| state.sequence == sequence)
    }

    /// The expected contents after `batches`.
    pub(super) fn content(&self, batches: usize) -> &Content {
        &self.states.get(batches).unwrap_or_else(|| self.last()).content
    }

    /// A hash that identifies the range of states from batch `at_least` to batch `at_most`.
    pub(super) fn hash(&self, at_least: usize, at_most: usize) -> u64 {
        let low = self.states.get(at_least).map_or(0, |state| state.hash);
        let high = self.states.get(at_most).map_or(0, |state| state.hash);
        xxh3_64_with_seed(&low.to_le_bytes(), high)
    }

    fn last(&self) -> &ModelState {
        self.states.last().expect("a model begins with a state")
    }
}

/// Wraps the engine's disk, so that tests can substitute a broken one.
pub(super) type Wrap<'a> = &'a dyn Fn(SimDisk) -> Arc<dyn Disk>;

/// Appends operands to the existing value, which exposes reordered or lost operands.
pub(super) struct Concat;

impl MergeOperator for Concat {
    fn merge(
        &self,
        _key: &[u8],
        existing: Option<&Bytes>,
        operands: &[Bytes],
    ) -> Result<Bytes, MergeError> {
        Ok(existing.into_iter().chain(operands).flatten().copied().collect())
    }
}

fn put(batch: &mut Batch, content: &mut Content, key: &[u8], value: Vec<u8>) {
    batch.put(key, &value);
    content.insert(key.to_vec(), value);
}

fn merge(batch: &mut Batch, content: &mut Content, key: &[u8], mark: u64) {
    let operand = padded(format!("+{mark}:"), mark, OPERAND_BYTES);
    batch.merge(key, &operand);
    content.entry(key.to_vec()).or_default().extend(operand);
}

/// Generates a value that starts with `mark` and is not trivially compressible.
fn value(mark: u64, length: usize) -> Vec<u8> {
    padded(format!("{mark}:"), mark, length)
}

fn padded(begin: String, mark: u64, length: usize) -> Vec<u8> {
    let mut value = begin.into_bytes();
    let mut word = mark;
    while value.len() < length {
        // If `mark` is even, repeat one word throughout the second half, so that the value is partly compressible.
        if value.len() < length / 2 || mark % 2 == 1 {
            word = word.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(17) ^ mark;
        }
        value.extend_from_slice(&word.to_le_bytes());
    }
    value.truncate(length);
    value
}

fn hash(content: &Content, sequence: u64, before: u64) -> u64 {
    let mut hash = xxh3_64_with_seed(&sequence.to_le_bytes(), before);
    for (key, value) in content {
        hash = xxh3_64_with_seed(value, xxh3_64_with_seed(key, hash));
    }
    hash
}
