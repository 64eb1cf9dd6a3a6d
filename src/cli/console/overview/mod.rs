//! The overview that an open console polls.
//!
//! 1. A node asks all nodes for their summaries, on demand and at a limited rate. All callers share the sample (`sample.rs`).
//! 2. Rates and percentiles are the difference between two samples (`rates.rs`).
//! 3. `document.rs` aggregates by datacenter, and `problems.rs` says what is wrong.
//!
//! Invariant: size and cost are linear in the number of nodes.

mod document;
mod problems;
mod links;
mod sample;
mod rates;

use std::sync::Arc;

use atoll_client::Condition;
use atoll_gateway::console::{Call, Route, RouteResult};
use atoll_node::request::service::SummaryAnswer;
use atoll_node::server::node::GatewayHost;
use serde_json::json;

use super::reply::{self, with};
use crate::cli::output::wall_moment;
use sample::{NodeSample, Sampler};

#[cfg(test)]
mod tests;

pub(super) fn routes(host: &GatewayHost) -> Vec<Route> {
    let sampler = &Arc::new(Sampler::new(host.clone()));
    vec![
        Route::get(
            "/v1/admin/overview",
            "overview",
            "Show health, problems, request rates and the links between datacenters",
            with(sampler, overview),
        ),
        Route::get(
            "/v1/admin/certificates",
            "certificates",
            "Show when the nodes' certificates expire",
            with(sampler, certificates),
        ),
    ]
}

async fn overview(sampler: Arc<Sampler>, call: Call) -> RouteResult {
    let sample = sampler.current().await;
    let redact =
        |conditions: &mut Vec<Condition>| sampler.host.redact_conditions(&call.role, conditions);
    reply::json(&document::of(&sample, &redact))
}

async fn certificates(sampler: Arc<Sampler>, _: Call) -> RouteResult {
    let of = |NodeSample { node, dc, answer, .. }: &NodeSample| {
        let error = match answer {
            SummaryAnswer::Summary(summary) => {
                let warnings =
                    summary.conditions.iter().filter(|of| of.code.starts_with("certificate"));
                let warnings = Vec::from_iter(warnings.map(|of| &of.detail));
                let expires_at = summary.certificate_expiry.map(wall_moment);
                return json!({"node": node, "dc": dc, "error": null, "expires_at": expires_at, "warnings": warnings});
            }
            SummaryAnswer::Unsupported => "it runs an older release",
            SummaryAnswer::Silent | SummaryAnswer::Down(_) => "it does not answer",
        };
        json!({"node": node, "dc": dc, "error": error})
    };
    reply::json(&Vec::from_iter(sampler.current().await.nodes.iter().map(of)))
}
