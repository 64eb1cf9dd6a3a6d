//! Makes replicas equal: tombstone purging, hinted handoff, scrubbing, refilling a data directory, and Merkle repair.

pub mod purge;
pub mod scrub;
pub mod handoff;
pub mod data_dir;
pub mod repair;
