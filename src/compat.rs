//! Released paths of this library, for programs that still name them. New code uses `atoll_node` directly.
//!
//! Renamed methods must be defined in the crate of their type: they are in `crates/node/src/compat.rs`.

pub use atoll_node::cluster::clocks;
pub use atoll_node::cluster::membership;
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
pub use atoll_node::telemetry;
pub use atoll_node::telemetry::counters;

/// See [`atoll_node::server::node`].
pub mod node {
    pub use atoll_node::server::node::*;

    pub use crate::join::join;

    /// The released name of [`StartState`].
    #[deprecated(note = "renamed to `StartState`")]
    pub type Beginning = StartState;
}

/// See [`atoll_node::telemetry::conditions`].
pub mod conditions {
    pub use atoll_node::telemetry::conditions::*;

    /// The released name of [`ConditionKind`].
    #[deprecated(note = "renamed to `ConditionKind`")]
    pub type Trouble = ConditionKind;
}

/// See [`atoll_node::runtime::disk`].
pub mod disk {
    pub use atoll_node::runtime::disk::*;

    /// The released name of [`DiskSpace`].
    #[deprecated(note = "renamed to `DiskSpace`")]
    pub type Room = DiskSpace;
}

/// See [`atoll_node::telemetry::request_latency`].
pub mod durations {
    pub use atoll_node::telemetry::request_latency::*;

    /// The released name of [`RequestKind`].
    #[deprecated(note = "renamed to `RequestKind`")]
    pub type Asked = RequestKind;
}

/// See [`atoll_node::cluster::net`].
pub mod net {
    pub use atoll_node::cluster::net::*;

    /// The released name of [`OutboxCapacity`].
    #[deprecated(note = "renamed to `OutboxCapacity`")]
    pub type Room = OutboxCapacity;

    /// The released name of [`RequestPermit`].
    #[deprecated(note = "renamed to `RequestPermit`")]
    pub type RequestPlace = RequestPermit;
}

/// See [`atoll_node::store::replica`].
pub mod replica {
    pub use atoll_node::store::replica::*;

    /// The released name of [`ReadSource`].
    #[deprecated(note = "renamed to `ReadSource`")]
    pub type Reach = ReadSource;
}

/// See [`atoll_node::request::service`].
pub mod service {
    pub use atoll_node::request::service::*;

    /// The released name of the state behind a [`Service`].
    #[deprecated(note = "use `Service`")]
    pub type Shared = Service;
}
