//! Compaction: merges tables downwards, so that their number and the cost of a read stay bounded.
//!
//! Called by the engine, one bounded unit at a time; flush shares the output side.
//!
//! 1. [`pick::choose`] decides, as a pure function of the shape of the tree, what to merge next.
//! 2. [`merge_piece`] merges the inputs key by key from their lowest live key, folds each key, and writes new tables.
//! 3. A unit ends at the key where its budget runs out. Fully consumed inputs are removed, and partly consumed ones are *trimmed*
//!    to that key. The next unit continues with the trimmed ones.
//! 4. [`choose_files`] decides which value files to empty; [`relocate_piece`] rewrites a table without pointers into them.
//! 5. [`salvage`] rewrites a damaged table without its unreadable entries.
//! 6. The engine commits removals, trims and additions as one manifest edit.
//!
//! Invariants
//! - A unit reads and writes at most about its budget, whatever the overlap of the tables.
//! - For each key, newer entries stay above older ones: the inputs from level 0 are its oldest tables, and all
//!   overlapping tables of the level below take part.
//! - Tombstones are discarded, and operands turned into puts, only if no deeper level overlaps the inputs. An expunge pass also
//!   discards the tombstones that it has merged into the deepest level.
//!
//! Source: LevelDB's leveled compaction; the trimming is ours, in the spirit of TigerBeetle's paced compaction.

mod salvage;

mod execute;

pub(crate) mod pick;

mod relocation;

mod outputs;

pub(crate) use execute::{
    Expunging, Job, Outcome, Piece, PieceOutput, TableAt, combine, combine_relocation, merge_piece,
    relocate_piece, split, split_relocation,
};
pub(crate) use outputs::{Counts, FileIds, OutputContext, OutputRules, Outputs, Values};
pub(crate) use relocation::{Demand, FileShape, Urgency, choose_files, limit_files};
pub(crate) use salvage::{Boundary, check_within, live_lost, salvage};
