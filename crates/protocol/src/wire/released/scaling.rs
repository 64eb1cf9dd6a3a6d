//! Autoscaling load and status messages.

use serde::{Deserialize, Serialize};

use crate::ids::Name;
use crate::scale::Signals;

/// An autoscaling request between nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScaleRequest {
    /// Asks for the receiver's load metrics.
    Signals,
    /// Asks for the status of the receiver's datacenter, if the receiver makes its scaling
    /// decisions.
    Status,
}

/// The reply to a [`ScaleRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScaleReply {
    /// The reply to [`ScaleRequest::Signals`].
    Signals(Signals),
    /// The reply to [`ScaleRequest::Status`]; `None` if another node decides.
    Status(Option<ScalingStatus>),
}

/// The current autoscaling status of a datacenter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScalingStatus {
    /// The datacenter.
    pub dc: Name,
    /// The node that makes the scaling decisions and produced this report.
    pub decided_by: Name,
    /// The number of racks in the datacenter.
    pub racks: u16,
    /// Each node's load metrics, or `None` if it did not report.
    pub nodes: Vec<(Name, Option<Signals>)>,
    /// The capacity that the traffic requires, in thousandths of a server. `None` if no node
    /// reported its load.
    pub demand: Option<u64>,
    /// The available capacity, including pending servers, in thousandths of a server.
    pub capacity: u64,
    /// The latest decision and its reason.
    pub decision: String,
    /// The error that prevents starting or terminating servers, if any.
    pub trouble: Option<String>,
}
