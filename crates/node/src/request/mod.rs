//! Serves the requests of clients and peers.
//!
//! `service` decodes and authorizes a request; `coordinator` runs gets, puts and scans against the replicas.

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
pub mod coordinator;
mod place;
mod delta;
