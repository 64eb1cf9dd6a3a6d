//! The connections from all nodes of one datacenter to those of another, as one link.

use atoll_client::Name;
use serde::Serialize;

use super::sample::DcSample;
use crate::cli::output::{micros, millis};

#[derive(Serialize)]
pub(super) struct Link<'a> {
    from: &'a Name,
    to: &'a Name,
    pub(super) state: LinkState,
    /// The median over the nodes.
    rtt_us: Option<u64>,
    /// The maximum over the nodes.
    lag_ms: Option<u64>,
    bytes_per_second: Option<f64>,
}

/// The worst is last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum LinkState {
    Unknown,
    Up,
    Partial,
    Down,
}

impl<'a> Link<'a> {
    pub(super) fn between(from: &DcSample<'a>, to: &DcSample<'a>) -> Self {
        let ends = Vec::from_iter(
            from.nodes
                .iter()
                .filter_map(|node| node.summary()?.links.iter().find(|link| link.dc == *to.name)),
        );
        let running = to.nodes.iter().filter(|node| node.summary().is_some()).count();
        let state = if ends.is_empty() {
            LinkState::Unknown
        } else if ends.iter().all(|end| end.reachable == 0) {
            LinkState::Down
        } else if ends.iter().any(|end| (end.reachable as usize) < running) {
            LinkState::Partial
        } else {
            LinkState::Up
        };
        let mut rtts = Vec::from_iter(ends.iter().filter_map(|end| end.rtt));
        rtts.sort_unstable();
        let traffic = from
            .nodes
            .iter()
            .filter_map(|node| node.rates.as_ref()?.bytes_to.get(to.name).copied());
        Self {
            from: from.name,
            to: to.name,
            state,
            rtt_us: rtts.get(rtts.len() / 2).copied().map(micros),
            lag_ms: ends.iter().filter_map(|end| end.lag).max().map(millis),
            bytes_per_second: traffic.reduce(|a, b| a + b).map(f64::round),
        }
    }
}
