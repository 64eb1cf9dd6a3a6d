//! Configures, starts and stops a node, and serves its admin port.

pub mod node;
pub mod admin;
pub mod config;
