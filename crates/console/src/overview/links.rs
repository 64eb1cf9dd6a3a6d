//! The connections from all nodes of one datacenter to those of another, as one link.

use atoll_admin::report::{DcHealth, LinkState};
use atoll_admin::text::{micros, millis};
use atoll_client::Name;
use schemars::JsonSchema;
use serde::Serialize;

use super::sample::Sample;

#[derive(Serialize, JsonSchema)]
pub(super) struct Link {
    #[schemars(with = "String")]
    from: Name,
    #[schemars(with = "String")]
    to: Name,
    state: LinkState,
    /// The median over the nodes.
    rtt_us: Option<u64>,
    /// The maximum over the nodes.
    lag_ms: Option<u64>,
    bytes_per_second: Option<f64>,
}

impl Link {
    pub(super) fn between(sample: &Sample, from: &DcHealth<'_>, to: &DcHealth<'_>) -> Self {
        let ends: Vec<_> = from
            .nodes
            .iter()
            .filter_map(|node| sample.summary(node)?.links.iter().find(|link| link.dc == *to.name))
            .collect();
        let mut rtts: Vec<_> = ends.iter().filter_map(|end| end.rtt).collect();
        rtts.sort_unstable();
        let traffic = from
            .nodes
            .iter()
            .filter_map(|node| sample.rates.get(&node.name)?.bytes_to.get(to.name).copied());
        Self {
            from: from.name.clone(),
            to: to.name.clone(),
            state: from.link_to(to),
            rtt_us: rtts.get(rtts.len() / 2).copied().map(micros),
            lag_ms: ends.iter().filter_map(|end| end.lag).max().map(millis),
            bytes_per_second: traffic.reduce(|a, b| a + b).map(f64::round),
        }
    }
}
