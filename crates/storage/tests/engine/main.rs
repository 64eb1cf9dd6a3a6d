//! Integration tests of the engine's public API: one binary, with one module per guarantee.
//!
//! `mem_disk` simulates crashes by losing or tearing unsynced writes. `harness` opens engines on it. No test sleeps or asserts on
//! time.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test's helpers may panic like its tests; clippy exempts only the latter"
)]

mod crash;

mod damage;

mod drops;

mod expunge;

mod ingest;

mod inspect;

mod io_errors;

mod joins;

mod group_commit;

mod model;

mod priority;

mod quarantine;

mod reads;

mod reverse;

mod rewrite;

mod salvage;

mod share;

mod tables;

mod values;

mod values_kept;

mod harness;

mod metered_disk;

mod mem_disk;
