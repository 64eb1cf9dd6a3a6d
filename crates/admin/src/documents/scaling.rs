//! The document of `atoll scale status`.

use atoll_client::Name;
use atoll_client::admin::{
    DcScaling, ScaleChange, ScaleEvent, Scaling, ScalingStatus, ServerStage, Signals,
};
use schemars::JsonSchema;
use serde::Serialize;

use crate::text::{micros, wall_moment};

/// The autoscaling state of one datacenter.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Autoscaling {
    /// Datacenter name.
    #[schemars(with = "String")]
    pub dc: Name,
    /// Latency objective.
    pub objective_ms: u128,
    /// Minimum servers per rack.
    pub per_rack_min: u16,
    /// Maximum servers per rack.
    pub per_rack_max: u16,
    /// Why autoscaling is paused, if it is.
    pub paused: Option<String>,
    /// The node that makes the decisions, if known.
    #[schemars(with = "Option<String>")]
    pub decided_by: Option<Name>,
    /// The last decision and its reason.
    pub decision: Option<String>,
    /// Why servers cannot be started or stopped, if so.
    pub trouble: Option<String>,
    /// Required capacity, in thousandths of a server.
    pub demand: Option<u64>,
    /// Available capacity, in thousandths of a server.
    pub capacity: Option<u64>,
    /// The load of each node.
    pub nodes: Vec<NodeLoad>,
    /// Servers started by autoscaling.
    pub servers: Vec<ScaledServer>,
    /// Announced traffic peaks.
    pub announced: Vec<AnnouncedPeak>,
    /// Recent events, oldest first.
    pub changes: Vec<ScalingEvent>,
}

/// The load of a node. Values are null if it has not reported them.
#[derive(Debug, Serialize, JsonSchema)]
pub struct NodeLoad {
    /// Node name.
    #[schemars(with = "String")]
    pub node: Name,
    /// Load in thousandths.
    pub load: Option<u64>,
    /// Rate of served requests.
    pub requests_per_second: Option<u64>,
    /// Rate of refused requests.
    pub refused_per_second: Option<u64>,
    /// 99th percentile of latency.
    pub p99_us: Option<u64>,
    /// Disk usage in thousandths.
    pub disk_used: Option<u64>,
}

/// A server started by autoscaling.
#[derive(Debug, Serialize, JsonSchema)]
pub struct ScaledServer {
    /// The number of its provisioning request.
    pub request: u64,
    /// Rack name.
    #[schemars(with = "String")]
    pub rack: Name,
    /// `ordered`, `joined`, `leaving` or `ending`.
    pub stage: &'static str,
    /// Start of this stage (RFC 3339).
    pub since: String,
}

/// An expected traffic peak.
#[derive(Debug, Serialize, JsonSchema)]
pub struct AnnouncedPeak {
    /// Start (RFC 3339).
    pub from: String,
    /// End (RFC 3339).
    pub to: String,
    /// Required capacity, in thousandths of a server.
    pub demand: u64,
}

/// An autoscaling event.
#[derive(Debug, Serialize, JsonSchema)]
pub struct ScalingEvent {
    /// Time (RFC 3339).
    pub at: String,
    /// `more`, `fewer`, `failed` or `paused`.
    pub change: &'static str,
    /// Number of servers affected.
    pub servers: u16,
    /// The reason.
    pub why: String,
}

/// One entry per datacenter with autoscaling.
pub fn document(scaling: &Scaling, status: &[ScalingStatus]) -> Vec<Autoscaling> {
    let of =
        |(dc, agreed)| Autoscaling::of(dc, agreed, status.iter().find(|status| status.dc == *dc));
    scaling.dcs().map(of).collect()
}

impl Autoscaling {
    fn of(dc: &Name, agreed: &DcScaling, status: Option<&ScalingStatus>) -> Self {
        let nodes = status.iter().flat_map(|status| &status.nodes);
        let node = |(node, told): &(Name, Option<Signals>)| NodeLoad {
            node: node.clone(),
            load: told.map(|signals| signals.load(agreed.rules.objective)),
            requests_per_second: told.map(|signals| signals.served),
            refused_per_second: told.map(|signals| signals.refused),
            p99_us: told.map(|signals| micros(signals.p99)),
            disk_used: told.map(|signals| signals.disk),
        };
        let server = |server: &atoll_client::admin::ElasticServer| ScaledServer {
            request: server.request,
            rack: server.rack.clone(),
            stage: match server.stage {
                ServerStage::Ordered => "ordered",
                ServerStage::Joined(_) => "joined",
                ServerStage::Leaving(_) => "leaving",
                ServerStage::Unwanted => "ending",
            },
            since: wall_moment(server.since),
        };
        Self {
            dc: dc.clone(),
            objective_ms: agreed.rules.objective.as_millis(),
            per_rack_min: agreed.rules.per_rack_min,
            per_rack_max: agreed.rules.per_rack_max,
            paused: agreed.paused.clone(),
            decided_by: status.map(|status| status.decided_by.clone()),
            decision: status.map(|status| status.decision.clone()),
            trouble: status.and_then(|status| status.trouble.clone()),
            demand: status.and_then(|status| status.demand),
            capacity: status.map(|status| status.capacity),
            nodes: nodes.map(node).collect(),
            servers: agreed.servers.iter().map(server).collect(),
            announced: agreed
                .peaks
                .iter()
                .map(|peak| AnnouncedPeak {
                    from: wall_moment(peak.from),
                    to: wall_moment(peak.to),
                    demand: peak.demand,
                })
                .collect(),
            changes: agreed.events.iter().map(ScalingEvent::of).collect(),
        }
    }
}

impl ScalingEvent {
    fn of(event: &ScaleEvent) -> Self {
        let (change, servers) = match event.change {
            ScaleChange::Out(servers) => ("more", servers),
            ScaleChange::In(servers) => ("fewer", servers),
            ScaleChange::Failed => ("failed", 1),
            ScaleChange::Paused => ("paused", 0),
        };
        Self { at: wall_moment(event.at), change, servers, why: event.why.clone() }
    }
}
