//! Serves the requests of clients and peers.
//!
//! `service` decodes and authorizes a request; `coordinator` runs gets, puts and scans against the replicas.

pub mod service;
pub mod coordinator;
mod delta;
