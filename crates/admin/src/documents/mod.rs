//! The JSON documents that commands print with `-o json` and that admin routes return.
//!
//! Doc comments on these types become descriptions in the OpenAPI document.

pub mod top;
pub mod access;
pub mod audit;
pub mod explain;
pub mod hints;
pub mod moves;
pub mod repair;
pub mod ring;
pub mod scaling;
pub mod storage;
pub mod indexes;
pub mod tombstones;
pub mod topology;
pub mod usage;
pub mod per_node;
