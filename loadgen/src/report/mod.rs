//! The output files of a run: one complete JSON document, and other formats derived from it.
//!
//! | file | for |
//! |---|---|
//! | `report.json` | `loadgen show` and `compare`, and programs; histograms inside, so that sums stay exact |
//! | `OP.hlog` | HdrHistogram's interval log, a tag for each level and client (`hlog.rs`) |
//! | `OP.failed.hlog` | the same for the time until requests failed |
//! | `OP.hgrm` | HdrHistogram's percentile distribution, for plotters (`hgrm.rs`) |
//! | `report.html` | people: one file, nothing fetched (`page.rs`) |
//!
//! Invariants
//! - All files of a folder come from the same [`Report`]; the others can be made again from `report.json`.

mod files;
mod hgrm;
mod hlog;
mod page;
mod schema;

pub(crate) use files::{load, make as make_folder, write, write_sweep};
pub(crate) use hgrm::parse as parse_hgrm;
pub(crate) use hlog::parse as parse_hlog;
pub(crate) use schema::{
    Cluster, Event, LinkTime, LocalReads, NodeSecond, NodeTrace, Report, SCHEMA, Sweep, SweepStep,
    Verdict,
};
