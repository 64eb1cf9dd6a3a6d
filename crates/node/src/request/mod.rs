//! Serves the requests of clients and peers.
//!
//! `service` decodes and authorizes a request; `changes` runs the writes that depend on a key's value, and transactions;
//! `scan` and `feed` read pages; `coordinator` runs gets and puts against the replicas.

pub mod service;
mod reports;
mod pubsub;
mod accounts;
mod sizes;
mod console_logins;
mod console_links;
mod check;
mod grants;
mod parts;
mod feed;
pub mod changes;
mod scan;
pub mod coordinator;
mod place;
mod delta;
