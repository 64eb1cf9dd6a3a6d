//! Released paths of this library, for programs that still name them. New code uses `atoll_node` directly.

pub use atoll_node::cluster::clocks;
pub use atoll_node::cluster::membership;
pub use atoll_node::cluster::net;
pub use atoll_node::cluster::state as cluster;
pub use atoll_node::control::autoscale as scale;
pub use atoll_node::control::autoscale::model as elastic;
pub use atoll_node::control::pki::issue as cert;
pub use atoll_node::control::pki::reload as credentials;
pub use atoll_node::control::rebalance as moves;
pub use atoll_node::control::topology as epochs;
pub use atoll_node::deps;
pub use atoll_node::healing::data_dir as directory;
pub use atoll_node::healing::handoff;
pub use atoll_node::healing::purge;
pub use atoll_node::healing::repair;
pub use atoll_node::healing::scrub;
pub use atoll_node::request::coordinator;
pub use atoll_node::request::service;
pub use atoll_node::runtime::disk;
pub use atoll_node::runtime::env;
pub use atoll_node::runtime::logging;
pub use atoll_node::runtime::per_node;
pub use atoll_node::runtime::tasks;
pub use atoll_node::runtime::throttle;
pub use atoll_node::runtime::workers;
pub use atoll_node::server::admin;
pub use atoll_node::server::config;
pub use atoll_node::store::frontiers;
pub use atoll_node::store::meta;
pub use atoll_node::store::replica;
pub use atoll_node::telemetry;
pub use atoll_node::telemetry::conditions;
pub use atoll_node::telemetry::counters;
pub use atoll_node::telemetry::request_latency as durations;

/// See [`atoll_node::server::node`].
pub mod node {
    pub use atoll_node::server::node::*;

    pub use crate::join::join;
}
