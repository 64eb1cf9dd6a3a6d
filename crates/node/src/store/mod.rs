//! The data of this node: purge frontiers, the records of its replica, and metadata.

pub mod index;
pub mod frontiers;
pub mod replica;
pub mod meta;
