//! Integration tests of the engine's public API: one binary, with one module per guarantee.
//!
//! `mem_disk` is the disk that crashes: it forgets or tears what was not synced. `harness` opens engines over it.
//! No test sleeps, and none asserts on time.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test's helpers may panic like its tests; clippy exempts only the latter"
)]

mod crash;

mod damage;

mod drops;

mod ingest;

mod inspect;

mod io_errors;

mod joins;

mod group_commit;

mod model;

mod reads;

mod rewrite;

mod salvage;

mod share;

mod tables;

mod values;

mod values_kept;

mod harness;

mod metered_disk;

mod mem_disk;
