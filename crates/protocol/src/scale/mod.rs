//! Autoscaling: sizes a datacenter according to its traffic.
//!
//! 1. Every node reports its load (`signals.rs`). A node without a report is assumed to be as busy as the busiest.
//!    An overload counts only if more servers would relieve it (`overload.rs`).
//! 2. The datacenter's demand is recorded for a day (`history.rs`).
//! 3. [`decide`] compares projected demand with capacity, and returns a decision with its reason.
//!
//! A new server takes traffic only once it has its data, and networks and disks limit the copy rate. Servers are therefore added
//! early and removed late, and some spare capacity is always kept.
//!
//! The rules and each server's lifecycle stage are part of the topology (`agreed`). `topology/scaling` advances the stages.
//!
//! Units: demand and capacity are in thousandths of a server; load and disk usage are in thousandths.

mod agreed;
mod decide;
mod group;
mod history;
mod overload;
mod rules;
mod signals;

pub use agreed::{DcScaling, ElasticServer, ScaleChange, ScaleEdit, ScaleEvent, Scaling, Stage};
pub use decide::{Cause, Decision, Moment, Why, decide, per_rack_for, racks_to_order};
pub use group::{Group, Kind, Server};
pub use history::History;
pub use overload::Overloads;
pub use rules::{Peak, Rules, RulesError};
pub use signals::Signals;

/// One server, in the unit of demand and capacity.
pub const SERVER: u64 = 1_000;
