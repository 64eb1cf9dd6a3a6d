//! The crash enumerator: every legal image after every disk call of short histories of the storage engine.
//!
//! Run by `cargo xtask sim` and by this crate's tests; the node is not involved.
//!
//! 1. Workloads are numbered: at most four steps, shortest first, on a fresh or a seeded store, for both durabilities,
//!    two sizes of memtable and two choices of the values that are separated (`workload.rs`).
//! 2. A workload is run once on a simulated disk that keeps the disk's volume before each changing call of the *last*
//!    step (`record.rs`); the steps before it are the last steps of shorter workloads.
//! 3. At each of these crash points all legal images are built, or a biased sample if there are too many
//!    (`images.rs`); an image that was judged before is counted only.
//! 4. Each image is opened and judged: acknowledged writes are there, what is there is a prefix, a second recovery
//!    changes nothing, no file is left over, and the store takes writes again (`judge.rs`).
//! 5. Some recoveries are recorded themselves and crashed at each of their calls (`explore.rs`).
//!
//! Invariants
//! - Equal options give equal summaries.
//! - A violation names the workload, the call and the surviving items: enough to build the image again by hand.
//!
//! Source: Pillai et al., OSDI 2014 (ALICE); Mohan et al., "Finding Crash-Consistency Bugs with Bounded Black-Box
//! Crash Testing", OSDI 2018: most reported bugs need at most three operations after an fsync.

mod explore;

mod judge;

mod images;

mod record;

mod workload;

mod summary;

#[cfg(test)]
mod quarantine;

#[cfg(test)]
mod tests;

use std::sync::Arc;

pub use summary::{Summary, Violation};

use explore::Explorer;
use workload::Wrap;

/// What to enumerate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Stop after the workload that brings the number of crash images to this. Images of crashes during recovery do not count.
    pub images: u64,
    /// The seed for sampling.
    pub seed: u64,
    /// Number of the first workload.
    pub first_workload: u64,
}

/// Enumerates crash images until `options.images` of them were seen, or all workloads were run.
pub fn enumerate(options: &Options) -> Summary {
    enumerate_on(options, &|disk| Arc::new(disk))
}

fn enumerate_on(options: &Options, wrap: Wrap<'_>) -> Summary {
    let mut explorer = Explorer::new(options.seed, wrap);
    let mut number = options.first_workload;
    while explorer.summary().images < options.images {
        let Some(workload) = workload::Workload::numbered(number) else {
            return explorer.finish(None);
        };
        explorer.explore(number, &workload);
        number += 1;
    }
    explorer.finish(Some(number))
}
