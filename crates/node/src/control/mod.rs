//! Changes the cluster: operator commands, autoscaling, certificates, rebalancing, and consensus on the topology.

pub mod changes;
pub mod autoscale;
pub mod pki;
pub mod rebalance;
pub mod topology;
pub(crate) mod handover;
pub(crate) mod monitor;
pub(crate) mod overload;
