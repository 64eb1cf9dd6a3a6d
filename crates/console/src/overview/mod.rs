//! The overview that an open console polls.
//!
//! 1. A node asks all nodes for their summaries, on demand and at a limited rate. All callers share the sample (`sample.rs`).
//! 2. Rates and percentiles are the difference between two samples (`rates.rs`).
//! 3. `document.rs` aggregates by datacenter, and lists the problems of the cluster report.
//!
//! Invariant: size and cost are linear in the number of nodes.

mod document;
mod links;
mod commits;
mod sample;
mod rates;

use std::sync::Arc;

use atoll_admin::documents::per_node::NodeResult;
use atoll_admin::report::NodeHealth;
use atoll_admin::text::wall_moment;
use atoll_gateway::console::{Call, Route};
use atoll_node::server::node::GatewayHost;
use schemars::JsonSchema;
use serde::Serialize;

use crate::route::{Reply, get, with};
use document::Overview;
use sample::Sampler;

#[cfg(test)]
mod tests;

#[derive(Serialize, JsonSchema)]
struct Certificate {
    /// When the node's own certificate expires (RFC 3339).
    expires_at: Option<String>,
    /// The node's conditions about any certificate.
    warnings: Vec<String>,
}

pub(super) fn routes(host: &GatewayHost) -> Vec<Route> {
    let sampler = &Arc::new(Sampler::new(host.clone()));
    vec![
        get(
            "/v1/admin/overview",
            "overview",
            "Show health, problems, request rates and the links between datacenters",
            with(sampler, overview),
        ),
        get(
            "/v1/admin/certificates",
            "certificates",
            "Show when the nodes' certificates expire",
            with(sampler, certificates),
        ),
    ]
}

async fn overview(sampler: Arc<Sampler>, call: Call) -> Reply<Overview> {
    let sample = sampler.current(&call.client).await;
    let (host, role) = (sampler.host.clone(), call.role.clone());
    let describe = move || {
        let mut visible = sample.report.clone();
        atoll_gateway::report::redact(&mut visible, &host, &role);
        document::of(&sample, &visible)
    };
    Ok(sampler.host.env().blocking(describe).await)
}

async fn certificates(sampler: Arc<Sampler>, call: Call) -> Reply<Vec<NodeResult<Certificate>>> {
    let sample = sampler.current(&call.client).await;
    let entry = |node: &NodeHealth| {
        let warnings =
            node.conditions.iter().filter(|condition| condition.code.starts_with("certificate"));
        let certificate = match sample.summary(node) {
            Some(summary) => Ok(Certificate {
                expires_at: summary.certificate_expiry.map(wall_moment),
                warnings: warnings.map(|condition| condition.detail.clone()).collect(),
            }),
            None => Err("it does not answer"),
        };
        NodeResult::new(&node.name, &node.dc, certificate)
    };
    Ok(sample.report.nodes.iter().map(entry).collect())
}
